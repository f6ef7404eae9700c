/**
 * The relay's log of the regions of one disk that the guest writes to. The hypervisor announces the first write to a region,
 * and begins it only when the log has the region durably. So after any crash, the disk can differ from its copy only there,
 * also by a write that never reached the relay. `renew-log.ts` keeps the log short. This file loads no packages.
 */
import type { ByteRange } from "#nbd/nbd-client.ts";

/** Stores the numbers of one disk's regions. A change is durable when it resolves. One that fails makes the log unreadable. */
export interface LogStorage {
  readonly regionBytes: number;
  add(regions: Iterable<number>): Promise<void>;
  replace(regions: Iterable<number>): Promise<void>;
}

export interface ActivityLog {
  /** Resolves when the write may begin. */
  announce(range: ByteRange): Promise<void>;
  /** Call this before the hypervisor begins to announce all regions again. */
  age(): void;
  /** Drops what was not announced since then. Resolves with false if this relay has not seen that moment. */
  trim(): Promise<boolean>;
  /** It leaves out what an earlier relay has logged. */
  loggedBytes(): number;
}

export function createActivityLog(storage: LogStorage): ActivityLog {
  const { regionBytes } = storage;
  let stored = new Set<number>();
  let recent: Set<number> | undefined;
  /** Writes that are announced while the storage is busy share its next sync. */
  let batch: { readonly regions: Set<number>; readonly done: Promise<void> } | undefined;
  let last: Promise<unknown> = Promise.resolve();

  function inOrder<T>(work: () => Promise<T>): Promise<T> {
    const result = last.then(work);
    last = result.catch(() => undefined);
    return result;
  }

  function beginBatch(): NonNullable<typeof batch> {
    const regions = new Set<number>();
    const done = inOrder(async () => {
      batch = undefined;
      await storage.add(regions);
      for (const region of regions) stored.add(region);
    });
    return { regions, done };
  }

  return {
    async announce({ offset, length }) {
      let done: Promise<void> | undefined;
      for (let region = Math.floor(offset / regionBytes); region * regionBytes < offset + length; region++) {
        recent?.add(region);
        if (stored.has(region)) continue;
        batch ??= beginBatch();
        batch.regions.add(region);
        ({ done } = batch);
      }
      return done;
    },
    age: () => void (recent = new Set()),
    trim: () =>
      inOrder(async () => {
        if (recent === undefined) return false;
        stored = stored.intersection(recent);
        recent = undefined;
        await storage.replace(stored);
        return true;
      }),
    loggedBytes: () => stored.size * regionBytes,
  };
}
