/**
 * Keeps backups and the deletions of a prune apart, across nodes and clusters, without conditional writes. Each job
 * writes an object with a name of its own, and then lists the others. Of two jobs, at least the later one sees the other.
 * A prune then gives way, and a backup waits for that. Jobs of the same kind need not exclude each other.
 *
 * A job renews its lock. It gives up long before others take the lock for abandoned; they judge by the target's clock,
 * and delete the lock, which its holder notices.
 *
 * Conditional writes are not safe, because some S3 servers accept `If-None-Match` and ignore it.
 */
import { randomBytes } from "node:crypto";
import { momentOf } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { removeVersionsOf } from "../stores/hidden-objects.ts";
import { BACKUPS, CHUNKS, LOCKS } from "../stores/object-store.ts";
import type { TargetObjects } from "../stores/target-objects.ts";
import type { Job } from "./job.ts";

export interface TargetLock extends AsyncDisposable {
  /** Returns whether a job of the other kind runs. @throws as `confirm` */
  hasOpponent(): Promise<boolean>;
  /** Does not ask the target. @throws BlixardError BACKUP_INTERRUPTED if others may soon take it for abandoned */
  requireFresh(): void;
  /** Asks the target. @throws BlixardError BACKUP_INTERRUPTED if it was lost at any time */
  confirm(): Promise<void>;
}

const RENEWAL_MS = 30_000;
const VALID_MS = 5 * 60_000;
export const ABANDONED_MS = 15 * 60_000;
/** The lock of an ended process is abandoned at this age: by then, its last requests have arrived or are lost. */
const SETTLED_MS = RENEWAL_MS + 90_000;
export const LOCK_NAME = /^(backup|prune)-([0-9a-f]{16})-(\d+)-(\d+)-[0-9a-f]{16}$/;

export async function takeLock(
  objects: TargetObjects,
  kind: "backup" | "prune",
  { clock, host, tasks }: Pick<Job, "clock" | "host" | "tasks">,
): Promise<TargetLock> {
  const { machine, ...self } = host.holder;
  const holder = `${machine}-${self.pid}-${self.startTicks}`;
  const name = `${kind}-${holder}-${randomBytes(8).toString("hex")}`;
  const key = `${LOCKS}/${name}`;
  let renewed = momentOf(clock);
  let isLost = false;

  function requireFresh(): void {
    // The monotonic clock stands still while the machine sleeps.
    isLost ||= Math.max(clock.monotonicMs() - renewed.monotonicMs, clock.now() - renewed.timeMs) > VALID_MS;
    if (!isLost) return;
    throw new BlixardError("BACKUP_INTERRUPTED", `the ${kind} lost its lock on ${objects.name}`, {
      hint: "Try again.",
    });
  }

  async function confirm(): Promise<void> {
    if ((await objects.stat(key)) === undefined) isLost = true;
    requireFresh();
  }

  async function renew(): Promise<void> {
    const start = momentOf(clock);
    if (start.monotonicMs - renewed.monotonicMs < RENEWAL_MS / 2) return;
    await confirm();
    await objects.put(key, Buffer.alloc(0));
    requireFresh();
    renewed = start;
  }

  async function hasOpponent(): Promise<boolean> {
    const locks = await objects.list(LOCKS);
    const own = locks.find((lock) => lock.name === name);
    if (own === undefined) {
      await confirm();
      throw new BlixardError("BACKUP_TARGET_REFUSED", `${objects.name} does not list an object that it has accepted`, {
        hint: "Check the target. Its lists must show every write at once, without a cache in between.",
      });
    }
    let found = false;
    for (const lock of locks) {
      const [, otherKind, otherMachine, pid, startTicks] = LOCK_NAME.exec(lock.name) ?? [];
      if (otherKind === undefined) continue;
      const identity = { pid: Number(pid), startTicks: Number(startTicks) };
      const hasEnded = otherMachine === machine && !(await host.isRunning(identity));
      const ageMs = own.modifiedMs - lock.modifiedMs;
      const isAbandoned = ageMs > ABANDONED_MS || (hasEnded && (!objects.isRemote || ageMs > SETTLED_MS));
      if (isAbandoned) await objects.delete(`${LOCKS}/${lock.name}`);
      else found ||= otherKind !== kind;
      // The target's clock was ahead. The holder may still work, so its lock gets the present time and ages from there.
      if (!isAbandoned && ageMs < -ABANDONED_MS) await objects.put(`${LOCKS}/${lock.name}`, Buffer.alloc(0));
    }
    requireFresh();
    return found;
  }

  await objects.put(key, Buffer.alloc(0)).catch(async (error: unknown) => {
    await objects.discard(key);
    throw error;
  });
  const renewals = tasks.repeat({ name: "backup_lock", clock, backoff: RENEWAL_MS }, () =>
    renew().then(() => RENEWAL_MS),
  );
  renewals.start();
  return {
    hasOpponent,
    requireFresh,
    confirm,
    async [Symbol.asyncDispose]() {
      await renewals.stop();
      // A manifest or a deletion that arrives late must still find the lock.
      const isUnsettled = objects.isUnsettled((method, changed) =>
        changed.startsWith(method === "put" ? BACKUPS : CHUNKS),
      );
      // A prune removes the versions that are left.
      if (!isUnsettled && (await objects.discard(key))) await succeeds(removeVersionsOf(objects, key));
    },
  };
}
