/** Waits until a VM has reached the requested state. `judgeVm` decides whether it was reached or failed, and is pure. */
import { type Vm, type VmRelease, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { BlixardError } from "#base/errors.ts";
import { diskCopyText, releaseText, roomHint, scrubText, stateName, waitsForRoom } from "#view/vm-texts.ts";
import { readVmStates } from "../client/read-vm-states.ts";
import type { CommandContext } from "../context.ts";
import { showLastLines } from "../log/last-lines.ts";
import { type TimeLimit, type Unfinished, waitFor } from "../wait.ts";
import { timestampMs } from "#view/time.ts";
import { DRAINING } from "#model/vm/vm.ts";
import { failed, GOAL_STATES, judgeState, type Verdict } from "./judge-state.ts";
import { isFailover } from "#model/vm/vm-placement.ts";

/** `restarted`: running again after the requested restart. `serving`: its release has succeeded. */
export type WaitGoal =
  | keyof typeof GOAL_STATES
  | "serving"
  | "up to date"
  | "migrated"
  | "scrubbed"
  | "repaired"
  | "deleted";

/**
 * Returns the VM's final state, or `asked` after a deletion.
 * @param asked the VM in the response of the call: ID, name, and the generation that must be applied
 * @throws as `waitFor`; BlixardError VM_FAILED
 */
export async function waitForVm(context: CommandContext, limit: TimeLimit, goal: WaitGoal, asked: Vm): Promise<Vm> {
  const vms = context.node.client(VmService);
  let failedRelease: VmRelease | undefined;
  const end = await waitFor(context, limit, {
    name: asked.name,
    goal,
    hint: `\`blixard vm get ${asked.name}\` shows its state.`,
    read: (call) => readVmStates(vms, asked.id, call),
    judge(vm) {
      if (vm === undefined && goal === "deleted") return undefined;
      if (vm === undefined) throw deletedMeanwhile(asked);
      const verdict = judgeVm(goal, vm, asked);
      if (verdict.kind === "failed" && (goal === "serving" || mayReturn(goal, asked))) failedRelease = vm.release;
      if (verdict.kind === "failed") throw verdict.error;
      return verdict.kind === "reached" ? undefined : describeUnfinished(goal, vm, verdict.detail);
    },
  }).catch(async (error: unknown) => {
    // Later lines are those of the guest with the earlier settings.
    const log = { source: `vm/${asked.name}`, project: asked.project, until: failedRelease?.time };
    if (failedRelease !== undefined) await showLastLines(context, log);
    throw error;
  });
  return end ?? asked;
}

function deletedMeanwhile({ name }: Vm): BlixardError {
  return new BlixardError("VM_NOT_FOUND", `${name} was deleted since this request`, {
    hint: "`blixard vm list` shows all VMs. An operation ID that was used does not create a VM again.",
  });
}

/** State of a VM during the operation. `asked`: the VM in the response of the call. */
export function judgeVm(goal: WaitGoal, vm: Vm, asked: Vm): Verdict {
  if (goal === "serving" || mayReturn(goal, asked)) return judgeRelease(vm, asked);
  if (goal === "migrated") return judgeMigration(vm, asked);
  if (goal === "scrubbed" || goal === "repaired") return judgeScrub(goal, vm, asked);
  if (goal !== "up to date") return judgeState(goal, vm, asked);
  const isChanging = vm.status?.state === VmState.RUNNING && !vm.volumesSettled;
  return isChanging
    ? { kind: "waiting", detail: vm.status?.warnings.at(-1) ?? "its disks are changing" }
    : judgeState("running", vm, asked);
}

function mayReturn(goal: WaitGoal, { release }: Vm): boolean {
  return release?.mayReturn === true && (goal === "running" || goal === "restarted");
}

/** The leader decides. After a failure, this also waits for the guest that has the earlier settings. */
function judgeRelease(vm: Vm, asked: Vm): Verdict {
  const { name, release, status } = vm;
  // Another server may still show the VM as it was before the request.
  if (release === undefined || vm.generation < asked.generation) return judgeState("running", vm, asked);
  const text = releaseText(vm);
  if (release.state === "proving") {
    const check = status?.checks.find(({ passing }) => !passing);
    return {
      kind: "waiting",
      detail: check ? `the check of service ${check.serviceName} fails: ${check.message}` : text,
    };
  }
  const isReturning = release.state === "undone" && isStarting(vm);
  if (isReturning) return { kind: "waiting", detail: text };
  const hint = `\`blixard vm logs ${name}\` shows the output of the guest. If it only needs more time, raise its boot timeout.`;
  return failed(vm, `${name}: ${text}`, hint);
}

function isStarting({ generation, status, programsWaiting }: Vm): boolean {
  if (status === undefined || status.state === VmState.LOST) return false;
  if (programsWaiting !== "" && status.programRestart?.state !== "failed") return true;
  const isOnItsWay = [VmState.STOPPING, VmState.PREPARING, VmState.STARTING].some((state) => state === status.state);
  return isOnItsWay || status.observedGeneration < generation || status.reason === DRAINING;
}

function judgeScrub(goal: "scrubbed" | "repaired", vm: Vm, asked: Vm): Verdict {
  const { name, status, diskCopy } = vm;
  const waiting = { kind: "waiting", detail: diskCopyText(vm) } as const;
  if (status?.state === VmState.STOPPED || status?.state === VmState.FAILED || status?.state === VmState.LOST) {
    return failed(vm, `${name} is ${stateName(status.state)}, so it was not ${goal}`);
  }
  const isComplete = diskCopy?.state === "complete";
  // Another server may still show the VM as it was before the request.
  const isAfter = (time: Timestamp | undefined, than: Timestamp | undefined): boolean =>
    (timestampMs(time) ?? 0) > (timestampMs(than) ?? 0);
  if (goal === "repaired")
    return isComplete && isAfter(diskCopy.time, asked.diskCopy?.time) ? { kind: "reached" } : waiting;
  if (!isComplete) return failed(vm, `the copy of the disks of ${name} has ended before it was compared`);
  if (diskCopy.scrubRequestTime !== undefined || !isAfter(diskCopy.scrub?.time, asked.diskCopy?.scrub?.time))
    return waiting;
  if (diskCopy.scrub?.differences.length === 0) return { kind: "reached" };
  const hint = `Check the data in the guest. If it is good: \`blixard vm scrub ${name} --repair --wait\`.`;
  return failed(vm, `the copies of ${name} were ${scrubText(diskCopy)}`, hint);
}

function judgeMigration(vm: Vm, asked: Vm): Verdict {
  const { name, status } = vm;
  const toNodeId = asked.migration?.toNodeId;
  const failure = failureOfMigration(vm, asked);
  if (failure === undefined) {
    const hasArrived = status?.nodeId === toNodeId && status?.state === VmState.RUNNING;
    return hasArrived ? { kind: "reached" } : { kind: "waiting", detail: status?.message ?? "" };
  }
  const hint = `\`blixard vm get ${name}\` shows where it runs.`;
  return failed(vm, `${name} has not moved to ${toNodeId}: ${failure}`, hint);
}

/** Undefined while the guest moves, and when it has arrived. A VM that boots on the other node has not moved. */
function failureOfMigration({ status, migration, lastMove }: Vm, asked: Vm): string | undefined {
  const { toNodeId, time } = asked.migration ?? {};
  if (timestampMs(migration?.time) === timestampMs(time)) return migration?.failure || undefined;
  const isNewMove = timestampMs(lastMove?.time) !== timestampMs(asked.lastMove?.time);
  if (isNewMove && lastMove !== undefined && isFailover(lastMove)) {
    const what = lastMove.reason === "node_lost" ? lastMove.fromNodeId : `the drive of ${lastMove.fromNodeId}`;
    return `${what} was lost, and the guest with it. The VM boots on ${status?.nodeId || "another node"}`;
  }
  if (status === undefined || status.nodeId !== toNodeId) {
    return "the migration was called off, and another move of the VM has begun";
  }
  const hasEnded = (timestampMs(status.lastExit?.time) ?? 0) > (timestampMs(asked.status?.lastExit?.time) ?? 0);
  return hasEnded ? "its guest ended when it had arrived there" : undefined;
}

function describeUnfinished(goal: WaitGoal, vm: Vm, detail: string): Unfinished {
  const { status, volumes } = vm;
  const kept = volumes.find(({ state }) => state === "released");
  if (goal === "deleted" && kept !== undefined) {
    const reason = `it keeps volume ${kept.name} until the volume has all its copies`;
    const hint = `\`blixard volume get ${kept.name}\` shows what is missing.`;
    return { state: stateName(status?.state), detail: reason, reason, hint };
  }
  const awaitsRelease = goal === "serving" || vm.release?.mayReturn === true;
  if (awaitsRelease || vm.programsWaiting !== "") return { state: stateName(status?.state), detail, reason: detail };
  const why = status?.message || status?.reason || "";
  // If the VM seems to have the requested state, it has it from before the request.
  const isOld = Object.entries(GOAL_STATES).some(([name, state]) => name === goal && status?.state === state);
  const state = isOld
    ? "its node has not acted on the request yet"
    : `it is ${stateName(status?.state)}${why === "" ? "" : ` (${why})`}`;
  // The node repeats what it was asked for. The message belongs to the state that the VM still has.
  const isTrying = status?.state === VmState.RUNNING || status?.state === VmState.STOPPING;
  const failure = isTrying && status.errorCode !== "" ? `; the last attempt failed with ${status.errorCode}` : "";
  const unfinished = { state: stateName(status?.state), detail, reason: `${state}${failure}` };
  if (!waitsForRoom(vm)) return unfinished;
  return { ...unfinished, hint: roomHint(vm), notes: [`${roomHint(vm)} It starts by itself when there is room.`] };
}
