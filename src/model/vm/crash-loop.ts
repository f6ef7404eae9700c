/**
 * Decides whether a guest keeps ending, or one of its programs keeps failing. Between two failures, the state of such a VM
 * looks as good as any. Pure.
 */
import { isInFuture, isWithinLast } from "#base/clock.ts";
import { formatDuration } from "#base/quantity.ts";
import { LONGEST_PROGRAM_DELAY_MS, PROGRAM_LOOP_FAILURES } from "./program-rules.ts";
import { defaultRestartLimits } from "./restart-policy.ts";
import { describeExit, isEndOfMachine, isFaultOfGuest, isPlannedExit, type VmExit } from "./vm-exit.ts";
import { exitsOf } from "./vm-history.ts";
import type { ProgramFailure, Vm, VmOperationKind } from "./vm.ts";

const MINUTE_MS = 60_000;
const CRASH_LOOP = { exits: 3, withinMs: 5 * MINUTE_MS } as const;
/** A guest that starts together with its database may end a few times until that is ready. So many exits are too many. */
export const COLD_START_EXITS = 5;
/** This is the longest pause, a boot, and the time after which a guest counts as healthy. */
const LONGEST_GAP_MS = defaultRestartLimits.maximumDelayMs + MINUTE_MS + defaultRestartLimits.healthyAfterMs;

/** The gap has room for the longest pause, and for a program that needs some time to fail. */
export const PROGRAM_LOOP = { failures: PROGRAM_LOOP_FAILURES, longestGapMs: 4 * LONGEST_PROGRAM_DELAY_MS } as const;

export interface Crashes {
  /** It follows "it has". */
  readonly text: string;
  readonly sinceMs: number;
  /** The guest runs on, and starts the program again. */
  readonly isOfProgram: boolean;
}

/** After these, the guest may have other settings. */
const freshStarts: ReadonlySet<VmOperationKind> = new Set(["start", "restart"]);

/** Returns the known exits that the guest itself has caused, on any node. The newest comes first. */
export function failuresOf({ status, placement }: Vm): readonly VmExit[] {
  return [...exitsOf(status), ...(placement?.exits ?? [])].filter(isFaultOfGuest);
}

function failuresSinceStart(vm: Vm, nowMs: number, provedTimeMs: number): readonly VmExit[] {
  const { desiredState, operations, owner } = vm.intent;
  if (desiredState !== "running" || vm.status.lastExit === undefined) return [];
  const start = owner === undefined ? operations.find(({ kind }) => freshStarts.has(kind)) : undefined;
  const sinceMs = Math.max(start?.timeMs ?? 0, isInFuture(provedTimeMs, nowMs) ? 0 : provedTimeMs);
  return failuresOf(vm).filter(({ timeMs }) => timeMs > sinceMs);
}

/** A VM that is about to stop or restart still has the status of its old guest, which does not count. */
export function programFailuresOf({ intent, status }: Vm): readonly ProgramFailure[] {
  const staysUp = intent.desiredState === "running" && status.observedRestartGeneration >= intent.restartGeneration;
  return (staysUp && status.programFailures) || [];
}

/** Returns the newest failures, as far as each has followed the one before it, and the last is recent. */
function seriesOf<T extends { readonly timeMs: number }>(failures: readonly T[], gapMs: number, nowMs: number) {
  const end = failures.findIndex(
    ({ timeMs }, index) => !isWithinLast(gapMs, timeMs, failures[index - 1]?.timeMs ?? nowMs),
  );
  return end === -1 ? failures : failures.slice(0, end);
}

function findProgramLoop(vm: Vm, nowMs: number): Crashes | undefined {
  const series = seriesOf(programFailuresOf(vm), PROGRAM_LOOP.longestGapMs, nowMs);
  const [newest, oldest] = [series[0], series[PROGRAM_LOOP.failures - 1]];
  if (newest === undefined || oldest === undefined) return undefined;
  return { text: `a program that keeps failing: ${newest.message}`, sinceMs: oldest.timeMs, isOfProgram: true };
}

function describeLoop(exits: readonly VmExit[], periodMs: number): string | undefined {
  if (exits[0] === undefined || exits.length < CRASH_LOOP.exits) return undefined;
  return `ended ${exits.length} times in ${formatDuration(periodMs)}: ${describeExit(exits[0])}`;
}

/**
 * Returns a clause such as "ended 4 times in 5m: the program failed". Undefined: the VM is not in a crash loop.
 * Releases are judged by this, so it ends soon.
 * @param provedTimeMs the release has accepted the exits until then, as those of a program that waits for its database
 */
export function findCrashLoop(vm: Vm, nowMs: number, provedTimeMs = 0): string | undefined {
  const recent = failuresSinceStart(vm, nowMs, provedTimeMs).filter(({ timeMs }) =>
    isWithinLast(CRASH_LOOP.withinMs, timeMs, nowMs),
  );
  return describeLoop(recent, CRASH_LOOP.withinMs) ?? findProgramLoop(vm, nowMs)?.text;
}

/** Users see this. It lasts when the pauses before the restarts have become too long for `findCrashLoop`. */
export function describeCrashes(vm: Vm, nowMs: number, provedTimeMs = 0): Crashes | undefined {
  const series = seriesOf(failuresSinceStart(vm, nowMs, provedTimeMs), LONGEST_GAP_MS, nowMs);
  const [lastMs = 0, sinceMs = 0] = [series[0]?.timeMs, series.at(-1)?.timeMs];
  const periodMs = Math.max(CRASH_LOOP.withinMs, Math.ceil((lastMs - sinceMs) / MINUTE_MS) * MINUTE_MS);
  const mayWait = series.length < COLD_START_EXITS && followsBootOfMachine(vm, sinceMs);
  const text = mayWait ? undefined : describeLoop(series, periodMs);
  return text === undefined ? findProgramLoop(vm, nowMs) : { text, sinceMs, isOfProgram: false };
}

function followsBootOfMachine({ status }: Vm, firstFailureMs: number): boolean {
  const before = exitsOf(status).find(({ timeMs }) => timeMs < firstFailureMs);
  if (before === undefined || !(isEndOfMachine(before) || isPlannedExit(before))) return false;
  return firstFailureMs - before.timeMs < CRASH_LOOP.withinMs;
}

/** Returns the VM as users see it. The warning about the loop of a member is that of its group. */
export function withCrashWarning(vm: Vm, nowMs: number): Vm {
  const loop = vm.intent.owner === undefined ? describeCrashes(vm, nowMs)?.text : undefined;
  const ofLoop = loop === undefined ? [] : [`it has ${loop}; \`blixard vm logs ${vm.intent.name}\` shows why`];
  const ofPrograms = (vm.status.programFailures ?? []).map(({ message }) => describeRestart(message));
  const added = [...ofLoop, ...ofPrograms];
  if (added.length === 0) return vm;
  return { ...vm, status: { ...vm.status, warnings: [...new Set([...added, ...(vm.status.warnings ?? [])])] } };
}

/** @param end a clause such as "worker ended with exit code 1" */
export function describeRestart(end: string): string {
  return `Program ${end}, and the guest starts it again.`;
}

export function isAboutRestart(warning: string): boolean {
  return warning.startsWith("Program ") && warning.endsWith(", and the guest starts it again.");
}
