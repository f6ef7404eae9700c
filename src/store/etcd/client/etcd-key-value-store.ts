/**
 * Implements the store port with etcd.
 *
 * Reads are linearizable, retried after temporary errors until their deadline, and paginated at one revision. Writes
 * are sent only once, unless the first attempt certainly had no effect. This file does not know records; repositories
 * do.
 *
 * The client is ours, because the only npm package for etcd loses watch events when a connection breaks twice, and
 * retries transactions.
 */
import { toBlixardError } from "#base/errors.ts";
import { KV, type RangeResponse } from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { checkKey, checkTransaction } from "../../kv/key-value-limits.ts";
import { collectionOf } from "../../kv/keys.ts";
import { type CallOptions, firstKeyOf, type KeyValueStore } from "../../kv/key-value-store.ts";
import { isAnswerTooLarge } from "./call-failure.ts";
import { createEtcdLeases } from "./etcd-lease.ts";
import { watchEtcd } from "./etcd-watch.ts";
import { keyAfter, keyBytes, keyValueFromMessage, prefixEnd, transactionResultOf, txnRequestOf } from "./messages.ts";
import { callWithRetry, deadlineOf, type RetryEnvironment } from "./retry.ts";

export interface EtcdKeyValueStoreOptions extends RetryEnvironment {
  /** Page size. Default 1,000. */
  readonly pageSize?: number;
  /** Called when a watch resumes after a broken connection. */
  readonly onWatchResume?: (prefix: string) => void;
}

const DEFAULT_PAGE_SIZE = 1000;

interface Selection extends CallOptions {
  readonly limit?: number;
  readonly startAfter?: string;
  /** Default: the newest. */
  readonly revision?: bigint;
  /** All pages must be read by this monotonic time. Without it, each page has its own timeout. */
  readonly deadlineMs?: number;
}

/** Reads pages at `revision`, or at that of the first page, until `limit` entries or the end. */
async function* pagesOf(options: EtcdKeyValueStoreOptions, prefix: string, selection: Selection) {
  checkKey(prefix);
  const { clock, pageSize = DEFAULT_PAGE_SIZE } = options;
  const { startAfter, signal } = selection;
  let left = selection.limit ?? Number.POSITIVE_INFINITY;
  let key = startAfter === undefined || startAfter < prefix ? keyBytes(prefix) : keyAfter(startAfter);
  let revision = selection.revision ?? 0n;

  /** Returns fewer entries if the response would be too large. */
  async function readPage(limit: number): Promise<RangeResponse> {
    const timeoutMs = Math.max(1, (selection.deadlineMs ?? deadlineOf(options, selection)) - clock.monotonicMs());
    const call = { kind: "read", what: `list ${collectionOf(prefix)}`, timeoutMs, signal } as const;
    const request = { key, rangeEnd: prefixEnd(prefix), limit: BigInt(limit), revision };
    try {
      return await callWithRetry(options, call, KV.method.range, request);
    } catch (error) {
      if (limit === 1 || !isAnswerTooLarge(toBlixardError(error).cause)) throw error;
      return readPage(Math.ceil(limit / 4));
    }
  }

  for (;;) {
    const response = await readPage(Math.max(1, Math.min(left, pageSize)));
    if (revision === 0n) revision = response.header?.revision ?? 0n;
    const entries = response.kvs.map(keyValueFromMessage);
    yield { revision, entries };
    left -= entries.length;
    const last = entries.at(-1);
    if (!response.more || last === undefined || left <= 0) return;
    key = keyAfter(last.key);
  }
}

/** `close()` also closes the connection. */
export function createEtcdKeyValueStore(options: EtcdKeyValueStoreOptions): KeyValueStore {
  return {
    ...createEtcdLeases(options),
    async get(key, callOptions) {
      checkKey(key);
      const call = { ...callOptions, kind: "read", what: `read ${collectionOf(key)}` } as const;
      const [entry] = (await callWithRetry(options, call, KV.method.range, { key: keyBytes(key) })).kvs;
      return entry && keyValueFromMessage(entry);
    },
    async range(prefix, callOptions = {}) {
      const deadlineMs = deadlineOf(options, callOptions);
      const pages = await Array.fromAsync(pagesOf(options, prefix, { ...callOptions, deadlineMs }));
      return { revision: pages[0]?.revision ?? 0n, entries: pages.flatMap(({ entries }) => entries) };
    },
    async *pages(prefixes, callOptions) {
      let revision = 0n;
      for (const prefix of prefixes) {
        for await (const page of pagesOf(options, prefix, { ...callOptions, revision })) {
          revision = page.revision;
          yield page;
        }
      }
    },
    async transact(transaction, callOptions) {
      checkTransaction(transaction);
      const operations = [...transaction.success, ...(transaction.failure ?? [])];
      const kind = operations.every((operation) => operation.kind === "get") ? "read" : "write";
      const call = { ...callOptions, kind, what: `${kind} ${collectionOf(firstKeyOf(transaction))}` } as const;
      const response = await callWithRetry(options, call, KV.method.txn, txnRequestOf(transaction));
      return transactionResultOf(response, transaction);
    },
    async *watch(prefix, fromRevision, signal, onFollowing = () => undefined) {
      checkKey(prefix);
      const onResume = (): void => options.onWatchResume?.(prefix);
      yield* watchEtcd({ ...options, prefix, fromRevision, signal, onResume, onFollowing });
    },
    close: async () => options.connection.close(),
  };
}
