/** Makes one transaction of several writes of objects, so that nobody sees the states in between. Pure. */
import { create } from "@bufbuild/protobuf";
import { type ObjectReference, ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { entryOf } from "#kinds/claims.ts";
import {
  type Kind,
  type KindMessage,
  nameOf,
  type ObjectName,
  type ObjectOf,
  overrideView,
  pathOf,
} from "#kinds/kind.ts";
import { type Links, linksOf } from "#kinds/links.ts";
import type { ObjectPlan } from "#kinds/plan-object.ts";
import type { StoreView } from "../cache/store-view.ts";
import { type Compare, keyOrPrefixOf, type StoreOperation, type Transaction } from "../kv/key-value-store.ts";

/** Returns the view as if the plan were stored. Revisions stay those of the store, and a changed object is listed last. */
export function viewAfter(view: StoreView, kind: Kind, { before, after }: ObjectPlan<KindMessage>): StoreView {
  const object = (after ?? before) as ObjectOf;
  const holder = create(ObjectReferenceSchema, { ...nameOf(kind, object), id: object.metadata.id });
  const [had, has] = [linksOf(kind, before), linksOf(kind, after)];
  const isIt = (name: ObjectName): boolean => pathOf(name) === pathOf(holder);

  const objectAt = (name: ObjectName, stored: ObjectOf | undefined): ObjectOf | undefined =>
    isIt(name) ? after : stored?.metadata.id === holder.id ? undefined : stored;

  function relink(holders: ReadonlyMap<string, ObjectReference>, keysOf: (links: Links) => readonly string[]) {
    const [removed, added] = [keysOf(had), keysOf(has)];
    if (removed.length + added.length === 0) return holders;
    const next = new Map(holders);
    for (const key of removed) next.delete(key);
    for (const key of added) next.set(key, holder);
    return next;
  }

  return overrideView(view, {
    object: <T extends KindMessage>(of: Kind<T>, project: string, name: string) =>
      objectAt({ kind: of.name, project, name }, view.object(of, project, name)) as ObjectOf<T> | undefined,
    objectById: <T extends KindMessage>(of: Kind<T>, id: string) =>
      id === holder.id ? (after as ObjectOf<T> | undefined) : view.objectById(of, id),
    *objects<T extends KindMessage>(of: Kind<T>, range?: Parameters<StoreView["objects"]>[1]) {
      yield* view.objects(of, range).filter(({ metadata }) => metadata.id !== holder.id);
      const isInRange = of.name === kind.name && (range?.project ?? holder.project) === holder.project;
      if (isInRange && after !== undefined) yield after as ObjectOf<T>;
    },
    objectRevision: (name) => view.objectRevision(name) ?? (isIt(name) ? 0n : undefined),
    usersOf: (used) =>
      relink(view.usersOf(used), ({ uses }) => (uses.some((each) => pathOf(each) === pathOf(used)) ? [holder.id] : [])),
    claims: (scope) =>
      relink(view.claims(scope), ({ claims }) =>
        claims.map((claim) => entryOf(claim, holder.id)).flatMap((entry) => (entry.scope === scope ? entry.value : [])),
      ),
  });
}

/** @param transactions the first is planned in a view with this revision, and each other one in the view after the last */
export function joinInSequence(transactions: readonly Transaction[], revision: bigint): Transaction {
  const comparisons = new Map<string, Compare>();
  const operations = new Map<string, StoreOperation>();
  for (const { compare, success } of transactions) {
    for (const each of compare) {
      // The store compares before it writes, so it still has the keys that an earlier write deletes.
      const key = keyOrPrefixOf(each);
      if (operations.has(key)) continue;
      comparisons.set(
        key,
        each.kind === "prefixEmpty" ? { kind: "prefixNotNewer", prefix: key, than: revision } : each,
      );
    }
    for (const each of success) operations.set(keyOrPrefixOf(each), each);
  }
  return { compare: [...comparisons.values()], success: [...operations.values()] };
}
