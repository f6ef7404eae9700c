/** `blixard apply --wait` and `--restart` */
import type { DeclaredVersion } from "#gen/api/blixard/v1/apply_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { DesiredVmState, type Vm, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { type Job, JobRunState, JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { runsAtCreation } from "#kinds/declared/job/job-texts.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { releaseReason } from "#kinds/declared/group/group-texts.ts";
import { isInProgress, versionOf } from "#kinds/declared/group/versions.ts";
import type { LoadedFiles } from "../../file/read-file.ts";
import { followRun } from "../job.ts";
import { SilenceError } from "../../client/follow-states.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import type { CommandContext } from "../../context.ts";
import { printable } from "../../output/text.ts";
import { judgeVm, waitForVm, type WaitGoal } from "../../vm/wait-for-vm.ts";
import { startLimit, waitForAnswer } from "../../wait.ts";
import { followRelease } from "../group/follow-release.ts";
import { awaitOtherMembers } from "./await-checks.ts";

export interface RollOut {
  readonly wait: boolean;
  readonly restart: boolean;
  readonly timeoutMs: number;
  /** The name of the file, which the history of the VMs records. */
  readonly file: string;
}

/** Returns the VMs that are still unsettled. @throws BlixardError for the first VM that does not serve */
export async function rollOut(context: CommandContext, vms: readonly Vm[], options: RollOut): Promise<Vm[]> {
  const { wait, restart, file, timeoutMs } = options;
  const isRunning = ({ status }: Vm): boolean => status?.state === VmState.RUNNING;
  // VMs that are down come first, because their restart costs nothing.
  const outdated = restart
    ? vms.filter(needsRestart).toSorted((a, b) => Number(isRunning(a)) - Number(isRunning(b)))
    : [];
  const others = vms.filter((vm) => !outdated.includes(vm));
  if (!wait && outdated.length === 0 && !others.some((vm) => goalOf(vm) === "serving")) return others;
  let restarted = 0;
  try {
    // One of them may be the VM at which an earlier command stopped.
    const staying = others.filter((vm) => goalOf(vm) !== "deleted");
    await awaitAll(context, staying, timeoutMs);
    for (const vm of outdated) {
      await awaitOtherMembers(context, [vm], outdated.slice(restarted), timeoutMs);
      await restartVm(context, vm, file, timeoutMs);
      restarted++;
      if (context.printer.format === "table") await context.printer.lines([printable(`${vm.name} is restarted`)]);
    }
  } catch (error) {
    const left = outdated.length - restarted;
    if (left > 0)
      await context.printer.note(
        `The restarts have stopped: ${restarted} of ${outdated.length} VMs are ready with their changes.`,
      );
    throw error;
  }
  return others.filter((vm) => vm.pending !== undefined || goalOf(vm) === "deleted");
}

/** The releases run side by side. @throws as `followRelease`, for the first that fails */
export async function awaitGroups(
  context: CommandContext,
  versions: readonly DeclaredVersion[],
  timeout: number | undefined,
): Promise<void> {
  const groups = context.node.client(GroupService);
  for (const { group: name, project, number } of versions) {
    const group = await waitForAnswer(context, name, (call) => groups.getGroup({ name, project }, call));
    const released = versionOf(await followRelease(context, group, { timeout, version: number }), number);
    if (released !== undefined && isInProgress(versionOf(group, number)))
      await context.printer.note(printable(`group ${name}: ${releaseReason(released)}`));
  }
}

/** Returns whether any VM was being deleted. */
export async function awaitDeletions(context: CommandContext, vms: readonly Vm[], timeoutMs: number): Promise<boolean> {
  const deleted = vms.filter((vm) => goalOf(vm) === "deleted");
  await awaitAll(context, deleted, timeoutMs);
  return deleted.length > 0;
}

/** A guest that has ended by itself, such as a job, does not run again because of a change. */
function needsRestart({ pending, desiredState, status }: Vm): boolean {
  return pending !== undefined && desiredState === DesiredVmState.RUNNING && status?.state !== VmState.STOPPED;
}

function goalOf({ desiredState, generation, status, release }: Vm): WaitGoal | undefined {
  const hasFailed = release?.state === "failed" && desiredState === DesiredVmState.RUNNING;
  if (release?.state === "proving" || hasFailed) return "serving";
  if (desiredState === DesiredVmState.DELETED) return "deleted";
  if (status?.state === VmState.STOPPED && status.observedGeneration >= generation) return undefined;
  if (desiredState === DesiredVmState.STOPPED) return "stopped";
  return desiredState === DesiredVmState.RUNNING ? "running" : undefined;
}

async function awaitAll(context: CommandContext, vms: readonly Vm[], timeoutMs: number): Promise<void> {
  const client = context.node.client(VmService);
  const limit = startLimit(timeoutMs);
  for (const vm of vms) {
    const goal = goalOf(vm);
    if (goal === undefined) continue;
    // Most have arrived while the command waited for others, and this costs the server less than a watch.
    const { vm: now = vm } = await waitForAnswer(context, vm.name, (call) => client.getVm({ vm: vm.id }, call)).catch(
      (error: unknown) => (error instanceof SilenceError ? Promise.reject(error) : { vm }),
    );
    if (judgeVm(goal, now, vm).kind !== "reached") await waitForVm(context, limit, goal, vm);
    if (goal === "running" && !now.volumesSettled) await waitForVm(context, limit, "up to date", vm);
  }
}

async function restartVm(context: CommandContext, { id, name }: Vm, file: string, timeoutMs: number): Promise<Vm> {
  const vms = context.node.client(VmService);
  const ask = async (method: "getVm" | "restartVm" | "stopVm" | "startVm"): Promise<Vm> => {
    const request = { vm: id, file, operationId: context.io.randomHex(16) };
    return waitForAnswer(context, name, async (call) => requireVm(await vms[method](request, call)));
  };
  const reach = (goal: WaitGoal, vm: Vm): Promise<Vm> => waitForVm(context, startLimit(timeoutMs), goal, vm);
  const current = await ask("getVm");
  // Somebody else has restarted it in the meantime.
  if (current.pending === undefined) return reach("serving", current);
  if (!current.pending.needsStop) return reach("serving", await ask("restartVm"));
  await reach("stopped", await ask("stopVm"));
  return reach("serving", await ask("startVm"));
}

/** Waits for the declared jobs that run once. One that has failed earlier fails each apply, until a run succeeds. */
export async function awaitJobs(context: CommandContext, { tables }: LoadedFiles, timeout: number | undefined) {
  const jobs = context.node.client(JobService);
  for (const { name, project, content } of tables.map(({ declaration }) => declaration)) {
    if (content.case !== "object" || content.value.kind !== "job") continue;
    const job = (await waitForAnswer(context, name, (call) => jobs.getJob({ name, project }, call))) as ObjectOf<Job>;
    const state = job.assigned?.runs[0]?.state ?? JobRunState.SUCCEEDED;
    if (runsAtCreation(job.spec) && state !== JobRunState.SUCCEEDED) await followRun(context, job, { timeout });
  }
}
