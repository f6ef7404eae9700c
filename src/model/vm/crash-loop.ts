/** Decides whether a guest keeps ending. Between two exits, the state of such a VM looks as good as any. Pure. */
import { isWithinLast } from "#base/clock.ts";
import { formatDuration } from "#base/quantity.ts";
import { describeExit, isFaultOfGuest, type VmExit } from "./vm-exit.ts";
import { exitsOf } from "./vm-history.ts";
import type { Vm, VmOperationKind } from "./vm.ts";

const CRASH_LOOP = { exits: 3, withinMs: 5 * 60_000 } as const;

/** After these, the guest may have other settings. */
const freshStarts: ReadonlySet<VmOperationKind> = new Set(["start", "restart"]);

/** Returns the known exits that the guest itself has caused, on any node. The newest comes first. */
export function failuresOf({ status, placement }: Vm): readonly VmExit[] {
  return [...exitsOf(status), ...(placement?.exits ?? [])].filter(isFaultOfGuest);
}

/** Returns a clause such as "ended 4 times in 5m: the program failed". Undefined: the VM is not in a crash loop. */
export function findCrashLoop(vm: Vm, nowMs: number): string | undefined {
  const { desiredState, operations, owner } = vm.intent;
  if (desiredState !== "running" || vm.status.lastExit === undefined) return undefined;
  const start = owner === undefined ? operations.find(({ kind }) => freshStarts.has(kind)) : undefined;
  const recent = failuresOf(vm).filter(
    ({ timeMs }) => timeMs > (start?.timeMs ?? 0) && isWithinLast(CRASH_LOOP.withinMs, timeMs, nowMs),
  );
  if (recent[0] === undefined || recent.length < CRASH_LOOP.exits) return undefined;
  return `ended ${recent.length} times in ${formatDuration(CRASH_LOOP.withinMs)}: ${describeExit(recent[0])}`;
}

/** Returns the VM as users see it. The warning about a member is that of its group. */
export function withCrashWarning(vm: Vm, nowMs: number): Vm {
  const loop = vm.intent.owner === undefined ? findCrashLoop(vm, nowMs) : undefined;
  if (loop === undefined) return vm;
  const warning = `it has ${loop}; \`blixard vm logs ${vm.intent.name}\` shows why`;
  return { ...vm, status: { ...vm.status, warnings: [warning, ...(vm.status.warnings ?? [])] } };
}
