/** Drives the relay for `mirror-disks.ts`, for one copy: either the complete one or the next. */
import { createSlots } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { NOT_NEEDED } from "#base/waiting.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { MachineEvent } from "#runtime/runtime.ts";
import { type ComparedDisk, countDifferences } from "./compare-disks.ts";
import { type CopySession, openCopySession } from "../protocol/copy-session.ts";
import { feedRelay, type RelayFeed } from "./feed-relay.ts";
import { limitWaits } from "./limit-waits.ts";
import * as jobs from "./mirror-jobs.ts";
import type { MirrorStateFile } from "./mirror-state.ts";
import type { RelayLink } from "./relay-link.ts";

interface MirrorTargetsOptions extends jobs.MirrorHost {
  readonly vmId: string;
  readonly tasks: Tasks;
  readonly state: MirrorStateFile;
  readonly relay: { open(signal: AbortSignal): Promise<RelayLink> };
  readonly disks: () => readonly jobs.MirroredDisk[];
  readonly report: (event: MachineEvent & { readonly kind: "copy_waited" }) => void;
}

/** A next copy is given up before its waits can make anything else fail. */
const NEXT_WAIT_MS = 10_000;
const SETTLE_MS = 1_000;
/** A scrub in the background rests this many times as long as it works. */
const SCRUB_REST = 4;

export function createMirrorTargets(options: MirrorTargetsOptions) {
  const { vmId, state, relay, disks, clock, tasks, lifetime } = options;
  /** The relay has one lock, and QEMU one export. */
  const comparisons = createSlots(1);
  let interruption = new AbortController();

  /** The file says which copies must confirm a write. The relay may be new, or may have missed a change. */
  async function openRelay(signal: AbortSignal): Promise<RelayLink> {
    const link = await relay.open(signal);
    const known = await state.read();
    await link.setTargets([known?.epoch, known?.next?.epoch].filter((epoch) => epoch !== undefined));
    return link;
  }

  function feedUntil(route: CopyRoute, over: AbortSignal): RelayFeed {
    const signal = AbortSignal.any([over, lifetime]);
    const onWait = (wait: { startTimeMs: number; timeMs: number }): void =>
      options.report({ kind: "copy_waited", ...wait, copy: route });
    return feedRelay({ route, openRelay: () => openRelay(signal), onWait, clock, tasks, vmId }, signal);
  }

  /** Does `work` while the relay gets tickets for the next copy, and while no write waits too long for it. */
  async function whileFed<T>(
    route: CopyRoute,
    signal: AbortSignal,
    work: (signal: AbortSignal, feed: RelayFeed) => Promise<T>,
  ): Promise<T> {
    const over = new AbortController();
    const feed = feedUntil(route, over.signal);
    try {
      return await limitWaits(feed, { clock, limitMs: NEXT_WAIT_MS }, signal, (either) => work(either, feed));
    } finally {
      over.abort(NOT_NEEDED);
    }
  }

  /** Calls `work` for one disk after the other. */
  function compareDisks(
    { epoch }: CopyRoute,
    session: CopySession,
    signal: AbortSignal,
    work: (disk: ComparedDisk) => Promise<void>,
  ): Promise<void> {
    return comparisons.run(signal, async () => {
      const link = await relay.open(signal);
      for (const disk of disks()) {
        const { name } = disk;
        await using read = await jobs.readDisk(options, disk);
        await work({
          name,
          source: read.source,
          session,
          whileLocked: (...lock) => link.whileLocked(epoch, name, ...lock),
        });
      }
    });
  }

  /** Does `work` while nothing reads the disks. A scrub begins again afterwards. */
  function withoutScrub(work: () => Promise<void>): Promise<void> {
    interruption.abort(NOT_NEEDED);
    interruption = new AbortController();
    return comparisons.run(lifetime, () => jobs.removeExports(options).then(work));
  }

  async function scrub(route: CopyRoute, isUrgent: boolean, signal: AbortSignal) {
    for (;;) {
      const interrupted = interruption.signal;
      try {
        return await findDifferences(route, isUrgent, AbortSignal.any([signal, interrupted]));
      } catch (error) {
        if (!interrupted.aborted) throw error;
      }
    }
  }

  async function findDifferences(route: CopyRoute, isUrgent: boolean, signal: AbortSignal) {
    using session = openCopySession(route, clock, signal);
    let restedAtMs = clock.monotonicMs();
    async function rest(): Promise<void> {
      if (!isUrgent) await clock.delay(SCRUB_REST * (clock.monotonicMs() - restedAtMs), signal);
      restedAtMs = clock.monotonicMs();
    }
    const found: { disk: string; bytes: number }[] = [];
    await compareDisks(route, session, signal, async (disk) => {
      const bytes = await countDifferences(disk, rest, () => clock.delay(SETTLE_MS, signal));
      if (bytes > 0) found.push({ disk: disk.name, bytes });
    });
    return found;
  }

  return { openRelay, feedUntil, whileFed, compareDisks, scrub, withoutScrub };
}
