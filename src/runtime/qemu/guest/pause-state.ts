/**
 * Models whether a guest is paused, and how events change that. Pure. `guest-pause.ts` has the effects.
 *
 *   running ──halted──► paused ──continued──► running
 *   running ──halted after a disk fault──► blocked ──a retry succeeds──► running
 *                                             └──retries cancelled──► paused
 */
import type { DiskFault } from "../../runtime.ts";

export interface PauseState {
  /** The phase that was last reported. */
  readonly phase:
    | { readonly kind: "running" | "paused" }
    /** The guest waits for its disk, and is retried. */
    | { readonly kind: "blocked"; readonly fault: DiskFault };
  /** Last fault since the guest was told to run. */
  readonly fault: DiskFault | undefined;
  /** The next halt belongs to saving the guest, and is not a pause. */
  readonly expectsHalt: boolean;
}

export type PauseEvent =
  | { readonly kind: "disk_failed"; readonly fault: DiskFault }
  /** QEMU has halted the virtual CPUs, or runs them again. */
  | { readonly kind: "halted" | "continued" }
  /** The guest is about to be told to run. */
  | { readonly kind: "continuing" }
  /** A blocked guest was told to run, and had time to repeat its write. `isAccepted`: QEMU did not refuse. */
  | { readonly kind: "retried"; readonly isAccepted: boolean }
  | { readonly kind: "retries_cancelled" }
  | { readonly kind: "saving"; readonly expectsHalt: boolean };

export type PauseEffect =
  | { readonly kind: "report_paused"; readonly fault?: DiskFault }
  | { readonly kind: "report_resumed" }
  | { readonly kind: "start_retries" };

export interface PauseStep {
  readonly state: PauseState;
  readonly effects?: readonly PauseEffect[];
}

export const notPaused: PauseState = { phase: { kind: "running" }, fault: undefined, expectsHalt: false };

export function stepPause(state: PauseState, event: PauseEvent): PauseStep {
  const { phase, fault } = state;
  switch (event.kind) {
    case "disk_failed":
      return { state: { ...state, fault: event.fault } };
    case "halted":
      if (phase.kind !== "running" || state.expectsHalt) return { state };
      if (fault === undefined) return enter(state, { kind: "paused" }, { kind: "report_paused" });
      return enter(state, { kind: "blocked", fault }, { kind: "report_paused", fault }, { kind: "start_retries" });
    case "continued":
      // A blocked guest counts as running only if it is not halted again.
      return phase.kind === "paused" ? enter(state, { kind: "running" }, { kind: "report_resumed" }) : { state };
    case "continuing":
      return { state: { ...state, fault: undefined } };
    case "retried":
      if (phase.kind !== "blocked") return { state };
      if (fault === undefined) {
        return event.isAccepted ? enter(state, { kind: "running" }, { kind: "report_resumed" }) : { state };
      }
      if (isSameFault(fault, phase.fault)) return { state };
      return enter(state, { kind: "blocked", fault }, { kind: "report_paused", fault });
    case "retries_cancelled":
      return enter({ ...state, fault: undefined }, phase.kind === "blocked" ? { kind: "paused" } : phase);
    case "saving":
      return { state: { ...state, expectsHalt: event.expectsHalt } };
  }
}

function isSameFault(left: DiskFault, right: DiskFault): boolean {
  return left.reason === right.reason && left.disk === right.disk && left.isRead === right.isRead;
}

function enter(state: PauseState, phase: PauseState["phase"], ...effects: readonly PauseEffect[]): PauseStep {
  return { state: { ...state, phase }, effects };
}
