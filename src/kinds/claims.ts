/**
 * The rule by which two claims collide, and their form in the store. Pure.
 *
 * A claim that can overlap has a key for each holder, and a write compares the revisions under the value's prefix. One
 * guard key for all claims would make unrelated requests conflict.
 */
import type { ObjectReference } from "#gen/api/blixard/v1/object_pb.ts";
import type { Claim, KindView } from "./kind.ts";

/** This part overlaps with all others. */
export const WHOLE = "*";

export function collide(one: Claim, other: Claim): boolean {
  if (one.scope !== other.scope || one.value !== other.value) return false;
  if (one.sharedBy !== undefined && one.sharedBy === other.sharedBy) return false;
  return one.part === other.part || one.part === WHOLE || other.part === WHOLE;
}

export function isSameClaim(one: Claim, other: Claim): boolean {
  return one.scope === other.scope && one.value === other.value && one.part === other.part;
}

/** In the store, a value with parts is a scope of its own, which has an entry for each holder. */
export function entryOf(
  { scope, value, part, sharedBy = "" }: Claim,
  holderId: string,
): Pick<Claim, "scope" | "value"> {
  return part === undefined
    ? { scope, value }
    : { scope: `${scope} ${value}`, value: `${part} ${sharedBy} ${holderId}` };
}

/** Returns the holders of the stored claims that collide with this one. */
export function findHolders(view: Pick<KindView, "claims">, claim: Claim): readonly ObjectReference[] {
  const entries = view.claims(entryOf(claim, "").scope);
  if (claim.part === undefined) return [entries.get(claim.value) ?? []].flat();
  return [...entries].flatMap(([text, holder]) => {
    const [part = "", sharedBy] = text.split(" ");
    return collide(claim, { ...claim, part, sharedBy: sharedBy || undefined }) ? [holder] : [];
  });
}

/** Returns the parts of the claim's value that have holders. */
export function heldParts(view: Pick<KindView, "claims">, claim: Claim): ReadonlySet<string> {
  return new Set(
    view
      .claims(entryOf(claim, "").scope)
      .keys()
      .map((text) => text.replace(/ .*/, "")),
  );
}
