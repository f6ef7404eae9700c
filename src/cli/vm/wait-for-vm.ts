/**
 * Implements `--wait`: follows a VM with WatchVms until it reaches the requested state, with progress on stderr.
 * `judgeVm` decides whether it was reached or failed, and is pure. Broken connections are retried until the timeout.
 */
import { setTimeout as delay } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import { DesiredVmState, type Vm, VmService, VmState, WatchVmsRequestSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { MAXIMUM_TIMER_MS } from "#base/waiting.ts";
import { fromRpcError, isPassing } from "#wire/rpc-error.ts";
import { diskCopyText, scrubText, roomHint, stateName, waitsForRoom } from "#view/vm-texts.ts";
import type { CommandContext } from "../context.ts";
import { InterruptedError, WaitTimeoutError } from "../failure.ts";
import { createProgress } from "../output/progress.ts";
import { timestampMs } from "#view/time.ts";
import { failed, GOAL_STATES, judgeState, type Verdict } from "./judge-state.ts";

/** `restarted`: running again after the requested restart. */
export type WaitGoal =
  | "running"
  | "restarted"
  | "stopped"
  | "paused"
  | "suspended"
  | "migrated"
  | "scrubbed"
  | "repaired"
  | "deleted";

export interface WaitOptions {
  readonly goal: WaitGoal;
  /** The VM in the response of the call: ID, name, and the generation that must be applied. */
  readonly vm: Vm;
  /** As the user set it. */
  readonly timeoutMs: number;
  /** Less than `timeoutMs` if the command has waited for other VMs before. */
  readonly leftMs?: number;
}

const RETRY_DELAY_MS = 500;
const LAST_CHECK_MS = 2_000;

/** Returns the VM's final state, or undefined after a deletion. @throws WaitTimeoutError, BlixardError VM_FAILED */
export async function waitForVm(context: CommandContext, options: WaitOptions): Promise<Vm | undefined> {
  const deadline = AbortSignal.timeout(Math.min(options.leftMs ?? options.timeoutMs, MAXIMUM_TIMER_MS));
  // Leaving the loop over a stream does not end it, and a node serves only so many streams for one caller.
  const finished = new AbortController();
  const signal = AbortSignal.any([deadline, context.signal, finished.signal]);
  const progress = createProgress(context.io, options.vm.name);
  let latest = options.vm;
  let hinted = false;
  try {
    for (;;) {
      try {
        const end = await followOnce(context, options, signal, (vm, detail) => {
          latest = vm;
          progress.update(stateName(vm.status?.state), detail);
          if (hinted || !waitsForRoom(vm)) return;
          hinted = true;
          progress.note(`${roomHint(vm)} It starts by itself when there is room.`);
        });
        if (end !== undefined) return end.vm;
      } catch (error) {
        if (signal.aborted) throw error;
        const failure = fromRpcError(error);
        // The VM may be deleted before the watch starts.
        if (failure.code === "VM_NOT_FOUND") {
          if (options.goal === "deleted") return undefined;
          throw deletedMeanwhile(options.vm);
        }
        if (!isPassing(failure)) throw error;
        progress.update("waiting", `${failure.message}, trying again`);
      }
      await delay(RETRY_DELAY_MS, undefined, { signal });
    }
  } catch (error) {
    if (context.signal.aborted) {
      progress.note(`The operation continues: \`blixard vm get ${options.vm.name}\` shows its state.`);
      throw new InterruptedError();
    }
    if (deadline.aborted) return await checkOnce(context, options, latest);
    throw error;
  } finally {
    finished.abort();
    progress.end();
  }
}

/** The time is over, maybe while the command waited for another VM or for the node. So the present state counts. */
async function checkOnce(context: CommandContext, options: WaitOptions, latest: Vm): Promise<Vm | undefined> {
  const { goal, vm: asked } = options;
  const vms = await context.node.client(VmService);
  const found = await vms.getVm({ vm: asked.id }, { timeoutMs: LAST_CHECK_MS }).catch(fromRpcError);
  if (found instanceof BlixardError && found.code === "VM_NOT_FOUND" && goal === "deleted") return undefined;
  const vm = found instanceof BlixardError ? latest : (found.vm ?? latest);
  const verdict = judgeVm(goal, vm, asked);
  if (verdict.kind === "reached") return vm;
  throw verdict.kind === "failed" ? verdict.error : timedOut(options, vm);
}

/** Follows one watch to its end. Undefined if the node ended it. */
async function followOnce(
  context: CommandContext,
  { vm: { id }, vm: asked, goal }: WaitOptions,
  signal: AbortSignal,
  onChange: (vm: Vm, detail: string) => void,
): Promise<{ readonly vm: Vm | undefined } | undefined> {
  const vms = await context.node.client(VmService);
  let seen = false;
  for await (const { event } of vms.watchVms(create(WatchVmsRequestSchema, { vm: id }), { signal, timeoutMs: 0 })) {
    if (event.case === "changed" && event.value.id === id) {
      seen = true;
      const verdict = judgeVm(goal, event.value, asked);
      if (verdict.kind === "reached") return { vm: event.value };
      if (verdict.kind === "failed") throw verdict.error;
      onChange(event.value, verdict.detail);
    } else if ((event.case === "deleted" && event.value === id) || (event.case === "synced" && !seen)) {
      if (goal === "deleted") return { vm: undefined };
      throw deletedMeanwhile(asked);
    }
  }
  return undefined;
}

/**
 * A stream that follows VMs has ended. It is complete only if it was about one VM, and that VM is deleted.
 * @throws BlixardError NODE_UNREACHABLE
 */
export async function requireDeleted(
  { node, signal }: CommandContext,
  vm: string | undefined,
  stream: "log" | "watch",
): Promise<void> {
  if (vm !== undefined) {
    const vms = await node.client(VmService);
    const found = await vms.getVm({ vm }, { signal }).catch(fromRpcError);
    if (
      found instanceof BlixardError ? found.code === "VM_NOT_FOUND" : found.vm?.desiredState === DesiredVmState.DELETED
    )
      return;
  }
  throw new BlixardError("NODE_UNREACHABLE", `the node ended the ${stream} early`, { hint: "Run the command again." });
}

function deletedMeanwhile({ name }: Vm): BlixardError {
  return new BlixardError("VM_NOT_FOUND", `${name} was deleted since this request`, {
    hint: "`blixard vm list` shows all VMs. An operation ID that was used does not create a VM again.",
  });
}

/** State of a VM during the operation. `asked`: the VM in the response of the call. */
export function judgeVm(goal: WaitGoal, vm: Vm, asked: Vm): Verdict {
  if (goal === "migrated") return judgeMigration(vm, asked);
  if (goal === "scrubbed" || goal === "repaired") return judgeScrub(goal, vm, asked);
  return judgeState(goal, vm, asked);
}

function judgeScrub(goal: "scrubbed" | "repaired", vm: Vm, asked: Vm): Verdict {
  const { name, status, diskCopy } = vm;
  const waiting = { kind: "waiting", detail: diskCopyText(vm) } as const;
  if (status?.state === VmState.STOPPED || status?.state === VmState.FAILED || status?.state === VmState.LOST) {
    return failed(`${name} is ${stateName(status.state)}, so it was not ${goal}`, "VM_FAILED", name);
  }
  const isComplete = diskCopy?.state === "complete";
  // Another server may still show the VM as it was before the request.
  const isAfter = (time: Timestamp | undefined, than: Timestamp | undefined): boolean =>
    (timestampMs(time) ?? 0) > (timestampMs(than) ?? 0);
  if (goal === "repaired")
    return isComplete && isAfter(diskCopy.time, asked.diskCopy?.time) ? { kind: "reached" } : waiting;
  if (!isComplete)
    return failed(`the copy of the disks of ${name} has ended before it was compared`, "VM_FAILED", name);
  if (diskCopy.scrubRequestTime !== undefined || !isAfter(diskCopy.scrub?.time, asked.diskCopy?.scrub?.time))
    return waiting;
  if (diskCopy.scrub?.differences.length === 0) return { kind: "reached" };
  const hint = `Check the data in the guest. If it is good: \`blixard vm scrub ${name} --repair --wait\`.`;
  return {
    kind: "failed",
    error: new BlixardError("VM_FAILED", `the copies of ${name} were ${scrubText(diskCopy)}`, { hint }),
  };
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
  return {
    kind: "failed",
    error: new BlixardError("VM_FAILED", `${name} has not moved to ${toNodeId}: ${failure}`, { hint }),
  };
}

/** Undefined while the guest moves, and when it has arrived. A VM that boots on the other node has not moved. */
function failureOfMigration({ status, migration, lastMove }: Vm, asked: Vm): string | undefined {
  const { toNodeId, time } = asked.migration ?? {};
  if (timestampMs(migration?.time) === timestampMs(time)) return migration?.failure || undefined;
  const isNewMove = timestampMs(lastMove?.time) !== timestampMs(asked.lastMove?.time);
  if (isNewMove && lastMove?.reason === "node_lost") {
    return `${lastMove.fromNodeId} was lost, and the guest with it. The VM boots on ${status?.nodeId || "another node"}`;
  }
  if (status === undefined || status.nodeId !== toNodeId) {
    return "the migration was called off, and another move of the VM has begun";
  }
  const hasEnded = (timestampMs(status.lastExit?.time) ?? 0) > (timestampMs(asked.status?.lastExit?.time) ?? 0);
  return hasEnded ? "its guest ended when it had arrived there" : undefined;
}

function timedOut({ goal, vm, timeoutMs }: WaitOptions, latest: Vm): WaitTimeoutError {
  const { status } = latest;
  const why = status?.message || status?.reason || "";
  // If the VM seems to have the requested state, it has it from before the request.
  const isOld = Object.entries(GOAL_STATES).some(([name, state]) => name === goal && status?.state === state);
  const state = isOld
    ? "its node has not acted on the request yet"
    : `it is ${stateName(status?.state)}${why === "" ? "" : ` (${why})`}`;
  // The node repeats what it was asked for. The message belongs to the state that the VM still has.
  const isTrying = status?.state === VmState.RUNNING || status?.state === VmState.STOPPING;
  const failure = isTrying && status.errorCode !== "" ? `; the last attempt failed with ${status.errorCode}` : "";
  return new WaitTimeoutError(
    `${vm.name} is not ${goal} after ${formatDuration(timeoutMs)}: ${state}${failure}`,
    waitsForRoom(latest)
      ? roomHint(vm)
      : `The operation continues: \`blixard vm get ${vm.name}\` shows its state. To wait longer, use --timeout.`,
  );
}
