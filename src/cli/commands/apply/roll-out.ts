/** `blixard apply --wait` and `--restart` */
import { DesiredVmState, type Vm, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { CommandContext } from "../../context.ts";
import { printable } from "../../output/text.ts";
import { judgeVm, waitForVm, type WaitGoal } from "../../vm/wait-for-vm.ts";
import { DEFAULT_WAIT_TIMEOUT_MS } from "../vm/vm-operation.ts";

export interface RollOut {
  readonly wait: boolean;
  readonly restart: boolean;
  readonly timeoutMs: number | undefined;
  /** Its name, for the history of the VMs. */
  readonly file: string;
}

/** Returns the VMs that are still unsettled. @throws BlixardError for the first VM that does not become ready */
export async function rollOut(context: CommandContext, vms: readonly Vm[], options: RollOut): Promise<Vm[]> {
  const { wait, restart, file, timeoutMs = DEFAULT_WAIT_TIMEOUT_MS } = options;
  const isRunning = ({ status }: Vm): boolean => status?.state === VmState.RUNNING;
  // Those that are down come first, because their restart costs nothing.
  const outdated = restart
    ? vms.filter(needsRestart).toSorted((a, b) => Number(isRunning(a)) - Number(isRunning(b)))
    : [];
  const others = vms.filter((vm) => !outdated.includes(vm));
  if (!wait && outdated.length === 0) return others;
  let restarted = 0;
  try {
    // One of them may be the VM at which an earlier command stopped.
    await awaitAll(
      context,
      others.filter((vm) => goalOf(vm) !== "deleted"),
      timeoutMs,
    );
    for (const vm of outdated) {
      await restartVm(context, vm, file, timeoutMs);
      restarted++;
      if (context.printer.format === "table") await context.printer.lines([printable(`${vm.name} is restarted`)]);
    }
  } catch (error) {
    const left = outdated.length - restarted;
    if (left > 0)
      await context.io.stderr.write(
        `The restarts have stopped: ${restarted} of ${outdated.length} VMs are ready with their changes.\n`,
      );
    throw error;
  }
  return others.filter((vm) => vm.pending !== undefined || goalOf(vm) === "deleted");
}

/** Returns whether any VM was being deleted. */
export async function awaitDeletions(
  context: CommandContext,
  vms: readonly Vm[],
  timeoutMs = DEFAULT_WAIT_TIMEOUT_MS,
): Promise<boolean> {
  const deleted = vms.filter((vm) => goalOf(vm) === "deleted");
  await awaitAll(context, deleted, timeoutMs);
  return deleted.length > 0;
}

/** A guest that has ended by itself, such as a job, does not run again because of a change. */
function needsRestart({ pending, desiredState, status }: Vm): boolean {
  return pending !== undefined && desiredState === DesiredVmState.RUNNING && status?.state !== VmState.STOPPED;
}

function goalOf({ desiredState, generation, status }: Vm): WaitGoal | undefined {
  if (desiredState === DesiredVmState.DELETED) return "deleted";
  if (status?.state === VmState.STOPPED && status.observedGeneration >= generation) return undefined;
  if (desiredState === DesiredVmState.STOPPED) return "stopped";
  return desiredState === DesiredVmState.RUNNING ? "running" : undefined;
}

async function awaitAll(context: CommandContext, vms: readonly Vm[], timeoutMs: number): Promise<void> {
  const client = await context.node.client(VmService);
  const endMs = performance.now() + timeoutMs;
  for (const vm of vms) {
    const [goal, leftMs] = [goalOf(vm), Math.max(1, Math.round(endMs - performance.now()))];
    if (goal === undefined) continue;
    // Most have arrived while the command waited for others. A failure of this call shows in the wait.
    const { vm: now = vm } = await client.getVm({ vm: vm.id }, { signal: context.signal }).catch(() => ({ vm }));
    if (judgeVm(goal, now, vm).kind !== "reached") await waitForVm(context, { goal, vm, timeoutMs, leftMs });
  }
}

async function restartVm(context: CommandContext, { id }: Vm, file: string, timeoutMs: number): Promise<void> {
  const { node, io, signal } = context;
  const vms = await node.client(VmService);
  const request = () => ({ vm: id, file, operationId: io.randomHex(16) });
  const reach = async (goal: WaitGoal, { vm }: { readonly vm?: Vm | undefined }): Promise<void> => {
    if (vm === undefined) throw new BlixardError("INTERNAL", "the node's response has no VM");
    await waitForVm(context, { goal, vm, timeoutMs });
  };
  const current = await vms.getVm({ vm: id }, { signal });
  // Somebody else has restarted it in the meantime.
  if (current.vm?.pending === undefined) return reach("running", current);
  if (!current.vm.pending.needsStop) return reach("restarted", await vms.restartVm(request(), { signal }));
  await reach("stopped", await vms.stopVm(request(), { signal }));
  return reach("running", await vms.startVm(request(), { signal }));
}
