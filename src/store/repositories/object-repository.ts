/**
 * Creates, changes and deletes objects of any kind, once for each operation ID.
 *
 *   plan from the cache ─► transaction: everything that the plan relied on is unchanged ─► answer
 *        ▲                      │ it has changed, or the plan refuses
 *        └─ the cache catches up ◄┘
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { usageOfObject } from "#kinds/declared/volume.ts";
import { type Kind, type KindMessage, nameOf, type ObjectName, type ObjectOf, pathOf, TRASH } from "#kinds/kind.ts";
import { imagesOfObject, linksOf } from "#kinds/links.ts";
import { describeObject } from "#kinds/object-errors.ts";
import type { ObjectPlan } from "#kinds/plan-object.ts";
import { withoutSecrets } from "#kinds/spec.ts";
import { type CachedStore, decideOnView, readBack } from "../cache/read-back.ts";
import type { StoreView } from "../cache/store-view.ts";
import { imageKey, imageUserKey, objectKey, objectPrefix, usePrefix } from "../kv/keys.ts";
import type { KeyValueStore, Transaction, TransactionResult } from "../kv/key-value-store.ts";
import { MAXIMUM_OPERATIONS } from "../kv/key-value-limits.ts";
import { emptyAnswerCodec, imageUserCodec, objectCodec } from "../records/codecs.ts";
import { joinInSequence, viewAfter } from "../writes/joined-objects.ts";
import { planLinks, requireUnclaimed } from "../writes/link-writes.ts";
import { type Answered, type Once, type Operation, settleOnce } from "../writes/operations.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";
import { type Growth, growthOf, noUsage } from "#model/quota.ts";
import { type QuotaGate, withoutQuotas } from "../writes/quota-gate.ts";

export interface ObjectWrite<T extends KindMessage> {
  /** Messages name the request by this text, such as "create project shop". */
  readonly what: string;
  readonly operation: Operation;
  /** May throw to refuse. Called again if the view was out of date. */
  plan(view: StoreView): ObjectPlan<T>;
  /** Called with a plan that has passed all rules, before it is stored. May take a while, and throw to refuse. */
  readonly check?: ((plan: ObjectPlan<T>) => Promise<void>) | undefined;
}

interface ObjectPart {
  readonly kind: Kind;
  /** @param view it has the results of the earlier parts, which `stored` lacks */
  readonly plan: (view: StoreView, stored: StoreView) => ObjectPlan<KindMessage>;
}

export type ObjectRepository = ReturnType<typeof createObjectRepository>;

export function createObjectRepository(
  store: KeyValueStore,
  cache: CachedStore["cache"],
  clock: Clock,
  withinQuota: QuotaGate = withoutQuotas(store),
) {
  /** Requests that have chosen the same free value try again one after the other, or they would collide again. */
  const retries = createSlots(1);

  /**
   * The answer has no secrets. That of a deletion is the object's last state.
   * @throws BlixardError OBJECT_NOT_FOUND, VALUE_TAKEN, OPERATION_ID_REUSED, STORE_*; errors of `plan`
   */
  function write<T extends KindMessage>(
    kind: Kind<T>,
    { what, operation, plan, check }: ObjectWrite<T>,
    signal = new AbortController().signal,
  ): Promise<Answered<ObjectOf<T>>> {
    async function attempt(once: Once<ObjectOf<T>>): Promise<TransactionResult> {
      const { planned, growth, ...transaction } = await decideOnView({ store, cache, clock }, signal, (view) => {
        const planned = plan(view);
        return { planned, ...planObjectWrite(view, kind, planned) };
      });
      await check?.(planned);
      const result = await withinQuota(growth, once(answerOf(kind, planned), transaction), { signal });
      await readBack(cache, clock, result.revision, signal);
      return result;
    }

    let attempts = 0;
    return settleOnce(store, { what, operation, codec: objectCodec(kind), options: { signal } }, (once) =>
      attempts++ === 0 ? attempt(once) : retries.run(signal, () => attempt(once)),
    );
  }

  /** The answer has the object of each part. @throws BlixardError as `write`; REQUEST_TOO_LARGE */
  async function writeTogether(
    operation: Operation & { readonly project: string },
    parts: readonly ObjectPart[],
    signal: AbortSignal,
  ): Promise<Answered<readonly ObjectOf[]>> {
    const growth = { project: operation.project, title: "the change", usage: noUsage, addsRecords: true };
    const request = { what: "change several objects", operation, codec: emptyAnswerCodec, options: { signal } };
    let answer: readonly ObjectOf[] = [];
    const written = await settleOnce(store, request, async (once) => {
      const planned = await decideOnView({ store, cache, clock }, signal, (view) => planParts(view, parts));
      answer = planned.objects;
      const result = await withinQuota(growth, once({}, planned.transaction), { signal });
      await readBack(cache, clock, result.revision, signal);
      return result;
    });
    return { ...written, answer };
  }

  return { write, writeTogether };
}

function answerOf<T extends KindMessage>(kind: Kind<T>, { before, after }: ObjectPlan<T>): ObjectOf<T> {
  const isDeleted = after === undefined || after.metadata.project === TRASH;
  return withoutSecrets(kind, (isDeleted ? before : after) as ObjectOf<T>);
}

function planParts(stored: StoreView, parts: readonly ObjectPart[]) {
  let view = stored;
  let transaction: Transaction = { compare: [], success: [] };
  const objects = parts.map(({ kind, plan }) => {
    const planned = plan(view, stored);
    transaction = joinInSequence([transaction, planObjectWrite(view, kind, planned)], stored.revision);
    // The record of the operation, the cluster's key, the leader's term and its apply need one more each.
    if (Math.max(transaction.compare.length, transaction.success.length) + 4 > MAXIMUM_OPERATIONS)
      throw new BlixardError("REQUEST_TOO_LARGE", "these changes do not fit into one transaction");
    view = viewAfter(view, kind, planned);
    return answerOf(kind, planned);
  });
  return { objects, transaction };
}

/** An object that goes to the trash, or comes back from it, gets another key. @throws as `planLinks` */
export function planObjectWrite<T extends KindMessage>(
  view: StoreView,
  kind: Kind<T>,
  { before, after }: ObjectPlan<T>,
): Transaction & { readonly growth: Growth } {
  const object = (after ?? before) as ObjectOf<T>;
  const name = nameOf(kind, object);
  const holder = { ...name, id: object.metadata.id };
  const links = planLinks(view, holder, linksOf(kind, before), linksOf(kind, after));
  const isAsSeen = (each: ObjectName) => unchanged(objectKey(each), { modRevision: view.objectRevision(each) ?? 0n });
  const compare = [isAsSeen(name), ...links.compare];
  if (before !== undefined && after !== undefined) {
    compare.push(
      ...(kind.withdraws?.(before, after, view) ?? []).map((claim) => requireUnclaimed(view, holder, claim)),
    );
    if (kind.readsOthers?.(before, after) === true)
      compare.push({ kind: "prefixNotNewer", prefix: objectPrefix(kind.name), than: view.revision });
    // `validate` has also read the objects that were in use before. If one is gone, the leader must still store why.
    if (kind.validate !== undefined) compare.push(...linksOf(kind, after).uses.map(isAsSeen));
  }
  const success = [...links.operations];
  const [hadImages, images] = [imagesOfObject(kind, before), imagesOfObject(kind, after)];
  for (const image of images.difference(hadImages)) {
    compare.push(unchanged(imageKey(image), view.images.get(image)));
    success.push(putRecord(imageUserKey(image, holder.id), imageUserCodec, { object: describeObject(name) }));
  }
  for (const image of hadImages.difference(images)) success.push(deleteKey(imageUserKey(image, holder.id)));
  const left = before && nameOf(kind, before);
  if (left !== undefined && (after === undefined || pathOf(left) !== pathOf(name))) {
    compare.push(...(after === undefined ? [] : [isAsSeen(left)]), { kind: "prefixEmpty", prefix: usePrefix(left) });
    success.push(deleteKey(objectKey(left)));
  } else if (left !== undefined && view.usersOf(left).size === 0) {
    // Some changes are allowed only without users, and a new user leaves the object's record as it is.
    compare.push({ kind: "prefixEmpty", prefix: usePrefix(left) });
  }
  if (after !== undefined && after !== before) success.push(putRecord(objectKey(name), objectCodec(kind), after));
  const addsRecords = after !== undefined && after.metadata.project !== TRASH;
  const usage = growthOf(usageOfObject(before), usageOfObject(after));
  // A large deletion counts towards the rate of writes of its own project.
  const project = name.project === TRASH ? (left ?? name).project : name.project;
  return {
    compare,
    success,
    growth: { project, title: `${kind.name} ${name.name}`, id: object.metadata.id, usage, addsRecords },
  };
}
