/** A liveness check ends a guest that hangs, so that the restart policy can start it again. Pure. */
import { invalid } from "../names.ts";
import { LOST_VALUE } from "../secret/lost-settings.ts";
import { MAIN_PROGRAM } from "../program-names.ts";
import { type ProgramControl, stoppedProgramsOf } from "../program-restart.ts";

/**
 * - `starting`: the check has not passed yet, and the program still has time to start.
 * - `failing`: the guest is ended if this goes on.
 * - `excused`: it fails, but the host is to blame.
 * - `waiting`: it has failed for too long, but the VM's group holds its restart back.
 * - `hung`: the node ends the guest now.
 */
export const livenessStates = ["starting", "passing", "failing", "excused", "waiting", "hung"] as const;

export interface VmLiveness {
  readonly state: (typeof livenessStates)[number];
  /** Says how the check fails, and why the guest is not ended. It never quotes the guest, because viewers read it. */
  readonly message: string;
  /** The check of this guest has passed at least once. */
  readonly hasPassed: boolean;
  /** When the check last began to pass, or to fail by the guest's own fault. The store may learn that much later. */
  readonly changeTimeMs?: number | undefined;
}

/** These are fields of a VM. */
export interface LivenessSettings {
  readonly livePort: number;
  readonly livePath: string;
  readonly liveCommand: string;
  readonly liveTimeoutMs: number;
  readonly guestAgent: boolean | undefined;
}

/** A lost command would fail, and end a guest that cannot start again. */
export function hasLivenessCheck({ livePort, liveCommand }: LivenessSettings): boolean {
  return livePort !== 0 || (liveCommand !== "" && liveCommand !== LOST_VALUE);
}

/** The check is that of the main program, which a user may have stopped. */
export function isWatchedForLiveness(vm: {
  readonly spec: LivenessSettings;
  readonly programControl?: ProgramControl | undefined;
}): boolean {
  return hasLivenessCheck(vm.spec) && !stoppedProgramsOf(vm).includes(MAIN_PROGRAM);
}

export function liveTimeoutOf({ liveTimeoutMs }: Pick<LivenessSettings, "liveTimeoutMs">): number {
  return liveTimeoutMs || 30_000;
}

export function probeIntervalOf(settings: LivenessSettings): number {
  return Math.min(5000, liveTimeoutOf(settings) / 6);
}

/** Says whether the check fails by the guest's own fault. */
export function failsLiveness({ liveness }: { readonly liveness?: VmLiveness | undefined }): boolean {
  return liveness?.state === "failing" || liveness?.state === "waiting" || liveness?.state === "hung";
}

/** Gives the result of a probe the time of the last change. */
export function withChangeTime(before: VmLiveness | undefined, next: VmLiveness, nowMs: number): VmLiveness {
  const letsServe = (liveness: VmLiveness): boolean => liveness.state !== "starting" && !failsLiveness({ liveness });
  const isSame = before !== undefined && letsServe(before) === letsServe(next);
  return { ...next, changeTimeMs: (isSame ? before.changeTimeMs : undefined) ?? nowMs };
}

export function livenessWarningOf(liveness: VmLiveness | undefined): string | undefined {
  if (liveness === undefined || liveness.state === "starting" || liveness.state === "passing") return undefined;
  return `its liveness check fails: ${liveness.message}`;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function checkLivenessSettings(settings: LivenessSettings, field: string): void {
  const { livePort, livePath, liveCommand, liveTimeoutMs, guestAgent } = settings;
  if (livePath !== "" && livePort === 0) {
    throw invalid(`${field}.livePath`, "the liveness check has a path, but no port", "Add `--live-port PORT`.");
  }
  if (livePort !== 0 && liveCommand !== "") {
    throw invalid(`${field}.liveCommand`, "the liveness check has both a port and a command", "Leave out one of them.");
  }
  if (liveTimeoutMs !== 0 && livePort === 0 && liveCommand === "") {
    const hint = "Add `--live-port PORT` or `--live-command COMMAND`.";
    throw invalid(`${field}.liveTimeout`, "the VM has no liveness check", hint);
  }
  if (guestAgent === false && hasLivenessCheck(settings)) {
    throw invalid(`${field}.guestAgent`, "a liveness check needs Blixard's guest agent", "Leave out `guestAgent`.");
  }
}
