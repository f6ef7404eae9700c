/**
 * A watch that survives broken connections.
 *
 *   open ─► created ─► (history still there?) ─► events … ─► broken ─► pause ─► open
 *
 * It resumes after the last delivered event, using that event's own revision. The header of a response with events can
 * be far ahead while the member is catching up. Only the header of a response without events (a progress notification)
 * shows how far the watch has come. Fragmented responses are delivered completely or not at all, so that a resume never
 * splits a revision.
 */
import { create } from "@bufbuild/protobuf";
import {
  KV,
  Watch,
  type WatchRequest,
  WatchRequestSchema,
  type WatchResponse,
} from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import { revisionOf, type WatchBatch, type WatchEvent } from "../../kv/key-value-store.ts";
import { classifyFailure, readError } from "./call-failure.ts";
import { keyBytes, prefixEnd, watchEventFromMessage } from "./messages.ts";
import type { RetryEnvironment } from "./retry.ts";

export interface EtcdWatchOptions extends RetryEnvironment {
  readonly prefix: string;
  /** Inclusive. */
  readonly fromRevision: bigint;
  readonly signal: AbortSignal;
  /** Called each time the watch resumes after a broken connection. */
  readonly onResume: () => void;
  /** Called when the watch is connected to a member with a leader, and when it no longer is. */
  readonly onFollowing: (isFollowing: boolean) => void;
}

const BACKOFF = { initialMs: 25, maximumMs: 2000 };
const CONNECT_TIMEOUT_MS = 5000;
/** If a single response would contain more events, a new listing is cheaper. */
const MAXIMUM_FRAGMENTED_EVENTS = 500_000;

/** @throws BlixardError STORE_COMPACTED, and errors that a resume cannot fix */
export async function* watchEtcd(options: EtcdWatchOptions): AsyncIterable<WatchBatch> {
  const { signal, clock, random, connection } = options;
  let next = options.fromRevision;
  for (let failures = 0; !signal.aborted;) {
    const { endpoint } = connection;
    try {
      for await (const batch of watchOnce(options, next)) {
        failures = 0;
        next = batch.revision + 1n;
        yield batch;
      }
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof BlixardError) throw error;
      const failure = classifyFailure(error);
      if (!failure.transient) throw readError(`watch ${options.prefix}`, failure);
      connection.reportTrouble(endpoint);
    }
    if (await pause(clock, backoffMs(failures++, BACKOFF, random), signal)) options.onResume();
  }
}

/** Runs one stream until it ends. */
async function* watchOnce(options: EtcdWatchOptions, from: bigint): AsyncGenerator<WatchBatch> {
  const { connection, signal, prefix } = options;
  const stream = await connection.stream(Watch.method.watch, { timeoutMs: CONNECT_TIMEOUT_MS, signal });
  const cancel = (): void => stream.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  try {
    if (signal.aborted) return;
    stream.write(createRequest(prefix, from));
    let fragments: WatchEvent[] = [];
    for await (const response of stream as AsyncIterable<WatchResponse>) {
      checkNotCanceled(prefix, response);
      if (response.created) {
        await checkHistory(options, from);
        options.onFollowing(true);
        continue;
      }
      fragments.push(...eventsOf(response, from));
      if (fragments.length > MAXIMUM_FRAGMENTED_EVENTS) throw compacted(prefix);
      if (response.fragment) continue;
      const events = fragments;
      fragments = [];
      const last = events.at(-1);
      const revision = response.events.length === 0 ? response.header?.revision : last && revisionOf(last);
      if (revision !== undefined && revision >= from) yield { revision, events };
    }
  } finally {
    options.onFollowing(false);
    signal.removeEventListener("abort", cancel);
    stream.cancel();
  }
}

function createRequest(prefix: string, from: bigint): WatchRequest {
  return create(WatchRequestSchema, {
    requestUnion: {
      case: "createRequest",
      value: {
        key: keyBytes(prefix),
        rangeEnd: prefixEnd(prefix),
        startRevision: from,
        progressNotify: true,
        fragment: true,
      },
    },
  });
}

function checkNotCanceled(prefix: string, response: WatchResponse): void {
  if (response.compactRevision !== 0n) throw compacted(prefix);
  if (response.canceled)
    throw new BlixardError("STORE_UNAVAILABLE", `watch ${prefix} was refused: ${response.cancelReason}`);
}

/**
 * A compaction exactly at `from` removes deletions at that revision, and members before 3.5.21 start the watch anyway.
 * So the previous revision must still be readable.
 */
async function checkHistory({ connection, prefix, signal }: EtcdWatchOptions, from: bigint): Promise<void> {
  if (from <= 1n) return;
  const request = { key: keyBytes(prefix), revision: from - 1n, countOnly: true };
  await connection.unary(KV.method.range, request, { timeoutMs: CONNECT_TIMEOUT_MS, signal });
}

/** After its own restart, a member may send earlier events again. They were already delivered. */
function eventsOf(response: WatchResponse, from: bigint): WatchEvent[] {
  return response.events.flatMap((message) => {
    const event = watchEventFromMessage(message);
    return event === undefined || revisionOf(event) < from ? [] : [event];
  });
}

function compacted(prefix: string): BlixardError {
  return new BlixardError("STORE_COMPACTED", `watch ${prefix}: its start has been compacted, list again`);
}
