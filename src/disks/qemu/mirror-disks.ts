/**
 * Keeps a copy of a guest's disks on another host (`copy-files.ts` is the other half).
 *
 *   begin ─► the copy gets the snapshots ─► the guest's writes go to both hosts ─► the copy gets what else differs
 *         ─► complete ─► end: the guest writes here alone
 *
 * A next copy is filled in the same way beside a complete one, through the same jobs, and then takes its place.
 *
 * QEMU's jobs and the relay outlive this daemon, so the guest's writes do not wait for it. Once the copy is
 * complete, the guest never runs without the jobs until `end`, whatever crashes (`mirror-state.ts`). A QEMU that ends
 * cleanly has finished every write on both hosts, so the next one continues the copy.
 */
import { BlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, NOT_NEEDED, pause, succeeds } from "#base/waiting.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { CopyAtRest, MachineDiskCopy, MachineEvent } from "#runtime/runtime.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { readSnapshotRecord } from "./snapshot-record.ts";
import { query } from "#runtime/qemu/monitor/qmp-query.ts";
import { awaitCopy } from "../protocol/await-copy.ts";
import { sendRecord, sendSnapshots, type SourceDisk } from "../protocol/catch-up.ts";
import { sendDifferences } from "./compare-disks.ts";
import { type CopySession, openCopySession } from "../protocol/copy-session.ts";
import type { RunningCopy } from "../protocol/copy-snapshots.ts";
import { senderOf, type ServedDisk } from "./disk-server.ts";
import type { RelayFeed } from "./feed-relay.ts";
import { awaitConnections, awaitReturn, limitWaits } from "./limit-waits.ts";
import * as jobs from "./mirror-jobs.ts";
import { fingerprintsOf, type MirrorState, openMirrorState, settleNext } from "./mirror-state.ts";
import { createMirrorTargets } from "./mirror-targets.ts";
import { connectRelay, endRelay, hasRelay, readRelaySettings, type RelayLink, startRelay } from "./relay-link.ts";
import type { RelaySettings } from "./relay-protocol.ts";

export interface DiskMirror extends MachineDiskCopy, RunningCopy {
  /** Does `work`, which adds, grows or removes a disk. With a copy, which must be complete, the guest is halted meanwhile. */
  changeDisks(work: () => Promise<void>): Promise<void>;
  /** Call this each time before the guest runs. */
  beforeRunning(): Promise<void>;
  /** Call this at once when QEMU has ended by itself, with all writes finished. */
  onCleanExit(): void;
  /** @throws BlixardError HYPERVISOR_FAILED unless the copy has had every write until now */
  requireComplete(): Promise<void>;
}

export interface DiskMirrorOptions extends jobs.MirrorHost {
  readonly files: VmFiles;
  readonly instanceId: string;
  readonly tasks: Tasks;
  readonly hypervisor: ProcessIdentity | undefined;
  /** While there is a copy, they change only in `changeDisks`. */
  readonly disks: () => readonly (jobs.MirroredDisk & ServedDisk)[];
  /** Does `work` while the guest is halted. */
  readonly whileHalted: (work: () => Promise<void>) => Promise<void>;
  /** Does `work`, which needs the disks without other filters. */
  readonly exclusively: <T>(work: () => Promise<T>) => Promise<T>;
  readonly report: (event: MachineEvent & { readonly kind: "copy_waited" }) => void;
}

const POLL_MS = 200;
const KEEP_POLL_MS = 1_000;
/** A guest that boots does not wait for long, because the other host may have failed while it was stopped. */
const START_WAIT_MS = 5_000;

export function createDiskMirror(options: DiskMirrorOptions): DiskMirror {
  const { files, disks, clock, lifetime } = options;
  const { root } = files.directory;
  const state = openMirrorState(files.directory, options.instanceId);
  const relay = keepRelay(options);
  const targets = createMirrorTargets({ ...options, vmId: files.vmId, state, relay });
  /** Changes of the jobs, and checks of them. */
  const turns = createSlots(1);
  const inTurn = <T>(work: () => Promise<T>): Promise<T> => turns.run(lifetime, work);
  let current: { readonly route: CopyRoute; readonly feed: RelayFeed; readonly over: AbortController } | undefined;
  let fingerprints: CopyAtRest["fingerprints"] | undefined;

  function startFeed(route: CopyRoute): RelayFeed {
    current?.over.abort(NOT_NEEDED);
    const over = new AbortController();
    current = { route, over, feed: targets.feedUntil(route, over.signal) };
    return current.feed;
  }

  function requireCurrent() {
    if (current === undefined) throw hasEnded();
    return current;
  }

  async function catchUp(route: CopyRoute, isRepair: boolean, signal: AbortSignal): Promise<number> {
    const { epoch } = route;
    await end();
    using session = await prepareCopy(options, route, isRepair, signal);
    await inTurn(async () => (signal.throwIfAborted(), state.write({ epoch, phase: "copying" })));
    const feed = startFeed(route);
    await awaitConnections(feed, options, signal);
    await limitWaits(feed, options, signal, async (either) => {
      await inTurn(async () => {
        either.throwIfAborted();
        await options.exclusively(() => jobs.startJobs(options, disks(), epoch));
      });
      await targets.compareDisks(route, session, either, sendDifferences);
      while (!(await jobs.checkJobs(options, disks().length))) await clock.delay(POLL_MS, either);
      await inTurn(async () => {
        either.throwIfAborted();
        await state.write({ epoch, phase: "complete" });
      });
    });
    return session.transferredBytes;
  }

  async function fillNext(route: CopyRoute, isRepair: boolean, signal: AbortSignal): Promise<number> {
    const { epoch } = route;
    const { next } = (await state.read()) ?? {};
    if (next?.epoch === epoch && next.isComplete) return 0;
    using session = await prepareCopy(options, route, isRepair, signal);
    await targets.whileFed(route, signal, async (either, feed) => {
      const note = (isComplete: boolean): Promise<void> =>
        state.change(() => (either.throwIfAborted(), { next: { epoch, isComplete } }));
      // No write waits for a host that cannot be reached at all.
      await awaitConnections(feed, options, either);
      await note(false);
      // Compared ranges stay equal only if the relay already knows this copy, so open it first.
      await targets.openRelay(either);
      await targets.compareDisks(route, session, either, sendDifferences);
      await requireComplete();
      await note(true);
    });
    return session.transferredBytes;
  }

  async function attach(): Promise<void> {
    const known = await state.read();
    if (known?.phase !== "detached") return;
    await relay.open(lifetime);
    // An earlier daemon may have stopped while it ended one.
    await jobs.endJobs(options);
    await relay.followDisks();
    current?.feed.hurry();
    await jobs.startJobs(options, disks(), known.epoch);
    await jobs.awaitJobs(options, disks().length);
    await state.change(() => ({ phase: "complete" }));
  }

  async function resume(route: CopyRoute, { start }: MirrorState, signal: AbortSignal): Promise<void> {
    if (start === "other_disks")
      throw new BlixardError("VM_STATE_CONFLICT", "the disks changed before the guest started");
    await inTurn(attach);
    if (start === undefined) return awaitReturn(startFeed(route), options, signal);
    // After a restore of a snapshot that failed here, the other host would still do it before a start from the copy.
    using session = openCopySession(route, clock, signal);
    await sendRecord(session, await readSnapshotRecord(files.directory), START_WAIT_MS);
    await awaitConnections(startFeed(route), options, signal);
    await inTurn(async () => (signal.throwIfAborted(), state.write({ epoch: route.epoch, phase: "complete" })));
  }

  async function requireComplete(): Promise<void> {
    const known = await state.read();
    if (known?.phase !== "complete" || known.start === "other_disks") throw hasEnded();
    await jobs.checkJobs(options, disks().length);
  }

  async function whileDetached(work: () => Promise<void>): Promise<void> {
    const detached = async (): Promise<void> => {
      // Otherwise, new jobs would hide that writes have been left out.
      await requireComplete();
      await state.change(() => ({ phase: "detached" }));
      try {
        await jobs.endJobs(options);
        await work();
      } finally {
        await attach();
      }
    };
    await options.exclusively(() => options.whileHalted(() => inTurn(detached)));
  }

  async function end(): Promise<void> {
    current?.over.abort(NOT_NEEDED);
    current = undefined;
    await state.write(undefined);
    // Until then, QEMU's monitor may wait for a write.
    await relay.release();
    await inTurn(async () => {
      await state.write(undefined);
      const isReleased = await relay.release();
      // A daemon that stops leaves the jobs to the next one.
      lifetime.throwIfAborted();
      const ending = jobs.endJobs(options, { force: !isReleased });
      // The relay may crash while QEMU waits for the last writes.
      while ((await atMost(clock, POLL_MS, succeeds(ending))) === undefined) await relay.release();
      await ending;
      await succeeds(jobs.removeExports(options));
      await relay.end();
    });
  }

  return {
    async begin(route, { isComplete = false, isRepair = false, nextEpoch }, signal) {
      if ((await state.read())?.next !== undefined) {
        // This takes no turn, because QEMU's monitor may wait for a write to the copy that has ended.
        await state.change((known) => settleNext(known, route.epoch, nextEpoch));
        await succeeds(targets.openRelay(signal));
      }
      const known = await state.read();
      if (known?.epoch === route.epoch && known.phase !== "copying") {
        await resume(route, known, signal);
        return 0;
      }
      // An earlier daemon was ending it.
      const isUnknown =
        known === undefined && (await jobs.listJobs(options)).some(({ id }) => id.endsWith(`-${route.epoch}`));
      if (isComplete || isUnknown) throw new BlixardError("HYPERVISOR_FAILED", "the copy cannot be continued");
      return catchUp(route, isRepair, signal);
    },
    async keep(signal) {
      const { feed } = requireCurrent();
      return limitWaits(feed, options, signal, async (either) => {
        for (;;) {
          either.throwIfAborted();
          await inTurn(() => jobs.checkJobs(options, disks().length)).catch((error: unknown) => {
            // The copy of a guest that has ended stays complete.
            if (!lifetime.aborted) throw error;
          });
          await pause(clock, KEEP_POLL_MS, either);
        }
      });
    },
    beginNext: (route, { isRepair = false }, signal) => fillNext(route, isRepair, signal),
    keepNext: (route, signal) => targets.whileFed(route, signal, () => new Promise<never>(() => {})),
    scrub: async ({ isUrgent }, signal) => targets.scrub(requireCurrent().route, isUrgent, signal),
    prepare: async () => void (await relay.open(lifetime)),
    async takeOver(epoch) {
      await state.write({ epoch, phase: "detached" });
      for (const disk of disks()) await (await jobs.readDisk(options, disk))[Symbol.asyncDispose]();
    },
    wasBegun: () => hasRelay(root),
    end,
    whileDetached,
    changeDisks: async (work) =>
      (await state.read()) === undefined ? work() : targets.withoutScrub(() => whileDetached(work)),
    requireComplete,
    onCleanExit: () => void (fingerprints = fingerprintsOf(files.directory, disks())),
    async atRest() {
      const known = await state.read();
      const isEqual = known?.phase === "complete" && known.start !== "other_disks";
      return isEqual && fingerprints !== undefined ? { epoch: known.epoch, fingerprints } : undefined;
    },
    beforeRunning: async () => ((await state.read())?.phase === "detached" ? inTurn(attach) : undefined),
  };
}

/** The guest's one relay, and the connection to it. */
function keepRelay(options: DiskMirrorOptions) {
  const { files, hypervisor, clock, lifetime } = options;
  const { root } = files.directory;
  const turns = createSlots(1);
  let link: RelayLink | undefined;
  lifetime.addEventListener("abort", () => link?.[Symbol.dispose](), { once: true });

  const readSettings = () => hypervisor && readRelaySettings(root, hypervisor);

  async function inspectSettings(): Promise<RelaySettings> {
    return { disks: (await inspectDisks(options)).map(({ name, sizeBytes }) => ({ name, sizeBytes })) };
  }

  function adopt<Link extends RelayLink | undefined>(next: Link): Link {
    link = next;
    if (lifetime.aborted) next?.[Symbol.dispose]();
    return next;
  }

  async function find(): Promise<RelayLink | undefined> {
    return link?.isOpen === true ? link : adopt(hypervisor && (await connectRelay(root, hypervisor, clock)));
  }

  async function start(): Promise<RelayLink> {
    if (hypervisor === undefined) throw new BlixardError("HYPERVISOR_FAILED", "the guest has ended");
    // QEMU is not asked after a relay has crashed, because its monitor may then wait for a write.
    const settings = readSettings() ?? (await inspectSettings());
    return adopt(await startRelay(files, hypervisor, settings, clock));
  }

  return {
    open: (signal: AbortSignal) =>
      turns.run(lifetime, async () => (signal.throwIfAborted(), (await find()) ?? start())),
    /** Call this while QEMU has no jobs. */
    async followDisks(): Promise<void> {
      const settings = await inspectSettings();
      await turns.run(lifetime, async () => ((await find()) ?? (await start())).configure(settings));
    },
    /** Replaces a relay that has crashed or hangs. @returns whether a relay now confirms all writes by itself */
    release: () =>
      turns.run(lifetime, async () => {
        const found = await find();
        if (found !== undefined && (await succeeds(found.release()))) return true;
        if (lifetime.aborted || readSettings() === undefined) return false;
        return succeeds(start().then((next) => next.release()));
      }),
    end: () =>
      turns.run(lifetime, async () => {
        link?.[Symbol.dispose]();
        link = undefined;
        await endRelay(root);
      }),
  };
}

/** Resolves when the other host has files of the right sizes, with all snapshots. */
async function prepareCopy(
  options: DiskMirrorOptions,
  route: CopyRoute,
  isRepair: boolean,
  signal: AbortSignal,
): Promise<CopySession> {
  const { files, clock, tasks } = options;
  const { session, copied } = await awaitCopy(route, { vmId: files.vmId, clock, tasks }, signal);
  try {
    const record = await readSnapshotRecord(files.directory);
    await sendSnapshots({ session, record, isRepair }, await inspectDisks(options), copied);
    return session;
  } catch (error) {
    session[Symbol.dispose]();
    throw error;
  }
}

async function inspectDisks({ execute, disks, files }: DiskMirrorOptions): Promise<readonly SourceDisk[]> {
  const nodes = await query(execute, "query-named-block-nodes", { flat: true });
  return disks().map((disk) => {
    const { "virtual-size": sizeBytes, snapshots = [] } =
      nodes.find((node) => node["node-name"] === disk.node)?.image ?? {};
    if (sizeBytes === undefined) throw new BlixardError("HYPERVISOR_FAILED", `the guest has no disk ${disk.name}`);
    return { name: disk.name, sizeBytes, tags: snapshots.map(({ name }) => name), send: senderOf(files, disk) };
  });
}

function hasEnded(): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", "the copy has ended");
}
