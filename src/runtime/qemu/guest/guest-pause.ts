/**
 * Halts the processors of a guest and lets them run again: when a user pauses it, while it is saved, and when one of its
 * disks fails.
 *
 * After a failed write of the host, QEMU halts the guest (`werror=stop`). It repeats the write when the guest resumes,
 * so nothing is lost. The guest resumes automatically when the disk works again, and is only reported as running if it
 * is not halted again.
 */
import { statfs } from "node:fs/promises";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { atMost, pause, succeeds } from "#base/waiting.ts";
import type { DiskFault, MachineEvent } from "../../runtime.ts";
import { findDiskFault, parseDiskFault } from "../disks/disk-fault.ts";
import type { GuestAgent } from "./guest-agent.ts";
import type { Execute, QmpEvent } from "../monitor/qmp-client.ts";

export interface GuestPause {
  /** Paused, or being saved. */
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
  whileFrozen(agent: Pick<GuestAgent, "freeze" | "thaw">, work: HaltedWork): Promise<void>;
  /** Halts the guest and does `work`. The guest stays halted, unless this fails. */
  halt(work: HaltedWork): Promise<void>;
  /** The same, but `work` itself halts the guest. The guest must run. */
  leave(work: HaltedWork): Promise<void>;
  /** Finds out why a guest is halted that an earlier daemon started. */
  restore(status: string | undefined): Promise<void>;
  close(): void;
}

export type HaltedWork = (execute: Execute) => Promise<void>;

export interface GuestPauseOptions {
  readonly clock: Clock;
  readonly execute: Execute;
  /** Names of the disks, in the order of the block nodes. */
  readonly disks: readonly string[];
  /** Whether the file system of the disks has enough free space for the guest to continue. */
  readonly hasRoom: () => Promise<boolean>;
  /** Called each time before the virtual CPUs run, except after `whileFrozen`. */
  readonly beforeRunning: () => Promise<void>;
  readonly hasEnded: () => boolean;
  readonly report: (event: MachineEvent & { readonly kind: "paused" | "resumed" }) => void;
  /** The guest runs again. Its clock stopped while it was halted. */
  readonly onRunning: () => void;
}

const RETRY_MS = { initial: 1_000, maximum: 30_000 } as const;
// QEMU repeats failed writes at once, so a persistent error shows within this time.
const PROOF_MS = 500;
// With less free space, the guest would soon be halted again.
const MINIMUM_ROOM_BYTES = 16 * 1024 * 1024;

export function createGuestPause(options: GuestPauseOptions): GuestPause {
  const { clock, execute, disks, hasEnded, report, onRunning } = options;
  let isPaused = false;
  /** Last fault that halted the guest since it was resumed. */
  let fault: DiskFault | undefined;
  /** Set while the guest waits for its disk. */
  let recovery: { readonly stop: AbortController; readonly ended: Promise<void> } | undefined;
  /** Set while the guest is saved. */
  let saving: Promise<void> | undefined;
  /** The next halt belongs to saving the guest, and is not a pause. */
  let expectsStop = false;

  function becomePaused(): void {
    isPaused = true;
    if (fault === undefined) return report({ kind: "paused", timeMs: clock.now() });
    report({ kind: "paused", timeMs: clock.now(), fault });
    const stop = new AbortController();
    recovery = { stop, ended: recover(fault, stop.signal) };
  }

  function becomeResumed(): void {
    isPaused = false;
    report({ kind: "resumed", timeMs: clock.now() });
    onRunning();
  }

  async function run(): Promise<void> {
    // The same fault may halt it again.
    fault = undefined;
    await options.beforeRunning();
    await execute("cont");
  }

  /** The guest could not be saved. Its disk may have become full meanwhile, and then halts it again. */
  async function runOn(): Promise<void> {
    expectsStop = false;
    if (hasEnded()) return;
    await run();
    onRunning();
  }

  /** Never rejects. Ends when the guest runs again, or when the signal is aborted. */
  async function recover(first: DiskFault, signal: AbortSignal): Promise<void> {
    let last = first;
    let delayMs: number = RETRY_MS.initial;
    while (await pause(clock, delayMs, signal)) {
      const mayGoOn = last.reason !== "disk_full" || (await options.hasRoom());
      if (signal.aborted || !mayGoOn) continue;
      const goesOn = await succeeds(run());
      if (!(await pause(clock, PROOF_MS, signal))) return;
      if (goesOn && fault === undefined) {
        recovery = undefined;
        return becomeResumed();
      }
      const next = fault ?? last;
      if (next.reason !== last.reason || next.disk !== last.disk) {
        report({ kind: "paused", timeMs: clock.now(), fault: next });
      }
      last = next;
      delayMs = Math.min(RETRY_MS.maximum, delayMs * 2);
    }
  }

  /** Waits for an attempt to resume the guest: otherwise, the guest could run after it was paused. */
  async function forgetFault(): Promise<void> {
    recovery?.stop.abort();
    await recovery?.ended;
    recovery = undefined;
    fault = undefined;
  }

  async function whileSaving(save: () => Promise<void>): Promise<void> {
    const done = Promise.withResolvers<void>();
    saving = done.promise;
    expectsStop = true;
    try {
      await save();
    } finally {
      saving = undefined;
      expectsStop = false;
      done.resolve();
    }
  }

  return {
    get isHalted() {
      return isPaused || saving !== undefined;
    },
    onEvent({ name, data }) {
      if (name === "BLOCK_IO_ERROR") fault = parseDiskFault(data, disks) ?? fault;
      else if (name === "STOP" && !isPaused && !expectsStop) becomePaused();
      else if (name === "RESUME" && isPaused && recovery === undefined) becomeResumed();
    },
    async pause() {
      await saving;
      const wasBlocked = recovery !== undefined;
      await forgetFault();
      await execute("stop");
      if (wasBlocked) report({ kind: "paused", timeMs: clock.now() });
    },
    async resume() {
      await saving;
      if (recovery !== undefined) return;
      // A guest that was sent to another host, but stays, is halted without being paused.
      const wasPaused = isPaused;
      await run();
      if (!wasPaused) onRunning();
    },
    async resumeAnyway(timeoutMs) {
      if (saving !== undefined) await atMost(clock, timeoutMs, saving);
      await forgetFault();
      if (isPaused) await run();
    },
    run,
    async whileFrozen(agent, work) {
      await whileSaving(async () => {
        await agent.freeze();
        try {
          await execute("stop");
          await work(execute);
        } finally {
          if (!hasEnded()) {
            // Its disk may have become full meanwhile.
            expectsStop = false;
            await execute("cont");
            await agent.thaw();
            onRunning();
          }
        }
      });
    },
    async halt(work) {
      await saving;
      const mayRun = !isPaused || recovery !== undefined;
      await forgetFault();
      await whileSaving(async () => {
        try {
          const { status } = (await execute("query-status")) as { readonly status?: string };
          // An earlier daemon crashed while it saved the guest. QEMU saves it again only after it has run.
          if (status === "postmigrate") await run();
          await execute("stop");
          await work(execute);
        } catch (error) {
          if (mayRun) await runOn();
          throw error;
        }
      });
    },
    async leave(work) {
      await saving;
      if (isPaused) throw new BlixardError("VM_STATE_CONFLICT", "the guest does not run");
      await whileSaving(async () => {
        try {
          await work(execute);
        } catch (error) {
          await runOn();
          throw error;
        }
      });
    },
    async restore(status) {
      if (status === "io-error") fault = findDiskFault(await execute("query-block"), disks);
      if (status !== "running" && !isPaused) becomePaused();
    },
    close: () => void forgetFault(),
  };
}

/** @param dir folder on the file system of the disks */
export async function hasRoom(dir: string, bytes = MINIMUM_ROOM_BYTES): Promise<boolean> {
  // If the free space is unknown, only the next write can show it.
  const found = await statfs(dir).catch(() => undefined);
  return found === undefined || found.bavail * found.bsize >= bytes;
}
