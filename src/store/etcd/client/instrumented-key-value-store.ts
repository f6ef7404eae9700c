/**
 * Adds telemetry to the store port: a client span and a duration for every call, conflicts, renewals, watches. The
 * composition root wraps the real store with it.
 *
 * Spans are only created below an active span. Background work of loops is counted but not traced; otherwise, every
 * heartbeat would be a trace.
 */
import {
  dbClientOperationDuration,
  storeLeaseRenewals,
  storeReachable,
  storeTransactionConflicts,
  storeWatchActive,
  storeWatchEvents,
  storeWatchResumes,
} from "#gen/telemetry/metrics.ts";
import { dbClient } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { ActiveSpan, HistogramCell, Metrics, Telemetry } from "#telemetry/port.ts";
import { statusNameOf } from "./call-failure.ts";
import { endpointAddress, type EtcdEndpoint } from "./endpoint.ts";
import { collectionOf } from "../../kv/keys.ts";
import { type CallOptions, firstKeyOf, type KeyValueStore } from "../../kv/key-value-store.ts";

export interface InstrumentationOptions {
  readonly telemetry: Telemetry;
  readonly clock: Clock;
  /** The member in use. Undefined for a store without members. */
  readonly endpoint?: () => EtcdEndpoint;
}

interface Call {
  readonly operation: string;
  /** Undefined for operations without a key (leases). */
  readonly collection?: string;
  readonly operationCount?: number;
}

/** The result measures a call, and gives it a span if one is active. */
function createCallObserver(options: InstrumentationOptions) {
  const { telemetry, clock } = options;
  const { metrics, tracing } = telemetry;
  const reachable = metrics.bind(storeReachable, {});
  /** With this, a call need not sort its attributes to find its cell. */
  const durations = new Map<string, HistogramCell>();

  function attributesOf({ operation, collection }: Call) {
    const endpoint = options.endpoint?.();
    return {
      "db.system.name": "etcd",
      "db.operation.name": operation,
      "db.collection.name": collection,
      "server.address": endpoint && endpointAddress(endpoint),
      "server.port": endpoint?.kind === "tcp" ? endpoint.port : undefined,
    };
  }

  async function observe<T>(
    call: Call,
    run: () => Promise<T>,
    describe?: (span: ActiveSpan, result: T) => void,
  ): Promise<T> {
    if (tracing.active() === undefined) return await measure(call, run);
    const attributes = {
      ...attributesOf(call),
      "blixard.store.operation_count": call.operationCount,
      // In the conventions, a single operation does not count as a batch.
      "db.operation.batch.size": (call.operationCount ?? 0) > 1 ? call.operationCount : undefined,
    };
    const name = call.collection === undefined ? call.operation : `${call.operation} ${call.collection}`;
    return await tracing.span(dbClient, { name, attributes }, async (span) => {
      try {
        const result = await measure(call, run);
        describe?.(span, result);
        return result;
      } catch (error) {
        span.setAttributes({ "db.response.status_code": statusNameOf(error) });
        throw error;
      }
    });
  }

  async function measure<T>(call: Call, run: () => Promise<T>): Promise<T> {
    const startMs = clock.monotonicMs();
    let errorType: string | undefined;
    let statusName: string | undefined;
    try {
      return await run();
    } catch (error) {
      statusName = statusNameOf(error);
      errorType = error instanceof BlixardError ? error.code : "INTERNAL";
      throw error;
    } finally {
      if (errorType !== "CANCELLED") reachable.set(isUnreachable(errorType) ? 0 : 1);
      const seconds = (clock.monotonicMs() - startMs) / 1000;
      const attributes = { ...attributesOf(call), "error.type": errorType, "db.response.status_code": statusName };
      const bind = (): HistogramCell => metrics.bind(dbClientOperationDuration, attributes);
      durations.getOrInsertComputed(Object.values(attributes).join(), bind).record(seconds);
    }
  }

  return observe;
}

export function createInstrumentedKeyValueStore(store: KeyValueStore, options: InstrumentationOptions): KeyValueStore {
  const { metrics } = options.telemetry;
  const observe = createCallObserver(options);

  return {
    get: (key, callOptions) =>
      observe(
        { operation: "range", collection: collectionFor(key, callOptions) },
        () => store.get(key, callOptions),
        (span, entry) => span.setAttributes({ "blixard.store.entry_count": entry === undefined ? 0 : 1 }),
      ),
    range: (prefix, callOptions) =>
      observe(
        { operation: "range", collection: collectionFor(prefix, callOptions) },
        () => store.range(prefix, callOptions),
        (span, { entries, revision }) =>
          span.setAttributes({
            "blixard.store.entry_count": entries.length,
            "blixard.store.revision": Number(revision),
          }),
      ),
    async *pages(prefixes, callOptions) {
      const call = { operation: "range", collection: collectionFor(prefixes[0] ?? "", callOptions) } as const;
      const pages = store.pages(prefixes, callOptions)[Symbol.asyncIterator]();
      try {
        for (;;) {
          const page = await observe(call, () => pages.next());
          if (page.done === true) return;
          yield page.value;
        }
      } finally {
        await pages.return?.();
      }
    },
    transact(transaction, callOptions) {
      const collection = collectionFor(firstKeyOf(transaction), callOptions);
      const operationCount = transaction.success.length;
      return observe(
        { operation: "txn", collection, operationCount },
        () => store.transact(transaction, callOptions),
        (span, { succeeded, revision }) =>
          span.setAttributes({ "blixard.store.succeeded": succeeded, "blixard.store.revision": Number(revision) }),
      ).then((result) => {
        if (!result.succeeded) metrics.bind(storeTransactionConflicts, { "db.collection.name": collection }).add(1);
        return result;
      });
    },
    async *watch(prefix, fromRevision, signal, onFollowing) {
      const attributes = { "db.collection.name": collectionOf(prefix) };
      const active = metrics.bind(storeWatchActive, attributes);
      const events = metrics.bind(storeWatchEvents, attributes);
      active.add(1);
      try {
        for await (const batch of store.watch(prefix, fromRevision, signal, onFollowing)) {
          events.add(batch.events.length);
          yield batch;
        }
      } finally {
        active.add(-1);
      }
    },
    grantLease: (ttlMs, callOptions) =>
      observe({ operation: "lease_grant" }, () => store.grantLease(ttlMs, callOptions)),
    async renewLease(leaseId) {
      try {
        const lease = await observe({ operation: "lease_keep_alive" }, () => store.renewLease(leaseId));
        metrics.bind(storeLeaseRenewals, {}).add(1);
        return lease;
      } catch (error) {
        metrics.bind(storeLeaseRenewals, { "error.type": toBlixardError(error).code }).add(1);
        throw error;
      }
    },
    revokeLease: (leaseId, callOptions) =>
      observe({ operation: "lease_revoke" }, () => store.revokeLease(leaseId, callOptions)),
    close: () => store.close(),
  };
}

/** Returns a counter for the etcd client's `onWatchResume`, because watches look uninterrupted from here. */
export function createWatchResumeCounter(metrics: Metrics): (prefix: string) => void {
  return (prefix) => metrics.bind(storeWatchResumes, { "db.collection.name": collectionOf(prefix) }).add(1);
}

function collectionFor(keyOrPrefix: string, options: CallOptions | undefined): string {
  return options?.collection ?? collectionOf(keyOrPrefix);
}

function isUnreachable(errorType: string | undefined): boolean {
  return errorType === "STORE_UNAVAILABLE" || errorType === "QUORUM_LOST" || errorType === "STORE_OUTCOME_UNKNOWN";
}
