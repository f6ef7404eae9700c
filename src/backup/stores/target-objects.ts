/** The objects of a target as one job uses them: each request has a deadline, and those that may be lost are repeated. */
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { backoffMs, succeeds, unlessAborted, withDeadline } from "#base/waiting.ts";
import type { ObjectState, ObjectStore, StoredObject } from "./object-store.ts";

/** The methods work like those of `ObjectStore`. Methods also throw the reason of the job's signal. */
export interface TargetObjects extends Pick<ObjectStore, "name" | "isRemote"> {
  get(key: string): Promise<Buffer | undefined>;
  stat(key: string): Promise<ObjectState | undefined>;
  put(key: string, data: Buffer): Promise<void>;
  delete(key: string): Promise<void>;
  list(folder: string): Promise<readonly StoredObject[]>;
  /** Undefined: it has more than one page of entries. */
  listFolders(folder: string): Promise<readonly string[] | undefined>;
  isInOtherTarget(): Promise<boolean>;
  flush(): Promise<void>;
  /** Returns whether a change of such a key got no answer, so that it may still take effect. */
  isUnsettled(isRelevant: (method: "put" | "delete", key: string) => boolean): boolean;
  /** Writes an empty object. It tries once, and briefly, because the target may be down. */
  tryMark(key: string): Promise<void>;
  /** Tries once, and briefly, even if the job was cancelled. */
  discard(key: string): Promise<void>;
}

/** A wrong address should show soon. Once a target has answered, it gets more time. */
const FIRST_CONTACT = { timeoutMs: 10_000, attempts: 2 };
const AT_WORK = { timeoutMs: 60_000, attempts: 7 };
/** No attempt begins later. So a request ends within 2.5 minutes, which the locks rely on. */
const RETRY_WINDOW_MS = 90_000;
const RETRY = { initialMs: 250, maximumMs: 8_000 };
const DISCARD_TIMEOUT_MS = 3_000;
const MAXIMUM_LISTED = 1_000_000;
const MAXIMUM_UNSETTLED = 1_000;

export function useObjects(store: ObjectStore, clock: Clock, signal: AbortSignal): TargetObjects {
  const { name, isRemote } = store;
  const unsettled: (readonly ["put" | "delete", string])[] = [];
  let limits = FIRST_CONTACT;

  async function attempt<T>(work: (signal: AbortSignal) => Promise<T>, timeoutMs: number): Promise<T> {
    return withDeadline(clock, timeoutMs, signal, async (limited) => {
      try {
        return await unlessAborted(work(limited), limited);
      } catch (error) {
        signal.throwIfAborted();
        if (!limited.aborted) throw error;
        throw new BlixardError("BACKUP_TARGET_UNAVAILABLE", `${name} did not answer within ${timeoutMs / 1000} s`, {
          hint: "Check the target, and the network between the node and it.",
        });
      }
    });
  }

  async function request<T>(
    work: (signal: AbortSignal) => Promise<T>,
    change?: (typeof unsettled)[number],
  ): Promise<T> {
    const startMs = clock.monotonicMs();
    for (let failures = 0; ; failures++) {
      signal.throwIfAborted();
      try {
        const result = await attempt(work, limits.timeoutMs);
        limits = AT_WORK;
        return result;
      } catch (error) {
        const isLost = signal.aborted || toBlixardError(error).code === "BACKUP_TARGET_UNAVAILABLE";
        if (isLost && change !== undefined && unsettled.length < MAXIMUM_UNSETTLED) unsettled.push(change);
        const delayMs = backoffMs(failures, RETRY);
        const isLate = clock.monotonicMs() + delayMs - startMs > RETRY_WINDOW_MS;
        if (!isLost || !isRemote || isLate || failures + 1 >= limits.attempts) throw error;
        await clock.delay(delayMs, signal);
      }
    }
  }

  return {
    name,
    isRemote,
    get: (key) => request((limited) => store.get(key, limited)),
    stat: (key) => request((limited) => store.stat(key, limited)),
    put: (key, data) => request((limited) => store.put(key, data, limited), ["put", key]),
    delete: (key) => request((limited) => store.delete(key, limited), ["delete", key]),
    async list(folder) {
      const objects: StoredObject[] = [];
      let cursor: string | undefined;
      do {
        const page = await request((limited) => store.list(folder, cursor, limited));
        for (const object of page.objects) objects.push(object);
        if (objects.length > MAXIMUM_LISTED) {
          throw new BlixardError(
            "BACKUP_TARGET_REFUSED",
            `${name} has more than ${MAXIMUM_LISTED} objects in ${folder}`,
          );
        }
        cursor = page.next;
      } while (cursor !== undefined);
      return objects;
    },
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
    discard: (key) =>
      withDeadline(clock, DISCARD_TIMEOUT_MS, undefined, (limited) =>
        unlessAborted(store.delete(key, limited), limited),
      ).catch(() => undefined),
  };
}
