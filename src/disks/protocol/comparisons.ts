/** Compares the disks of a guest that runs with one of its copies: to fill that copy, or for a scrub. */
import type { Clock } from "#base/clock.ts";
import { createSlots } from "#base/slots.ts";
import { NOT_NEEDED } from "#base/waiting.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { ScrubResult } from "#runtime/runtime.ts";
import type { BlockJobs, DiskReading } from "../ports.ts";
import { type ComparedDisk, scrubDisk, sendDifferences, sendRanges } from "./compare-disks.ts";
import { type CopySession, openCopySession } from "./copy-session.ts";
import type { GuestRelay } from "./guest-relay.ts";
import type { Suspects } from "./change-record.ts";

export interface Comparisons {
  /** Each write of the guest must already go to this copy. */
  sendDifferences(route: CopyRoute, session: CopySession, signal: AbortSignal, recorded?: Suspects): Promise<void>;
  scrub(route: CopyRoute, isUrgent: boolean, signal: AbortSignal): Promise<readonly ScrubResult[]>;
  /** Does `work` while nothing reads the disks. A scrub begins again afterwards. */
  withoutScrub(work: () => Promise<void>): Promise<void>;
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

export function createComparisons({ jobs, relay, clock, lifetime }: ComparisonsOptions): Comparisons {
  /** The relay has one lock, and the hypervisor lets one disk be read. */
  const turns = createSlots(1);
  let interruption = new AbortController();

  function forEachDisk(
    { epoch }: CopyRoute,
    session: CopySession,
    signal: AbortSignal,
    work: (disk: ComparedDisk, changes: DiskReading["changes"]) => Promise<void>,
  ): Promise<void> {
    return turns.run(signal, async () => {
      const link = await relay.open(signal);
      for (const name of jobs.diskNames()) {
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

  return {
    sendDifferences: (route, session, signal, recorded) =>
      forEachDisk(route, session, signal, async (disk, changes) => {
        const suspects = recorded?.get(disk.name);
        if (suspects === undefined || changes === undefined) return sendDifferences(disk);
        await sendRanges(disk, changes());
        await sendDifferences(disk, suspects);
      }),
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
