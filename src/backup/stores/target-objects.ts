/** The objects of a target as one job uses them: each request has a deadline, and those that may be lost are repeated. */
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import { backoffMs, retryWhile, succeeds, unlessAborted, withDeadline } from "#base/waiting.ts";
import {
  NAME_INTERVAL_MS,
  type ObjectState,
  type ObjectStore,
  type ObjectVersion,
  type ObjectVersions,
  type StoredObject,
  TARGET_FILE,
  type VersionCursor,
} from "./object-store.ts";

/** The methods work like those of `ObjectStore`. Methods also throw the reason of the job's signal. */
export interface TargetObjects extends Pick<ObjectStore, "name" | "isRemote"> {
  get(key: string): Promise<Buffer | undefined>;
  stat(key: string): Promise<ObjectState | undefined>;
  put(key: string, data: Buffer): Promise<void>;
  /** These two take as long as a slow link needs. The locks do not depend on when a chunk arrives. */
  getChunk(key: string): Promise<Buffer | undefined>;
  putChunk(key: string, data: Buffer): Promise<void>;
  delete(key: string): Promise<void>;
  list(folder: string): Promise<readonly StoredObject[]>;
  readonly evidenceOfVersions: ObjectVersions["evidence"];
  listVersions(prefix: string): Promise<readonly ObjectVersion[]>;
  getVersion(version: ObjectVersion): Promise<Buffer | undefined>;
  removeVersion(version: ObjectVersion): Promise<void>;
  /** Returns false if the target cannot do it, or refuses. */
  unarchive(key: string): Promise<boolean>;
  /** Undefined: it has more than one page of entries. */
  listFolders(folder: string): Promise<readonly string[] | undefined>;
  isInOtherTarget(): Promise<boolean>;
  flush(): Promise<void>;
  /** Returns whether a change of such a key got no answer, so that it may still take effect. */
  isUnsettled(isRelevant: (method: "put" | "delete", key: string) => boolean): boolean;
  /** Writes an empty object. It tries once, and briefly, because the target may be down. */
  tryMark(key: string): Promise<void>;
  /** Tries briefly, even if the job was cancelled. Returns whether the object is gone. */
  discard(key: string): Promise<boolean>;
}

/** A wrong address should show soon. A server that has answered gets more time, and so does a folder on a busy disk. */
const FIRST_CONTACT = { timeoutMs: 10_000, attempts: 2 };
const AT_WORK = { timeoutMs: 60_000, attempts: 7 };
/** No attempt begins later. So a request ends within 2.5 minutes, which the locks rely on. */
const RETRY_WINDOW_MS = 90_000;
const RETRY = { initialMs: 250, maximumMs: 8_000 };
const DISCARD_TIMEOUT_MS = 3_000;
const MAXIMUM_LISTED = 1_000_000;
const MAXIMUM_UNSETTLED = 1_000;
/** Each timeout of a chunk doubles its time. This one is enough for 35 kbit/s. */
const MAXIMUM_CHUNK_TIMEOUT_MS = 480_000;
/** If one chunk takes less, all chunks of a job can share the link. */
const FAST_CHUNK_MS = 4_000;

type Change = readonly ["put" | "delete", string];
type Work<T> = (signal: AbortSignal) => Promise<T>;
type PageReader<Item, Cursor> = (
  cursor: Cursor | undefined,
  signal: AbortSignal,
) => Promise<readonly [items: readonly Item[], next: Cursor | undefined]>;

class Timeout extends BlixardError {}

export function useObjects(store: ObjectStore, clock: Clock, signal: AbortSignal): TargetObjects {
  const { name, isRemote, versions } = store;
  const unsettled: Change[] = [];
  let limits = isRemote ? FIRST_CONTACT : AT_WORK;
  /** After a timeout, chunks go one at a time, and each gets this long. Undefined: the link is fast enough. */
  let slowTimeoutMs: number | undefined;
  /** The chunks that wait for their turn fail with it too. */
  let linkFailure: BlixardError | undefined;
  const alone = createQueue();

  async function attempt<T>(work: Work<T>, timeoutMs: number): Promise<T> {
    return withDeadline(clock, timeoutMs, signal, async (limited) => {
      try {
        return await unlessAborted(work(limited), limited);
      } catch (error) {
        signal.throwIfAborted();
        if (!limited.aborted) throw error;
        throw new Timeout("BACKUP_TARGET_UNAVAILABLE", `${name} did not answer within ${timeoutMs / 1000} s`, {
          hint: "Check the target, and the network between the node and it.",
        });
      }
    });
  }

  /** @param chunkTimeoutMs replaces the usual limit. The caller then repeats the request after a timeout */
  async function request<T>(work: Work<T>, change?: Change, chunkTimeoutMs?: number): Promise<T> {
    const startMs = clock.monotonicMs();
    for (let failures = 0; ; failures++) {
      signal.throwIfAborted();
      try {
        const result = await attempt(work, chunkTimeoutMs ?? limits.timeoutMs);
        limits = AT_WORK;
        return result;
      } catch (error) {
        const isLost = signal.aborted || toBlixardError(error).code === "BACKUP_TARGET_UNAVAILABLE";
        if (isLost && change !== undefined && unsettled.length < MAXIMUM_UNSETTLED) unsettled.push(change);
        if (error instanceof Timeout && chunkTimeoutMs !== undefined) throw error;
        const delayMs = backoffMs(failures, RETRY);
        const isLate = clock.monotonicMs() + delayMs - startMs > RETRY_WINDOW_MS;
        if (!isLost || !isRemote || isLate || failures + 1 >= limits.attempts) throw error;
        await clock.delay(delayMs, signal);
      }
    }
  }

  /**
   * The kernel's buffers hide whether an upload still flows. So a chunk that times out while the target answers small
   * requests counts as slow, and gets more of the link and more time.
   */
  async function transfer<T>(work: Work<T>, change?: Change): Promise<T> {
    let timeoutMs = AT_WORK.timeoutMs;
    async function tryOnce(): Promise<{ readonly result: T } | undefined> {
      if (linkFailure !== undefined) throw linkFailure;
      timeoutMs = Math.max(timeoutMs, slowTimeoutMs ?? 0);
      const startMs = clock.monotonicMs();
      try {
        const result = await request(work, change, timeoutMs);
        if (clock.monotonicMs() - startMs < FAST_CHUNK_MS) slowTimeoutMs = undefined;
        return { result };
      } catch (error) {
        if (!(error instanceof Timeout) || !isRemote) throw error;
        const mayBeSlow = timeoutMs < MAXIMUM_CHUNK_TIMEOUT_MS;
        if (!mayBeSlow || !(await succeeds(request((limited) => store.stat(TARGET_FILE, limited))))) {
          signal.throwIfAborted();
          throw (linkFailure = error);
        }
        timeoutMs *= 2;
        slowTimeoutMs = Math.max(timeoutMs, slowTimeoutMs ?? 0);
        return undefined;
      }
    }
    for (;;) {
      const done = await (slowTimeoutMs === undefined ? tryOnce() : alone(tryOnce, signal));
      if (done !== undefined) return done.result;
    }
  }

  /** A lock that stays holds other jobs back, and some servers refuse to delete what was written a moment ago. */
  function discard(key: string, limited: AbortSignal): Promise<void> {
    return retryWhile(
      { clock, backoff: { initialMs: NAME_INTERVAL_MS, maximumMs: NAME_INTERVAL_MS }, signal: limited },
      (error, failures) => isRemote && failures === 1 && toBlixardError(error).code === "BACKUP_TARGET_UNAVAILABLE",
      () => unlessAborted(store.delete(key, limited), limited),
    );
  }

  async function listAll<Item, Cursor>(what: string, readPage: PageReader<Item, Cursor>): Promise<readonly Item[]> {
    const all: Item[] = [];
    let cursor: Cursor | undefined;
    do {
      const [items, next] = await request((limited) => readPage(cursor, limited));
      for (const item of items) all.push(item);
      if (all.length > MAXIMUM_LISTED)
        throw new BlixardError("BACKUP_TARGET_REFUSED", `${name} has more than ${MAXIMUM_LISTED} ${what}`);
      cursor = next;
    } while (cursor !== undefined);
    return all;
  }

  return {
    name,
    isRemote,
    getChunk: (key) => transfer((limited) => store.get(key, limited)),
    putChunk: (key, data) => transfer((limited) => store.put(key, data, limited), ["put", key]),
    get: (key) => request((limited) => store.get(key, limited)),
    stat: (key) => request((limited) => store.stat(key, limited)),
    put: (key, data) => request((limited) => store.put(key, data, limited), ["put", key]),
    delete: (key) => request((limited) => store.delete(key, limited), ["delete", key]),
    list: (folder) =>
      listAll<StoredObject, string>(`objects in ${folder}`, async (cursor, limited) => {
        const { objects, next } = await store.list(folder, cursor, limited);
        return [objects, next];
      }),
    evidenceOfVersions: () => versions?.evidence() ?? "none",
    listVersions: (prefix) =>
      listAll<ObjectVersion, VersionCursor>(`versions in ${prefix}`, async (cursor, limited) => {
        const page = await versions?.list(prefix, cursor, limited);
        return [page?.versions ?? [], page?.next];
      }),
    getVersion: ({ key, id }) => transfer((limited) => store.get(key, limited, id)),
    removeVersion: ({ key, id }) => request(async (limited) => versions?.remove(key, id, limited), ["delete", key]),
    unarchive: async (key) =>
      store.unarchive !== undefined && (await succeeds(request(async (limited) => store.unarchive?.(key, limited)))),
    async listFolders(folder) {
      const { folders, next } = await request((limited) => store.list(folder, undefined, limited));
      return next === undefined ? folders : undefined;
    },
    isInOtherTarget: () => request(async (limited) => (await store.isInOtherTarget?.(limited)) === true),
    flush: () => request((limited) => store.flush(limited)),
    isUnsettled: (isRelevant) =>
      unsettled.length === MAXIMUM_UNSETTLED || unsettled.some(([method, key]) => isRelevant(method, key)),
    async tryMark(key) {
      signal.throwIfAborted();
      await succeeds(attempt((limited) => store.put(key, Buffer.alloc(0), limited), FIRST_CONTACT.timeoutMs));
    },
    discard: (key) => succeeds(withDeadline(clock, DISCARD_TIMEOUT_MS, undefined, (limited) => discard(key, limited))),
  };
}
