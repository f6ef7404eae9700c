/** Decides whether a guest keeps ending. Between two exits, the state of such a VM looks as good as any. Pure. */
import { isWithinLast } from "#base/clock.ts";
import { formatDuration } from "#base/quantity.ts";
import { defaultRestartLimits } from "./restart-policy.ts";
import { describeExit, isFaultOfGuest, type VmExit } from "./vm-exit.ts";
import { exitsOf } from "./vm-history.ts";
import type { Vm, VmOperationKind } from "./vm.ts";

const MINUTE_MS = 60_000;
const CRASH_LOOP = { exits: 3, withinMs: 5 * MINUTE_MS } as const;
/** This is the longest pause, a boot, and the time after which a guest counts as healthy. */
const LONGEST_GAP_MS = defaultRestartLimits.maximumDelayMs + MINUTE_MS + defaultRestartLimits.healthyAfterMs;

/** After these, the guest may have other settings. */
const freshStarts: ReadonlySet<VmOperationKind> = new Set(["start", "restart"]);

/** Returns the known exits that the guest itself has caused, on any node. The newest comes first. */
export function failuresOf({ status, placement }: Vm): readonly VmExit[] {
  return [...exitsOf(status), ...(placement?.exits ?? [])].filter(isFaultOfGuest);
}

function failuresSinceStart(vm: Vm): readonly VmExit[] {
  const { desiredState, operations, owner } = vm.intent;
  if (desiredState !== "running" || vm.status.lastExit === undefined) return [];
  const start = owner === undefined ? operations.find(({ kind }) => freshStarts.has(kind)) : undefined;
  return failuresOf(vm).filter(({ timeMs }) => timeMs > (start?.timeMs ?? 0));
}

function describeLoop(exits: readonly VmExit[], periodMs: number): string | undefined {
  if (exits[0] === undefined || exits.length < CRASH_LOOP.exits) return undefined;
  return `ended ${exits.length} times in ${formatDuration(periodMs)}: ${describeExit(exits[0])}`;
}

/**
 * Returns a clause such as "ended 4 times in 5m: the program failed". Undefined: the VM is not in a crash loop.
 * Releases are judged by this, so it ends soon.
 */
export function findCrashLoop(vm: Vm, nowMs: number): string | undefined {
  const recent = failuresSinceStart(vm).filter(({ timeMs }) => isWithinLast(CRASH_LOOP.withinMs, timeMs, nowMs));
  return describeLoop(recent, CRASH_LOOP.withinMs);
}

/** Users see this. It lasts when the pauses before the restarts have become too long for `findCrashLoop`. */
export function describeCrashes(
  vm: Vm,
  nowMs: number,
): { readonly text: string; readonly sinceMs: number } | undefined {
  const failures = failuresSinceStart(vm);
  const end = failures.findIndex(({ timeMs }, index) => {
    return !isWithinLast(LONGEST_GAP_MS, timeMs, failures[index - 1]?.timeMs ?? nowMs);
  });
  const series = end === -1 ? failures : failures.slice(0, end);
  const [lastMs = 0, sinceMs = 0] = [series[0]?.timeMs, series.at(-1)?.timeMs];
  const periodMs = Math.max(CRASH_LOOP.withinMs, Math.ceil((lastMs - sinceMs) / MINUTE_MS) * MINUTE_MS);
  const text = describeLoop(series, periodMs);
  return text === undefined ? undefined : { text, sinceMs };
}

/** Returns the VM as users see it. The warning about a member is that of its group. */
export function withCrashWarning(vm: Vm, nowMs: number): Vm {
  const loop = vm.intent.owner === undefined ? describeCrashes(vm, nowMs)?.text : undefined;
  if (loop === undefined) return vm;
  const warning = `it has ${loop}; \`blixard vm logs ${vm.intent.name}\` shows why`;
  return { ...vm, status: { ...vm.status, warnings: [warning, ...(vm.status.warnings ?? [])] } };
}
