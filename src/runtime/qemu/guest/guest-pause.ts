/**
 * Halts the processors of a guest and lets them run again: when a user pauses it, while it is saved, and when one of its
 * disks fails. `pause-state.ts` decides what that means.
 *
 * After a failed write or flush of the host, QEMU halts the guest. It repeats the request when the guest resumes,
 * so nothing is lost. The guest resumes automatically when the disk works again, and is only reported as running if it
 * is not halted again. A guest that received the error instead would mount its file systems read-only.
 *
 * A guest does get the error of a failed read, because a bad sector never heals, and the guest may not need it. The guest
 * is then halted here for a few seconds. That reports the fault, and lets a copy take over before the error spreads.
 *
 * A guest that KVM cannot continue has crashed. A guest that suspends itself is woken, because its VM should run.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, backoffMs, pause, succeeds } from "#base/waiting.ts";
import type { DiskFault, MachineEvent } from "../../runtime.ts";
import { findDiskFault, parseDiskFault } from "#disks/qemu/disk-fault.ts";
import type { Execute, QmpEvent } from "../monitor/qmp-client.ts";
import { type GuestActivity, readActivity } from "../monitor/run-state.ts";
import { notPaused, type PauseEffect, type PauseEvent, stepPause } from "./pause-state.ts";
import { query } from "../monitor/qmp-query.ts";

export interface GuestPause {
  /** The guest is paused, or is being saved. */
  readonly isHalted: boolean;
  onEvent(event: QmpEvent): void;
  pause(): Promise<void>;
  /** Has no effect on a guest that waits for its disk. */
  resume(): Promise<void>;
  /** Resumes the guest even if its disk does not work, so that it can shut down. */
  resumeAnyway(timeoutMs: number): Promise<void>;
  /** Starts the virtual CPUs. */
  run(): Promise<void>;
  /** Does `work` while the guest is halted and its programs are frozen. The guest must not be halted yet. */
  whileFrozen(agent: { freeze(): Promise<void>; thaw(): Promise<void> }, work: HaltedWork): Promise<void>;
  /** Does a short `work` while the guest is halted. It continues afterwards, unless it was paused, suspended or sent. */
  whileHalted(work: () => Promise<void>): Promise<void>;
  /** Halts the guest and does `work`. The guest stays halted, unless this fails. */
  halt(work: HaltedWork): Promise<void>;
  /** Works like `halt`, but `work` itself halts the guest. The guest must run. */
  leave(work: HaltedWork): Promise<void>;
  /** Finds out why a guest is halted that an earlier daemon started. */
  adopt(activity: GuestActivity): Promise<void>;
  close(): void;
}

export type HaltedWork = (execute: Execute) => Promise<void>;

export interface GuestPauseOptions {
  readonly vmId: string;
  readonly tasks: Tasks;
  readonly clock: Clock;
  readonly execute: Execute;
  /** Names of the disks, in the order of the block nodes. */
  readonly disks: readonly string[];
  /** Returns whether the file system of the disks has enough free space for the guest to continue. */
  readonly hasRoom: () => Promise<boolean>;
  /** Called each time before the virtual CPUs run, except after `whileFrozen`. */
  readonly beforeRunning: () => Promise<void>;
  readonly hasEnded: () => boolean;
  readonly report: (event: MachineEvent & { readonly kind: "paused" | "resumed" }) => void;
  /** The guest runs again. Its clock stopped while it was halted. */
  readonly onRunning: () => void;
  /** The guest is halted, and can never run again. */
  readonly onBroken: () => void;
}

interface SavingHalts extends Pick<GuestPause, "whileFrozen" | "whileHalted" | "halt" | "leave"> {
  /** While the guest is being saved or paused, this returns a promise for the end of that. */
  saving(): Promise<void> | undefined;
  /** Does `work` while nothing else halts the guest. */
  inTurn(work: () => Promise<void>): Promise<void>;
}

type PauseDriver = ReturnType<typeof createPauseDriver>;

const RETRY = { initialMs: 1_000, maximumMs: 30_000 };
// QEMU repeats failed writes at once, so a persistent error shows within this time.
const PROOF_MS = 500;
/** A guest that no copy takes over may read its bad sector again and again, and must still serve. */
const AFTER_FAILED_READ = { haltMs: 3_000, intervalMs: 10 * 60_000 };

export function createGuestPause(options: GuestPauseOptions): GuestPause {
  const { vmId, tasks, clock, execute, onRunning } = options;
  const task = { name: "hypervisor", vmId } as const;
  const driver = createPauseDriver(options);
  const { state, dispatch, run, cancelRetries } = driver;
  const { saving, inTurn, ...halts } = createSavingHalts(options, driver);

  /** The next halt was requested here. */
  let isPausing = false;
  /** QEMU resumes a guest by itself when a migration fails. Its last event can be newer than its answer to a query. */
  let hasResumed = false;
  let nextReadHaltAtMs = -Infinity;

  function onReadFailed(fault: DiskFault): void {
    if (clock.monotonicMs() < nextReadHaltAtMs || state().phase.kind !== "running" || saving() !== undefined) return;
    nextReadHaltAtMs = clock.monotonicMs() + AFTER_FAILED_READ.intervalMs;
    if (state().fault === undefined) dispatch({ kind: "disk_failed", fault });
    tasks.run(task, () => inTurn(async () => void (await succeeds(execute("stop")))));
  }

  /** The event does not say why the guest was halted, so QEMU is asked. A halt without a known cause waits for that. */
  async function onHalted(): Promise<void> {
    const isExplained = isPausing || state().expectsHalt || state().fault !== undefined;
    if (isExplained) dispatch({ kind: "halted" });
    const activity = await readActivity(execute).catch(() => "halted" as const);
    if (activity === "broken") options.onBroken();
    else if (!isExplained && activity !== "running" && !hasResumed) dispatch({ kind: "halted" });
  }

  return {
    ...halts,
    get isHalted() {
      return state().phase.kind !== "running" || saving() !== undefined;
    },
    onEvent({ name, data }) {
      if (name === "BLOCK_IO_ERROR") {
        const fault = parseDiskFault(data, options.disks);
        if (data["action"] === "stop") dispatch({ kind: "disk_failed", fault });
        else onReadFailed(fault);
      }
      if (name === "STOP" || name === "RESUME") hasResumed = name === "RESUME";
      if (name === "STOP") tasks.run(task, onHalted);
      if (name === "SUSPEND") tasks.run(task, () => execute("system_wakeup"));
      if (name === "RESUME") dispatch({ kind: "continued" });
    },
    // A halt that began meanwhile would take this one for its own, and let the guest run afterwards.
    pause: () =>
      inTurn(async () => {
        const wasBlocked = state().phase.kind === "blocked";
        await cancelRetries();
        isPausing = true;
        await execute("stop").finally(() => (isPausing = false));
        if (wasBlocked) options.report({ kind: "paused", timeMs: clock.now() });
      }),
    async resume() {
      await saving();
      const { kind } = state().phase;
      if (kind === "blocked") return;
      await run();
      // A guest that was sent to another host, but stays, is halted without being paused.
      if (kind === "running") onRunning();
    },
    async resumeAnyway(timeoutMs) {
      const saved = saving();
      if (saved !== undefined) await atMost(clock, timeoutMs, saved);
      await cancelRetries();
      if (state().phase.kind === "paused") await run();
    },
    run,
    async adopt(activity) {
      if (activity === "broken") return options.onBroken();
      if (activity === "asleep") return void (await execute("system_wakeup"));
      if (activity === "waiting_for_disk") {
        dispatch({ kind: "disk_failed", fault: findDiskFault(await query(execute, "query-block"), options.disks) });
      }
      if (activity !== "running" && !hasResumed) dispatch({ kind: "halted" });
    },
    close: driver.close,
  };
}

/** Halts the guest while it is saved. Users do not see these halts as pauses. */
function createSavingHalts({ execute, hasEnded, onRunning }: GuestPauseOptions, driver: PauseDriver): SavingHalts {
  const { state, dispatch, run, cancelRetries } = driver;
  /** Set while the guest is being saved or paused. */
  let saving: Promise<void> | undefined;

  async function inTurn(work: () => Promise<void>): Promise<void> {
    // Another caller may have waited, too.
    for (let current = saving; current !== undefined; current = saving) await current;
    const done = Promise.withResolvers<void>();
    saving = done.promise;
    try {
      await work();
    } finally {
      saving = undefined;
      done.resolve();
    }
  }

  /** @param runsOnFailure the guest continues if it cannot be saved */
  function whileSaving(save: () => Promise<void>, runsOnFailure: boolean): Promise<void> {
    return inTurn(async () => {
      dispatch({ kind: "saving", expectsHalt: true });
      try {
        await save();
      } catch (error) {
        if (runsOnFailure) await runOn(run);
        throw error;
      } finally {
        dispatch({ kind: "saving", expectsHalt: false });
      }
    });
  }

  /** The guest's disk may have become full while it was saved, and then halts it again. */
  async function runOn(start: () => Promise<void>): Promise<void> {
    dispatch({ kind: "saving", expectsHalt: false });
    if (hasEnded()) return;
    await start();
    onRunning();
  }

  return {
    saving: () => saving,
    inTurn,
    whileFrozen: (agent, work) =>
      whileSaving(async () => {
        await agent.freeze();
        try {
          await execute("stop");
          await work(execute);
        } finally {
          await runOn(() => execute("cont").then(() => agent.thaw()));
        }
      }, false),
    async whileHalted(work) {
      await whileSaving(async () => {
        const wasBlocked = state().phase.kind === "blocked";
        await cancelRetries();
        await succeeds(driver.starting());
        if (state().phase.kind === "paused" && !wasBlocked) return work();
        // Its saved memory matches its disks only until it runs again.
        if ((await readActivity(execute).catch(() => undefined)) === "sent") return work();
        try {
          await execute("stop");
          await work();
        } finally {
          // It is reported as paused then, so the node tries again.
          if (!(await succeeds(runOn(run)))) dispatch({ kind: "halted" });
        }
      }, false);
    },
    async halt(work) {
      await saving;
      const mayRun = state().phase.kind !== "paused";
      await cancelRetries();
      await whileSaving(async () => {
        // An earlier daemon crashed while it saved the guest.
        if ((await readActivity(execute)) === "sent") await run();
        await execute("stop");
        await work(execute);
      }, mayRun);
    },
    async leave(work) {
      await saving;
      if (state().phase.kind !== "running") throw new BlixardError("VM_STATE_CONFLICT", "the guest does not run");
      await whileSaving(() => work(execute), true);
    },
  };
}

/** Holds the state of `pause-state.ts`, and performs its effects. */
function createPauseDriver(options: GuestPauseOptions) {
  const { vmId, tasks, clock, execute, report, onRunning } = options;
  const task = { name: "hypervisor", vmId } as const;
  let state = notPaused;
  /** The last attempts to resume a blocked guest. */
  let retries: { readonly stop: AbortController; readonly ended: Promise<void> } | undefined;
  /** The last attempt to run the guest. */
  let starting: Promise<unknown> = Promise.resolve();

  /** The only function that changes the state. */
  function dispatch(event: PauseEvent): void {
    const next = stepPause(state, event);
    state = next.state;
    for (const effect of next.effects ?? []) perform(effect);
  }

  function perform({ kind, ...details }: PauseEffect): void {
    switch (kind) {
      case "report_paused":
        return report({ kind: "paused", timeMs: clock.now(), ...details });
      case "report_resumed":
        report({ kind: "resumed", timeMs: clock.now() });
        return onRunning();
      case "start_retries": {
        const stop = new AbortController();
        retries = { stop, ended: tasks.run(task, () => retry(stop.signal)).ended };
      }
    }
  }

  async function run(): Promise<void> {
    dispatch({ kind: "continuing" });
    starting = options.beforeRunning().then(() => execute("cont"));
    await starting;
  }

  /** Ends when the guest runs again, or when the signal is aborted. */
  async function retry(signal: AbortSignal): Promise<void> {
    for (let failures = 0; state.phase.kind === "blocked";) {
      const { reason, isRead = false } = state.phase.fault;
      const isFull = reason === "disk_full";
      if (!(await pause(clock, isRead ? AFTER_FAILED_READ.haltMs : backoffMs(failures, RETRY), signal))) return;
      if ((isFull && !(await options.hasRoom())) || signal.aborted) continue;
      const isAccepted = await succeeds(run());
      if (!(await pause(clock, PROOF_MS, signal))) return;
      dispatch({ kind: "retried", isAccepted });
      failures++;
    }
  }

  /** Waits for an attempt to resume the guest: otherwise, the guest could run after it was paused. */
  async function cancelRetries(): Promise<void> {
    retries?.stop.abort();
    await retries?.ended;
    dispatch({ kind: "retries_cancelled" });
  }

  const close = (): void => retries?.stop.abort();
  return { state: () => state, starting: () => starting, dispatch, run, cancelRetries, close };
}
