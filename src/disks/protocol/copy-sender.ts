/**
 * Keeps a copy of a guest's disks on another host (`copy-receiver.ts` is the other half).
 *
 *   begin ─► the copy gets the snapshots ─► the guest's writes go to both hosts ─► the copy gets what else differs
 *         ─► complete ─► end: the guest writes here alone
 *
 * A next copy is filled in the same way beside a complete one, through the same jobs, and then takes its place.
 *
 * The jobs and the relay outlive this daemon, so the guest's writes do not wait for it. Once the copy is complete, the
 * guest never runs without the jobs until `end`, whatever crashes (`sender-state.ts`). A guest that ends cleanly or is
 * suspended has finished every write on both hosts, so the next one continues the copy.
 *
 * A copy ends in order, not by force. Ending it by force risks a crash of QEMU, so nodes give QEMU time to finish its
 * work. The relay confirms the last writes by itself, and QEMU finishes them before its job ends. A relay that has
 * crashed or hangs is replaced for this. QEMU can then halt the guest for up to 16 s, which is its longest pause
 * between two attempts to connect. Force remains for a host on which no relay can start.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, NOT_NEEDED, pause, succeeds } from "#base/waiting.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { AwaitStore, CopyStart, MachineDiskCopy, MachineEvent } from "#runtime/runtime.ts";
import type { Divergence, SenderPorts, SenderState } from "../ports.ts";
import { MAXIMUM_STALL_MS } from "../rules/copy-drive.ts";
import { COPY_LEASE_MS } from "../rules/copy-lease.ts";
import { awaitCopy } from "./await-copy.ts";
import { sendRecord, sendSnapshots } from "./catch-up.ts";
import { awaitJobs, checkJobs } from "./check-jobs.ts";
import { createComparisons } from "./comparisons.ts";
import { type CopySession, openCopySession } from "./copy-session.ts";
import type { RunningCopy } from "./copy-snapshots.ts";
import { createGuestRelay, type GuestRelay } from "./guest-relay.ts";
import { awaitConnections, awaitReturn, limitNextWaits, limitWaits, type NextWork } from "./limit-waits.ts";
import { hasEveryWrite, isFilled, openSenderState, readCopyAtRest, recordRest, settleNext } from "./sender-state.ts";
import { type RelayWatch, watchRelay } from "./watch-relay.ts";
import { type ChangeRecorder, createChangeRecorder } from "./change-record.ts";
import { createLogRenewal, type LogRenewal } from "./renew-log.ts";

export interface CopySender extends MachineDiskCopy, RunningCopy {
  /** Does `work`, which adds, grows or removes a disk. With a copy, which must be complete, the guest is halted meanwhile. */
  changeDisks(work: () => Promise<void>): Promise<void>;
  /** Call this each time before the guest runs. */
  beforeRunning(): Promise<void>;
  /** Call this at once when the guest has ended by itself or was suspended, with all writes finished. */
  onAtRest(): void;
  /** @throws BlixardError HYPERVISOR_FAILED unless the copy has had every write until now */
  requireComplete(): Promise<void>;
  /** Does `work`, which saves the guest or sends it away. A crash meanwhile leads to a full comparison. */
  readonly withoutLog: LogRenewal["without"];
}

export interface CopySenderOptions {
  readonly ports: SenderPorts;
  readonly vmId: string;
  readonly instanceId: string;
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
  /** A guest is also frozen while only the host of its next copy is silent. */
  readonly isFrozen: () => boolean;
  /** Does `work` while the guest is halted. */
  readonly whileHalted: (work: () => Promise<void>) => Promise<void>;
  /** Does `work`, which needs the disks without other filters. */
  readonly exclusively: <T>(work: () => Promise<T>) => Promise<T>;
  readonly report: (event: MachineEvent & { readonly kind: "copy_waited" }) => void;
}

const POLL_MS = 200;
const KEEP_POLL_MS = 1_000;

export function createCopySender(options: CopySenderOptions): CopySender {
  const { ports, instanceId, clock, lifetime } = options;
  const { jobs, files } = ports;
  const state = openSenderState(files, instanceId);
  const relay = createGuestRelay(ports, state, lifetime);
  const comparisons = createComparisons({ jobs, relay, clock, lifetime });
  const changes = createChangeRecorder(ports, relay, instanceId);
  const log = createLogRenewal({ ...options, relay, state });
  /** Changes of the jobs, and checks of them. */
  const turns = createSlots(1);
  const inTurn = <T>(work: () => Promise<T>): Promise<T> => turns.run(lifetime, work);
  let current: { readonly route: CopyRoute; readonly watch: RelayWatch; readonly over: AbortController } | undefined;

  function watchUntil(route: CopyRoute, over: AbortSignal): RelayWatch {
    return watchRelay({ ...options, route, relay }, AbortSignal.any([over, lifetime]));
  }

  function startWatch(route: CopyRoute): RelayWatch {
    current?.over.abort(NOT_NEEDED);
    const over = new AbortController();
    current = { route, over, watch: watchUntil(route, over.signal) };
    return current.watch;
  }

  function watchNext<T>(route: CopyRoute, signal: AbortSignal, work: NextWork<T>): Promise<T> {
    return limitNextWaits((over) => watchUntil(route, over), clock, signal, work);
  }

  function requireCurrent(): NonNullable<typeof current> {
    if (current === undefined) throw hasEnded();
    return current;
  }

  async function catchUp(
    route: CopyRoute,
    { isRepair = false, earlierEpoch }: CopyStart,
    signal: AbortSignal,
  ): Promise<number> {
    const { epoch } = route;
    await end();
    const prepared = await prepareCopy(options, route, isRepair, signal);
    using session = prepared.session;
    const recorded = isRepair ? undefined : await changes.join(earlierEpoch, prepared.continued);
    await inTurn(async () => (signal.throwIfAborted(), state.write({ epoch, phase: "copying" })));
    const watch = startWatch(route);
    await awaitConnections(watch, options, signal);
    await limitWaits(watch, options, signal, async (either) => {
      const startJobs = (): Promise<void> =>
        inTurn(async () => (either.throwIfAborted(), options.exclusively(() => jobs.start(epoch))));
      await comparisons.fillCopy({ route, session, recorded }, startJobs, either);
      while (!(await checkJobs(jobs))) await clock.delay(POLL_MS, either);
      await inTurn(async () => {
        either.throwIfAborted();
        await changes.forget();
        await state.write({ epoch, phase: "complete" });
      });
      await succeeds(log.renewIfDue());
    });
    return session.transferredBytes;
  }

  async function fillNext(route: CopyRoute, isRepair: boolean, signal: AbortSignal): Promise<number> {
    const { epoch } = route;
    const { next } = (await state.read()) ?? {};
    if (next?.epoch === epoch && next.isComplete) return 0;
    using session = (await prepareCopy(options, route, isRepair, signal)).session;
    await watchNext(route, signal, async (either, watch) => {
      const note = (isComplete: boolean): Promise<void> =>
        state.change(() => (either.throwIfAborted(), { next: { epoch, isComplete } }));
      await awaitConnections(watch, options, either);
      await comparisons.fillCopy(
        { route, session },
        () => note(false).then(() => relay.openWithCopies(either)),
        either,
      );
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
    await jobs.end();
    await relay.followDisks();
    current?.watch.hurry();
    if (known.start !== undefined) await jobs.activateDisks();
    await jobs.start(known.epoch);
    await awaitJobs(jobs, clock);
    await state.change(() => ({ phase: "complete" }));
  }

  async function resume(route: CopyRoute, { start }: SenderState, signal: AbortSignal): Promise<void> {
    if (start === "other_disks")
      throw new BlixardError("VM_STATE_CONFLICT", "the disks changed before the guest started");
    await inTurn(attach);
    if (start === undefined) return awaitReturn(startWatch(route), options, signal);
    // After a restore of a snapshot that failed here, the other host would still do it before a start from the copy.
    using session = openCopySession(route, clock, signal);
    // The guest's writes wait meanwhile, and the other host or its drive may have failed while the guest was stopped.
    await sendRecord(session, await files.readSnapshotRecord(), MAXIMUM_STALL_MS);
    await awaitConnections(startWatch(route), options, signal);
    await inTurn(async () => {
      signal.throwIfAborted();
      await state.write({ epoch: route.epoch, phase: "complete" });
      await succeeds(changes.forget());
    });
  }

  async function requireComplete(): Promise<void> {
    if (!hasEveryWrite(await state.read())) throw hasEnded();
    await checkJobs(jobs);
  }

  async function whileDetached(work: () => Promise<void>): Promise<void> {
    const detached = async (): Promise<void> => {
      // Otherwise, new jobs would hide that writes have been left out.
      await requireComplete();
      await state.change(() => ({ phase: "detached" }));
      try {
        await jobs.end();
        await work();
      } finally {
        await attach();
      }
    };
    await options.exclusively(() => options.whileHalted(() => log.without(() => inTurn(detached))));
  }

  async function end(): Promise<void> {
    current?.over.abort(NOT_NEEDED);
    current = undefined;
    const known = await state.read();
    await state.write(undefined);
    // Until then, the hypervisor's monitor may wait for a write.
    await relay.release();
    await inTurn(async () => {
      await state.write(undefined);
      await endJobsAndRelay(options, { relay, changes, log }, hasEveryWrite(known) ? known.epoch : undefined);
    });
  }

  return {
    async begin(route, start, signal) {
      const { isComplete = false, nextEpoch } = start;
      if ((await state.read())?.next !== undefined) {
        // This takes no turn, because the hypervisor's monitor may wait for a write to the copy that has ended.
        await state.change((known) => settleNext(known, route.epoch, nextEpoch));
        await succeeds(relay.openWithCopies(signal));
      }
      const known = await state.read();
      if (known !== undefined && isFilled(known, route.epoch)) {
        await resume(route, known, signal);
        return 0;
      }
      // An earlier daemon was ending it.
      const isUnknown = known === undefined && (await jobs.list()).some(({ epoch }) => epoch === route.epoch);
      if (isComplete || isUnknown) throw new BlixardError("HYPERVISOR_FAILED", "the copy cannot be continued");
      return catchUp(route, start, signal);
    },
    keep: async (signal, awaitStore) =>
      keepCopy(options, { watch: requireCurrent().watch, awaitStore, log }, signal, () =>
        inTurn(() => checkJobs(jobs)),
      ),
    isFilled: async (epoch) => isFilled(await state.read(), epoch),
    beginNext: (route, { isRepair = false }, signal) => fillNext(route, isRepair, signal),
    keepNext: (route, signal) => watchNext(route, signal, () => new Promise<never>(() => {})),
    scrub: async ({ isUrgent }, signal) => comparisons.scrub(requireCurrent().route, isUrgent, signal),
    prepare: async () => void (await relay.open(lifetime)),
    takeOver: (epoch) => state.write({ epoch, phase: "detached" }).then(() => jobs.activateDisks()),
    wasBegun: () => ports.relay.wasStarted(),
    end: () =>
      end().catch((error: unknown) => {
        // A hypervisor that is gone does not answer, which is no fault of it.
        lifetime.throwIfAborted();
        throw error;
      }),
    whileDetached,
    changeDisks: async (work) =>
      (await state.read()) === undefined ? work() : comparisons.withoutScrub(() => whileDetached(work)),
    requireComplete,
    withoutLog: (work) => log.without(work),
    onAtRest: () => recordRest(files, instanceId, jobs.diskNames()),
    atRest: async () => ((await state.read()) === undefined ? undefined : readCopyAtRest(files)),
    async beforeRunning() {
      // A power cut can keep a write, and lose the change of the fingerprint that it has caused.
      await files.removeRest();
      await changes.inherit();
      if ((await state.read())?.phase === "detached") await inTurn(attach);
    },
  };
}

/** Ends only with a failure or the signal. */
function keepCopy(
  { clock, lifetime, isFrozen }: CopySenderOptions,
  {
    watch,
    awaitStore,
    log,
  }: { readonly watch: RelayWatch; readonly log: LogRenewal; readonly awaitStore: AwaitStore | undefined },
  signal: AbortSignal,
  check: () => Promise<unknown>,
): Promise<never> {
  return limitWaits(watch, { clock, awaitStore }, signal, async (either) => {
    await using renewals = log.repeat(either);
    renewals.start();
    for (;;) {
      either.throwIfAborted();
      await check().catch((error: unknown) => {
        // The copy of a guest that has ended stays complete. The hypervisor of a frozen guest does not answer.
        if (!lifetime.aborted && !isFrozen() && watch.silentMs < COPY_LEASE_MS) throw error;
      });
      await pause(clock, KEEP_POLL_MS, either);
    }
  });
}

/** @param completeEpoch names the copy if it has had every write until now */
async function endJobsAndRelay(
  { ports, clock, lifetime }: CopySenderOptions,
  { relay, changes, log }: { readonly relay: GuestRelay; readonly changes: ChangeRecorder; readonly log: LogRenewal },
  completeEpoch: number | undefined,
): Promise<void> {
  const isReleased = await relay.release();
  // A daemon that stops leaves the jobs to the next one.
  lifetime.throwIfAborted();
  async function endJobs(): Promise<void> {
    // Without a relay, only the end of the jobs frees the writes for which the log's end waits.
    if (!isReleased) await ports.jobs.end({ force: true });
    await log.close();
    const isRecorded = completeEpoch !== undefined && isReleased && (await succeeds(changes.begin()));
    if (isReleased) await ports.jobs.end();
    if (isRecorded) await succeeds(changes.finish(completeEpoch));
  }
  const ending = endJobs();
  // The relay may crash while the hypervisor waits for the last writes.
  while ((await atMost(clock, POLL_MS, succeeds(ending))) === undefined) await relay.release();
  await ending;
  await succeeds(ports.jobs.endReads());
  await relay.end();
}

/** Resolves when the other host has files of the right sizes, with all snapshots. */
async function prepareCopy(
  options: CopySenderOptions,
  route: CopyRoute,
  isRepair: boolean,
  signal: AbortSignal,
): Promise<{ readonly session: CopySession; readonly continued: Divergence | undefined }> {
  const { files, jobs } = options.ports;
  const { session, copied, continued } = await awaitCopy(route, options, signal);
  try {
    const record = await files.readSnapshotRecord();
    await sendSnapshots({ session, record, isRepair }, await jobs.inspectDisks(), copied);
    return { session, continued };
  } catch (error) {
    session[Symbol.dispose]();
    throw error;
  }
}

function hasEnded(): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", "the copy has ended");
}
