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
import { type Kind, type KindMessage, nameOf, type ObjectName, type ObjectOf, pathOf, TRASH } from "#kinds/kind.ts";
import { linksOf } from "#kinds/links.ts";
import type { ObjectPlan } from "#kinds/plan-object.ts";
import { withoutSecrets } from "#kinds/spec.ts";
import { catchUp, readBack } from "../cache/read-back.ts";
import type { StoreView } from "../cache/store-view.ts";
import type { WatchCache } from "../cache/watch-cache.ts";
import { objectKey, usePrefix } from "../kv/keys.ts";
import type { KeyValueStore, Transaction } from "../kv/key-value-store.ts";
import { objectCodec } from "../records/object-codec.ts";
import { planLinks } from "../writes/link-writes.ts";
import { type OncePart, type Operation, settleOnce } from "../writes/operations.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";
import { type Growth, growthOf, noUsage, type Usage } from "#model/quota.ts";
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

export interface ObjectWritten<T extends KindMessage> {
  /** It has no secrets. A deletion returns its last state, and a repeated request gets the first answer. */
  readonly object: ObjectOf<T>;
  readonly revision: bigint;
}

export interface ObjectRepository {
  /** @throws BlixardError OBJECT_NOT_FOUND, VALUE_TAKEN, OPERATION_ID_REUSED, STORE_*; errors of `plan` */
  write<T extends KindMessage>(kind: Kind<T>, write: ObjectWrite<T>, signal?: AbortSignal): Promise<ObjectWritten<T>>;
}

export function createObjectRepository(
  store: KeyValueStore,
  cache: Pick<WatchCache, "snapshot" | "waitForRevision">,
  clock: Clock,
  withinQuota: QuotaGate = withoutQuotas(store),
): ObjectRepository {
  /** Requests that have chosen the same free value try again one after the other, or they would collide again. */
  const retries = createSlots(1);

  async function write<T extends KindMessage>(
    kind: Kind<T>,
    { what, operation, plan, check }: ObjectWrite<T>,
    signal = new AbortController().signal,
  ): Promise<ObjectWritten<T>> {
    async function attempt(once: OncePart<ObjectOf<T>>): Promise<ObjectWritten<T> | undefined> {
      const decide = () => {
        const planned = plan(cache.snapshot());
        return { planned, ...toTransaction(cache.snapshot(), kind, planned, once) };
      };
      let decided;
      try {
        decided = decide();
      } catch (error) {
        if (!(error instanceof BlixardError)) throw error;
        // The cache may lack what another server has just written, so only a current view may refuse.
        await catchUp(store, cache, clock, signal);
        decided = decide();
      }
      await check?.(decided.planned);
      const { succeeded, revision } = await withinQuota(decided.growth, decided.transaction, { signal });
      await readBack(cache, clock, revision, signal);
      return succeeded ? { object: decided.answer, revision } : undefined;
    }

    let attempts = 0;
    return settleOnce<ObjectOf<T>, ObjectWritten<T>>(
      store,
      { signal },
      {
        what,
        operation,
        codec: objectCodec(kind),
        attempt: (once) => (attempts++ === 0 ? attempt(once) : retries.run(signal, () => attempt(once))),
        repeat: (object, revision) => ({ object, revision }),
      },
    );
  }

  return { write };
}

export interface PlannedObjectWrite extends Transaction {
  readonly growth: Growth;
}

/** An object that goes to the trash, or comes back from it, gets another key. @throws as `planLinks` */
export function planObjectWrite<T extends KindMessage>(
  view: StoreView,
  kind: Kind<T>,
  { before, after }: ObjectPlan<T>,
): PlannedObjectWrite {
  const object = (after ?? before) as ObjectOf<T>;
  const name = nameOf(kind, object);
  const links = planLinks(view, { ...name, id: object.metadata.id }, linksOf(kind, before), linksOf(kind, after));
  const isAsSeen = (each: ObjectName) => unchanged(objectKey(each), { modRevision: view.objectRevision(each) ?? 0n });
  const compare = [isAsSeen(name), ...links.compare];
  const success = [...links.operations];
  const left = before && nameOf(kind, before);
  if (left !== undefined && (after === undefined || pathOf(left) !== pathOf(name))) {
    compare.push(...(after === undefined ? [] : [isAsSeen(left)]), { kind: "prefixEmpty", prefix: usePrefix(left) });
    success.push(deleteKey(objectKey(left)));
  }
  if (after !== undefined && after !== before) success.push(putRecord(objectKey(name), objectCodec(kind), after));
  const usageOf = (each: ObjectOf<T> | undefined): Usage =>
    (each && each.metadata.project !== TRASH && kind.usage?.(each.spec)) || noUsage;
  const addsRecords = after !== undefined && after.metadata.project !== TRASH;
  const usage = growthOf(usageOf(before), usageOf(after));
  return {
    compare,
    success,
    growth: { project: name.project, title: `${kind.name} ${name.name}`, id: object.metadata.id, usage, addsRecords },
  };
}

function toTransaction<T extends KindMessage>(
  view: StoreView,
  kind: Kind<T>,
  plan: ObjectPlan<T>,
  once: OncePart<ObjectOf<T>>,
): { readonly growth: Growth; readonly transaction: Transaction; readonly answer: ObjectOf<T> } {
  const { before, after } = plan;
  const { growth, compare, success } = planObjectWrite(view, kind, plan);
  const isDeleted = after === undefined || after.metadata.project === TRASH;
  const answer = withoutSecrets(kind, (isDeleted ? before : after) as ObjectOf<T>);
  const transaction = { compare: [once.compare, ...compare], success: [once.record(answer), ...success] };
  return { growth, transaction, answer };
}
