/**
 * The part of a transaction that keeps uses and claims true, for objects of every kind and for VMs.
 *
 *   uses/<kind>/<project>/<name>/<ID of the user>   written if the used object is unchanged; it is deleted only if no
 *                                                   such key exists. So one of two racing requests fails
 *   claims/<scope>/<value>                          written if it is absent
 *   claims/<scope and value>/<part and holder>      written if the value has got no holder since the plan
 */
import { create } from "@bufbuild/protobuf";
import { ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { entryOf, findHolders } from "#kinds/claims.ts";
import { rivalsOf } from "#kinds/declared/ingress-claims.ts";
import { type Claim, isDefaultProject, type KindView, type ObjectName } from "#kinds/kind.ts";
import type { Links, UsedObject } from "#kinds/links.ts";
import { objectNotFound, valueTaken } from "#kinds/object-errors.ts";
import { claimKey, objectKey, useKey } from "../kv/keys.ts";
import type { Compare, StoreOperation } from "../kv/key-value-store.ts";
import { holderCodec } from "../records/codecs.ts";
import { absent, deleteKey, putRecord, unchanged } from "./transaction-parts.ts";

export interface Holder extends ObjectName {
  readonly id: string;
}

export interface LinkView extends Pick<KindView, "claims" | "nodes"> {
  claimRevision(scope: string): bigint;
  objectRevision(object: ObjectName): bigint | undefined;
}

/**
 * Changes the holder's links from `before` to `after`. The transaction must also compare the holder's own record. If a
 * comparison fails, wait until the view has the transaction's revision, and plan again.
 * @throws BlixardError OBJECT_NOT_FOUND, VALUE_TAKEN
 */
export function planLinks(
  view: LinkView,
  holder: Holder,
  before: Links,
  after: Links,
): { readonly compare: readonly Compare[]; readonly operations: readonly StoreOperation[] } {
  const had = byKey(holder.id, before);
  const wanted = byKey(holder.id, after);
  const added = [...wanted].filter(([key]) => !had.has(key));
  const { kind, project, name, id } = holder;
  const reference = create(ObjectReferenceSchema, { kind, project, name, id });
  return {
    compare: added.flatMap(([, link]) =>
      "scope" in link
        ? rivalsOf(view, link).map((rival) => requireUnclaimed(view, holder, rival))
        : [requireUnchanged(view, link)],
    ),
    operations: [
      ...added.map(([key]) => putRecord(key, holderCodec, reference)),
      ...[...had.keys()].filter((key) => !wanted.has(key)).map(deleteKey),
    ],
  };
}

/** Returns the comparison that fails if somebody takes the claim first. @throws BlixardError VALUE_TAKEN */
export function requireUnclaimed(view: LinkView, { id, project }: Holder, claim: Claim): Compare {
  const other = findHolders(view, claim).find((each) => claim.part === undefined || each.id !== id);
  if (other !== undefined) throw valueTaken(claim, other, project);
  if (claim.part === undefined) return absent(claimKey(claim));
  const { scope } = entryOf(claim, id);
  return { kind: "prefixNotNewer", prefix: claimKey({ scope, value: "" }), than: view.claimRevision(scope) };
}

/** @throws BlixardError OBJECT_NOT_FOUND */
function requireUnchanged(view: LinkView, used: UsedObject): Compare {
  const modRevision = view.objectRevision(used);
  if (modRevision === undefined) throw objectNotFound(used, used.field);
  return unchanged(objectKey(used), { modRevision });
}

/** The keys to delete together with their holder. */
export function linkKeys(holderId: string, links: Links): readonly string[] {
  return [...byKey(holderId, links).keys()];
}

function byKey(holderId: string, { uses, claims }: Links): ReadonlyMap<string, UsedObject | Claim> {
  // The default project is never deleted, so its users need no keys.
  const deletable = uses.filter((used) => !isDefaultProject(used));
  return new Map<string, UsedObject | Claim>([
    ...deletable.map((used) => [useKey(used, holderId), used] as const),
    ...claims.map((claim) => [claimKey(entryOf(claim, holderId)), claim] as const),
  ]);
}
