/** Compares the disks of a guest that runs with one of its copies: to fill that copy, or for a scrub. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { NOT_NEEDED } from "#base/waiting.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { ScrubResult } from "#runtime/runtime.ts";
import type { BlockJobs, DiskReading, RelayLink } from "../ports.ts";
import { CopyDriveError, SLOW_WRITE_MS } from "../rules/copy-drive.ts";
import { type ComparedDisk, scrubDisk, sendDifferences, sendRanges, timeWrite } from "./compare-disks.ts";
import { type CopySession, openCopySession } from "./copy-session.ts";
import type { GuestRelay } from "./guest-relay.ts";
import type { Suspects } from "./change-record.ts";

export interface Comparisons {
  /**
   * Fills a copy, which holds the guest up only when this has resolved.
   * @param connect makes each write of the guest go to this copy
   */
  fillCopy(filled: FilledCopy, connect: () => Promise<unknown>, signal: AbortSignal): Promise<void>;
  scrub(route: CopyRoute, isUrgent: boolean, signal: AbortSignal): Promise<readonly ScrubResult[]>;
  /** Does `work` while nothing reads the disks. A scrub begins again afterwards. */
  withoutScrub(work: () => Promise<void>): Promise<void>;
}

interface FilledCopy {
  readonly route: CopyRoute;
  readonly session: CopySession;
  readonly recorded?: Suspects | undefined;
}

interface ComparisonsOptions {
  readonly jobs: BlockJobs;
  readonly relay: GuestRelay;
  readonly clock: Clock;
  readonly lifetime: AbortSignal;
}

/** A write that the guest has begun reaches the relay within this time. */
const SETTLE_MS = 1_000;
/** A scrub in the background rests this many times as long as it works. */
const SCRUB_REST = 4;
const LATE_WRITES_POLL_MS = 100;
const DRIVE_TESTS = 3;

export function createComparisons({ jobs, relay, clock, lifetime }: ComparisonsOptions): Comparisons {
  /** The relay has one lock, and the hypervisor lets one disk be read. */
  const turns = createSlots(1);
  let interruption = new AbortController();

  function forEachDisk(
    { epoch }: CopyRoute,
    session: CopySession,
    signal: AbortSignal,
    work: (disk: ComparedDisk, changes: DiskReading["changes"]) => Promise<void>,
    names?: readonly string[],
  ): Promise<void> {
    return turns.run(signal, async () => {
      const link = await relay.open(signal);
      for (const name of names ?? jobs.diskNames()) {
        async function whileLocked(range: ByteRange, locked: () => Promise<void>): Promise<readonly ByteRange[]> {
          await link.lock(epoch, name, range);
          const [outcome] = await Promise.allSettled([locked()]);
          const touched = await link.unlock();
          if (outcome.status === "rejected") throw outcome.reason;
          return touched;
        }
        await using read = await jobs.read(name, signal);
        await work({ name, source: read.source, session, whileLocked }, read.changes);
      }
    });
  }

  async function findDifferences(route: CopyRoute, isUrgent: boolean, signal: AbortSignal): Promise<ScrubResult[]> {
    using session = openCopySession(route, clock, signal);
    let restedAtMs = clock.monotonicMs();
    async function rest(): Promise<void> {
      if (!isUrgent) await clock.delay(SCRUB_REST * (clock.monotonicMs() - restedAtMs), signal);
      restedAtMs = clock.monotonicMs();
    }
    const found: ScrubResult[] = [];
    await forEachDisk(route, session, signal, async (disk) => {
      const result = await scrubDisk(disk, rest, () => clock.delay(SETTLE_MS, signal));
      if (result.bytes > 0) found.push(result);
    });
    return found;
  }

  /** Otherwise, the copy of a quiet guest would become complete on a drive that crawls, and stall that guest later. */
  async function requireQuickDrive(disk: ComparedDisk): Promise<void> {
    for (let tests = 0; tests < DRIVE_TESTS; tests++) if ((await timeWrite(disk, clock)) < SLOW_WRITE_MS) return;
    throw new CopyDriveError("slow");
  }

  /** Sends what the guest has written without the copy, until the relay finds that nothing is left. */
  async function sendMissed({ route, session }: FilledCopy, link: RelayLink, signal: AbortSignal): Promise<void> {
    for (;;) {
      signal.throwIfAborted();
      const progress = await link.finishFill(route.epoch);
      if (progress === undefined) throw new BlixardError("HYPERVISOR_FAILED", "the relay does not fill this copy");
      if (progress.isDone) return;
      const missed = new Map(progress.missed.map(({ disk, ranges }) => [disk, ranges]));
      if (missed.size === 0) await clock.delay(LATE_WRITES_POLL_MS, signal);
      await forEachDisk(route, session, signal, (disk) => sendDifferences(disk, missed.get(disk.name)), [
        ...missed.keys(),
      ]);
    }
  }

  return {
    async fillCopy(filled, connect, signal) {
      const { route, session, recorded } = filled;
      // Only this relay knows what the copy misses, so its crash must fail the fill.
      const link = await relay.open(signal);
      signal.throwIfAborted();
      const mayMiss = await link.beginFill(route.epoch);
      await connect();
      await forEachDisk(route, session, signal, async (disk, changes) => {
        const suspects = recorded?.get(disk.name);
        if (suspects === undefined || changes === undefined) await sendDifferences(disk);
        else {
          await sendRanges(disk, changes());
          await sendDifferences(disk, suspects);
        }
        await requireQuickDrive(disk);
      });
      if (mayMiss) await sendMissed(filled, link, signal);
    },
    async scrub(route, isUrgent, signal) {
      for (;;) {
        const interrupted = interruption.signal;
        try {
          return await findDifferences(route, isUrgent, AbortSignal.any([signal, interrupted]));
        } catch (error) {
          if (!interrupted.aborted) throw error;
        }
      }
    },
    withoutScrub(work) {
      interruption.abort(NOT_NEEDED);
      interruption = new AbortController();
      return turns.run(lifetime, () => jobs.endReads().then(work));
    },
  };
}
