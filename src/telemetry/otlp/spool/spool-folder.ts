/**
 * Requests of one signal for one destination, stored on disk while it is down: one file for each, sent oldest first.
 *
 * Used by the signal's sender (append) and its replay (next, settle). All disk operations are asynchronous and run one
 * after the other; nothing throws into the caller. Acknowledged requests survive a crash of the process at any moment,
 * but not of the machine, because files are not synced. A request that is being sent during a crash is sent again after
 * the restart (at-least-once delivery). Losses are reported in items, with the reason:
 *
 *   spool_full       the oldest made room for the newest; among guests, the oldest of the VM that has most
 *   spool_corrupted  cut off, damaged or gone
 *   expired          older than the age limit
 */
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { isDiskFull, systemCodeOf } from "#base/system-error.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { EncodedRequest } from "../encode/encoded-request.ts";
import type { SpoolUsage } from "../destination-status.ts";
import { OwnedQueue } from "./owned-queue.ts";
import type { SpoolDisk } from "./spool-disk.ts";
import { isIntact, parseSpooledFile, spaceOf, type SpooledFile, spooledFileOf } from "./spooled-file.ts";

export type SpoolLossReason = "spool_full" | "spool_corrupted" | "expired";

export interface SpooledRequest extends EncodedRequest {
  /** Time at which it was stored, Unix time in ms. */
  readonly timeMs: number;
}

export interface SpoolFolder {
  /** False if it could not be stored. The caller then keeps it. */
  append(request: EncodedRequest): Promise<boolean>;
  /** The oldest request, until `settle` is called. Undefined if there is none. */
  next(): Promise<SpooledRequest | undefined>;
  /** The request from `next` was delivered, or dropped by the caller. */
  settle(): Promise<void>;
  /** Resolves when there is something to send. @throws the reason of `signal` */
  filled(signal: AbortSignal): Promise<void>;
  /** Reads what an earlier run left. Otherwise, the first use does this. */
  open(): Promise<void>;
  /** Drops everything, for `reason`. */
  discard(reason: SpoolLossReason): Promise<void>;
  usage(): SpoolUsage;
  /** Waits for running operations. */
  close(): Promise<void>;
}

export interface SpoolFolderOptions {
  readonly directory: string;
  /** May change, because folders share a limit. */
  readonly limitBytes: () => number;
  readonly disk: SpoolDisk;
  readonly clock: Pick<Clock, "now" | "monotonicMs">;
  readonly onLost: (items: number, reason: SpoolLossReason) => void;
  /** Called when the disk fails, once until it works again. */
  readonly onProblem: (error: unknown) => void;
  readonly onUsage?: (usage: SpoolUsage) => void;
}

/** One process keeps a request for this long. Its date decides nothing, because either clock may have been wrong. */
export const MAXIMUM_AGE_MS = 7 * 24 * 60 * 60_000;
const MAXIMUM_READ_FAILURES = 3;

/** Reads and writes the files of a folder, and keeps their index. Call its functions within `serially`. */
function createSpooledFiles(options: SpoolFolderOptions) {
  const { directory, limitBytes, disk, clock } = options;
  /** Oldest first. Each has the monotonic time at which it was written or found. */
  const files = new Map<SpooledFile, number>();
  const owned = new OwnedQueue<SpooledFile>((file) => spaceOf(file.bytes));
  let items = 0;
  let nextItem = 0;
  let readFailures = 0;
  let isLoaded = false;
  let isFailing = false;
  let last: Promise<unknown> = Promise.resolve();
  const oldest = (): SpooledFile | undefined => files.keys().next().value;

  function usage(): SpoolUsage {
    const first = oldest();
    return {
      bytes: owned.bytes,
      limitBytes: limitBytes(),
      items,
      ...(first === undefined ? {} : { oldestMs: first.timeMs }),
    };
  }

  /** Runs disk operations one after the other. If one fails, it reports the error and resolves with `fallback`. */
  function serially<T>(work: () => Promise<T>, fallback: T): Promise<T> {
    const result = last.then(async () => {
      try {
        if (!isLoaded) await load();
        isLoaded = true;
        const value = await work();
        isFailing = false;
        return value;
      } catch (error) {
        if (!isFailing) options.onProblem(error);
        isFailing = true;
        return fallback;
      } finally {
        options.onUsage?.(usage());
      }
    });
    last = result;
    return result;
  }

  async function load(): Promise<void> {
    const names = (await disk.list(directory)).toSorted();
    for (const file of names.map(parseSpooledFile)) {
      if (file === undefined) continue;
      // Requests of guests are also dropped from the middle.
      if (files.size > 0 && file.owner === undefined && file.first > nextItem)
        options.onLost(file.first - nextItem, "spool_corrupted");
      add(file);
    }
  }

  function add(file: SpooledFile): void {
    files.set(file, clock.monotonicMs());
    items += file.items;
    owned.add(file);
    nextItem = Math.max(nextItem, file.first + file.items);
  }

  async function remove(file: SpooledFile): Promise<void> {
    if (!files.delete(file)) return;
    items -= file.items;
    owned.delete(file);
    await disk.remove(join(directory, file.name));
  }

  async function write(request: EncodedRequest): Promise<void> {
    const file = spooledFileOf(request.bytes, nextItem, request.items, clock.now(), request.owner);
    const path = join(directory, file.name);
    await disk.makeDirectory(directory);
    try {
      await disk.write(path, request.bytes);
    } catch (error) {
      // Otherwise, its part is found damaged later.
      await disk.remove(path).catch(() => undefined);
      throw error;
    }
    add(file);
  }

  /** Undefined if the request is damaged, gone, or still unreadable after retries. @throws if it may be readable later */
  async function read(file: SpooledFile): Promise<Buffer | undefined> {
    try {
      const body = await disk.read(join(directory, file.name));
      readFailures = 0;
      return isIntact(file, body) ? body : undefined;
    } catch (error) {
      if (systemCodeOf(error) !== "ENOENT" && ++readFailures < MAXIMUM_READ_FAILURES) throw error;
      readFailures = 0;
      return undefined;
    }
  }

  return { files, owned, oldest, usage, serially, remove, write, read };
}

export function createSpoolFolder(options: SpoolFolderOptions): SpoolFolder {
  const { limitBytes, clock } = options;
  const { files, owned, oldest, usage, serially, remove, write, read } = createSpooledFiles(options);
  /** The file whose request `next` returned. It may have been dropped since. */
  let out: SpooledFile | undefined;
  let waiting = Promise.withResolvers<void>();

  async function drop(file: SpooledFile, reason: SpoolLossReason): Promise<void> {
    // The request that is being sent does not count as lost yet.
    if (file !== out) options.onLost(file.items, reason);
    await remove(file);
  }

  /** Drops the oldest requests until there is space for `neededBytes`. */
  async function makeRoom(neededBytes: number, maximumBytes: number): Promise<void> {
    while (owned.bytes + neededBytes > maximumBytes) {
      const file = owned.victim();
      if (file === undefined) return;
      await drop(file, "spool_full");
    }
  }

  async function readNext(): Promise<SpooledRequest | undefined> {
    // It was dropped while it was being sent, which failed.
    if (out !== undefined && !files.has(out)) options.onLost(out.items, "spool_full");
    out = undefined;
    for (let file = oldest(); file !== undefined; file = oldest()) {
      if (clock.monotonicMs() - (files.get(file) ?? 0) > MAXIMUM_AGE_MS) {
        await drop(file, "expired");
        continue;
      }
      const body = await read(file);
      if (body !== undefined) {
        out = file;
        return { bytes: body, items: file.items, timeMs: file.timeMs };
      }
      await drop(file, "spool_corrupted");
    }
    return undefined;
  }

  return {
    usage,
    open: () => serially(async () => {}, undefined),
    append(request) {
      const neededBytes = spaceOf(request.bytes.length);
      if (request.items === 0) return Promise.resolve(true);
      if (neededBytes > limitBytes()) return Promise.resolve(false);
      return serially(async () => {
        await makeRoom(neededBytes, limitBytes());
        try {
          await write(request);
        } catch (error) {
          if (!isDiskFull(error) || files.size === 0) throw error;
          await makeRoom(neededBytes, owned.bytes);
          await write(request);
        }
        waiting.resolve();
        return true;
      }, false);
    },
    next: () => serially(readNext, undefined),
    settle: () =>
      serially(async () => {
        const settled = out;
        out = undefined;
        if (settled !== undefined) await remove(settled);
      }, undefined),
    async filled(signal) {
      await serially(async () => {}, undefined);
      signal.throwIfAborted();
      if (files.size > 0) return;
      waiting = Promise.withResolvers<void>();
      await unlessAborted(waiting.promise, signal);
    },
    discard: (reason) =>
      serially(async () => {
        for (const file of files.keys()) await drop(file, reason);
      }, undefined),
    close: () => serially(async () => {}, undefined),
  };
}
