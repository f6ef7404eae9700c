/**
 * The store as one server uses it over the network. Calls are slow, fail, or lose their answer, and a transaction can
 * still happen after its caller has given up. The store itself does not fail: etcd is not simulated.
 */
import { BlixardError } from "#base/errors.ts";
import type { KeyValueStore, WatchBatch } from "#store/kv/key-value-store.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import type { Network } from "./network.ts";
import type { SimulatedProcess } from "./process.ts";
import type { Scheduler } from "./scheduler.ts";

/** The store has this name on the network. */
export const STORE = "store";

export interface RemoteStoreOptions {
  /** A server then notices that its cache is outdated. Otherwise, it trusts the cache, which is the harder case. */
  readonly reportsBrokenWatches?: boolean | undefined;
  readonly store: KeyValueStore;
  readonly scheduler: Scheduler;
  readonly network: Pick<Network<never>, "faults" | "isLinked" | "carries" | "latencyMs">;
  readonly random: SeededRandom;
  readonly process: SimulatedProcess;
}

const DEADLINE_MS = 2000;
const RECONNECT_MS = 500;

export function createRemoteStore(options: RemoteStoreOptions): KeyValueStore {
  const { store, network, process } = options;
  const read = <T>(work: () => Promise<T>): Promise<T> => call(options, work, "STORE_UNAVAILABLE");

  async function* watch(
    prefix: string,
    fromRevision: bigint,
    signal: AbortSignal,
    onFollowing?: (isFollowing: boolean) => void,
  ): AsyncGenerator<WatchBatch> {
    function report(): void {
      if (signal.aborted || !process.isAlive) return;
      onFollowing?.(network.isLinked(process.machine, STORE));
      options.scheduler.after(RECONNECT_MS, report);
    }
    if (options.reportsBrokenWatches === true && onFollowing !== undefined) report();
    for await (const batch of store.watch(prefix, fromRevision, signal)) {
      await process.clock.delay(network.latencyMs() / 4);
      while (!network.isLinked(process.machine, STORE)) await process.clock.delay(RECONNECT_MS);
      if (signal.aborted) return;
      yield batch;
    }
  }

  return {
    get: (key, callOptions) => read(() => store.get(key, callOptions)),
    range: (prefix, callOptions) => read(() => store.range(prefix, callOptions)),
    async *pages(prefix, callOptions) {
      yield* await read(() => Array.fromAsync(store.pages(prefix, callOptions)));
    },
    transact: (transaction, callOptions) =>
      // A transaction that was sent cannot be taken back.
      callOptions?.signal?.aborted === true
        ? store.transact(transaction, callOptions)
        : call(options, () => store.transact(transaction), "STORE_OUTCOME_UNKNOWN"),
    watch,
    grantLease: (ttlMs, callOptions) => read(() => store.grantLease(ttlMs, callOptions)),
    renewLease: (leaseId) => read(() => store.renewLease(leaseId)),
    revokeLease: (leaseId, callOptions) => read(() => store.revokeLease(leaseId, callOptions)),
    close: async () => {},
  };
}

/** @param codeOfLoss the caller gets this if the request or its answer is lost */
function call<T>(
  { scheduler, network, random, process }: RemoteStoreOptions,
  work: () => Promise<T>,
  codeOfLoss: "STORE_UNAVAILABLE" | "STORE_OUTCOME_UNKNOWN",
): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const isLinked = (): boolean => network.isLinked(process.machine, STORE);
  const isLost = (from: string, to: string): boolean =>
    !network.carries(from, to) || random.chance(network.faults.loss);

  function fail(code: typeof codeOfLoss): void {
    const giveUp = (): void => reject(new BlixardError(code, "the store did not answer"));
    scheduler.after(random.between(0, DEADLINE_MS), () => process.enter(giveUp));
  }

  function serve(): void {
    const result = work();
    const answer = (): void =>
      isLost(STORE, process.machine) ? fail(codeOfLoss) : process.enter(() => resolve(result));
    result.catch(() => undefined);
    scheduler.after(network.latencyMs(), answer);
  }

  function arrive(): void {
    if (!isLost(process.machine, STORE)) return serve();
    fail(codeOfLoss);
    if (random.chance(0.5)) scheduler.after(random.between(0, 2 * DEADLINE_MS), () => isLinked() && serve());
  }

  if (!network.carries(process.machine, STORE)) fail("STORE_UNAVAILABLE");
  else if (process.isAlive) scheduler.after(network.latencyMs(), arrive);
  return promise;
}
