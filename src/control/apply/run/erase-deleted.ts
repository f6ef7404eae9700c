/**
 * Removes the earlier settings of deleted objects from the applies that have ended, because they may contain secrets. An
 * undo needs only those of what its own apply has pruned. Even of these, a secret ends when it leaves the trash.
 *
 * The cache does not have the lists, so the leader reads each once, and remembers the IDs of its objects.
 */
import { allKinds, kindNamed } from "#kinds/all-kinds.ts";
import { isRunning } from "#kinds/apply-state.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { pathOf } from "#kinds/kind.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { KeyValueStore, Transaction } from "#store/kv/key-value-store.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import { createApplyParts, replacePart } from "#store/repositories/apply-repository.ts";
import { byObject, type EarlierItem, isEarlier } from "./earlier.ts";
import { firstIdOf } from "./authorship.ts";
import { rewrite } from "./plan-admission.ts";

type Holder = EarlierItem["earlier"]["object"];

/** A deletion of these counts at once. The periodic pass finds the others, whose objects change all the time. */
export const kindsWithSecrets = allKinds
  .filter(({ fields }) => fields.some(({ isSecret }) => isSecret))
  .map(({ name }) => name);

/** What is in the trash still has its ID. */
function isGone(view: StoreView, { kind: kindName, id }: Holder): boolean {
  const kind = kindNamed(kindName);
  return kind ? view.objectById(kind, id) === undefined : !view.intents.has(id) && !view.trashedVms.has(id);
}

/** The earlier version of an image is only a digest. */
function holdersOf(items: Iterable<EarlierItem>): readonly Holder[] {
  return [...items].flatMap(({ declaration, earlier: { object, isDeleted } }) =>
    declaration !== undefined && object.kind !== "image" && (!isDeleted || object.kind === secretKind.name)
      ? object
      : [],
  );
}

export function createEraser(store: Pick<KeyValueStore, "range">, view: () => StoreView) {
  const parts = createApplyParts(store);
  /** The keys are the IDs of applies, and then of objects. It has only applies with nothing to erase. */
  let known = new Map<string, { readonly modRevision: bigint; readonly holders: ReadonlyMap<string, Holder> }>();

  function isClean({ value, modRevision }: Versioned<StoredApply>, changedIds: ReadonlySet<string> | undefined) {
    const seen = known.get(value.apply.id);
    if (seen?.modRevision !== modRevision) return false;
    const holders = changedIds
      ? [...changedIds].flatMap((id) => seen.holders.get(id) ?? [])
      : [...seen.holders.values()];
    return !holders.some((holder) => isGone(view(), holder));
  }

  /** It changes one part. That changes the record too, so another pass follows. */
  async function planErasure(stored: Versioned<StoredApply>, signal: AbortSignal): Promise<Transaction | undefined> {
    const { value: record, modRevision } = stored;
    const { id } = record.apply;
    known.delete(id);
    const all = await parts.readParts(firstIdOf(record), "earlier", { signal });
    if (view().applies.get(id)?.modRevision !== modRevision) return undefined;
    const holders = holdersOf(byObject(all.flatMap(({ items }) => items)).values());
    const gone = new Set(holders.filter((holder) => isGone(view(), holder)).map(pathOf));
    for (const { key, items } of all) {
      const left = items.filter((item) => !isEarlier(item) || !gone.has(pathOf(item.earlier.object)));
      if (left.length < items.length) return rewrite(view(), record, replacePart(key, left));
    }
    known.set(id, { modRevision, holders: new Map(holders.map((holder) => [holder.id, holder])) });
    return undefined;
  }

  return {
    /** @param changedIds undefined: any object may have changed */
    async plan(changedIds: ReadonlySet<string> | undefined, signal: AbortSignal): Promise<readonly Transaction[]> {
      const ended = [...view().applies.values()].filter(
        ({ value }) => value.earlierCount > 0 && !isRunning(value.apply),
      );
      const ids = new Set(ended.map(({ value }) => value.apply.id));
      known = new Map(known.entries().filter(([id]) => ids.has(id)));
      const transactions: (Transaction | undefined)[] = [];
      for (const stored of ended)
        if (!isClean(stored, changedIds)) transactions.push(await planErasure(stored, signal));
      return transactions.filter((each) => each !== undefined);
    },
  };
}
