/**
 * Decides what happens after the end of a guest that should run: a restart after an increasing delay, or none. Pure:
 * the caller provides history and clock.
 */
import { type VmExit, exitMeanings, isCleanExit, isPlannedExit } from "./vm-exit.ts";
import type { RestartPolicy } from "./vm.ts";

export interface RestartHistory {
  /** Number of previous consecutive exits without a healthy period between them. */
  readonly consecutiveEnds: number;
  /** The guest had been ready for this long, in monotonic time. Undefined: it was never ready. */
  readonly readyForMs: number | undefined;
}

export interface RestartLimits {
  readonly initialDelayMs: number;
  readonly maximumDelayMs: number;
  /** A guest that was ready for this long counts as healthy, so its next exit is the first of a new series. */
  readonly healthyAfterMs: number;
  /** A clean exit after this time of readiness is routine. */
  readonly fairRunMs: number;
  /** Maximum number of consecutive reboots. The next one counts as a failure. */
  readonly maximumReboots: number;
}

export const defaultRestartLimits: RestartLimits = {
  initialDelayMs: 1000,
  maximumDelayMs: 300_000,
  healthyAfterMs: 60_000,
  fairRunMs: 10_000,
  maximumReboots: 4,
};

export type RestartPlan =
  | {
      readonly kind: "restart";
      readonly delayMs: number;
      readonly consecutiveEnds: number;
      readonly reason: string;
    }
  /** It ended as intended, and stays stopped until someone starts it. */
  | { readonly kind: "stopped"; readonly reason: string }
  | { readonly kind: "failed"; readonly reason: string };

export interface RestartQuestion {
  readonly policy: RestartPolicy;
  readonly exit: VmExit;
  readonly history: RestartHistory;
  readonly limits?: RestartLimits;
}

/**
 * - `never`: stopped after a clean exit, failed after any other.
 * - `on-failure`: stopped after a clean exit, restarted after any other.
 * - `always`: restarted, without a delay after a routine exit.
 *
 * A reboot does not count as an exit: the guest starts again under every policy, immediately unless it reboots
 * repeatedly. The fifth reboot without a healthy period in between is a failure (`reboot_loop`), so the policy decides.
 *
 * If the exit was not caused by the guest (the guardian died, the host rebooted), it is restarted without a delay,
 * unless the policy is `never`. The same applies after an orderly shutdown of the host, which is no failure. A guest that
 * was ended because its VM may run on another node is restarted under every policy.
 *
 * A guest that cannot boot stays stopped, because another attempt would fail in the same way. Other failed starts are
 * retried for as long as it takes, because most problems of a machine pass: a full disk, too little memory, a taken port.
 */
export function planRestart(question: RestartQuestion): RestartPlan {
  const { policy, exit, history, limits = defaultRestartLimits } = question;
  const consecutiveEnds = wasHealthy(history, limits) ? 1 : history.consecutiveEnds + 1;
  if (exit.cause === "reboot") {
    const delayMs = consecutiveEnds === 1 ? 0 : restartDelayMs(consecutiveEnds - 1, limits);
    return { kind: "restart", delayMs, consecutiveEnds, reason: exitMeanings[exit.cause].reason };
  }
  if (exit.routine === true)
    return { kind: "restart", delayMs: 0, consecutiveEnds: 0, reason: exitMeanings[exit.cause].reason };
  const clean = isCleanExit(exit);
  if (clean && policy !== "always") return { kind: "stopped", reason: exitMeanings[exit.cause].reason };
  if (isPlannedExit(exit) && policy === "never") return { kind: "stopped", reason: exitMeanings[exit.cause].reason };
  if (cannotBoot(exit) || (policy === "never" && exit.cause !== "fenced"))
    return { kind: "failed", reason: exitMeanings[exit.cause].reason };
  if (isHostFault(exit) || isPlannedExit(exit)) {
    return {
      kind: "restart",
      delayMs: 0,
      consecutiveEnds: history.consecutiveEnds,
      reason: exitMeanings[exit.cause].reason,
    };
  }
  const delayMs = restartDelayMs(consecutiveEnds, limits);
  return { kind: "restart", delayMs, consecutiveEnds, reason: exitMeanings[exit.cause].reason };
}

/** Marks the exit of a guest that has done its work, and is meant to begin again. */
export function judgeCleanExit({ policy, exit, history, limits = defaultRestartLimits }: RestartQuestion): VmExit {
  const isRoutine = policy === "always" && isCleanExit(exit) && (history.readyForMs ?? 0) >= limits.fairRunMs;
  return isRoutine ? { ...exit, routine: true } : exit;
}

/** Counts the consecutive reboots, and names those that are too many (`reboot_loop`). */
export function judgeReboot(
  exit: VmExit,
  history: RestartHistory & { readonly consecutiveReboots: number },
  limits: RestartLimits = defaultRestartLimits,
): { readonly exit: VmExit; readonly consecutiveReboots: number } {
  const earlier = wasHealthy(history, limits) ? 0 : history.consecutiveReboots;
  if (exit.cause !== "reboot") return { exit, consecutiveReboots: earlier };
  const isLoop = earlier >= limits.maximumReboots;
  return { exit: isLoop ? { ...exit, cause: "reboot_loop" } : exit, consecutiveReboots: earlier + 1 };
}

function wasHealthy({ readyForMs }: RestartHistory, limits: RestartLimits): boolean {
  return readyForMs !== undefined && readyForMs >= limits.healthyAfterMs;
}

/** Doubles from `initialDelayMs` with every consecutive exit, up to `maximumDelayMs`. */
export function restartDelayMs(consecutiveEnds: number, limits: RestartLimits = defaultRestartLimits): number {
  const exponent = Math.min(Math.max(0, consecutiveEnds - 1), 40);
  return Math.min(limits.maximumDelayMs, limits.initialDelayMs * 2 ** exponent);
}

/** Its image cannot boot. */
function cannotBoot(exit: VmExit): boolean {
  return exit.cause === "boot_panic" || exit.cause === "no_bootable_device";
}

function isHostFault(exit: VmExit): boolean {
  return exit.cause === "guardian_lost" || exit.cause === "host_rebooted" || exit.cause === "fenced";
}
