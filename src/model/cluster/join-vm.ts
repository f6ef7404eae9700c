/** Combines intent, placement and status to one VM. Pure. */
import type { Node } from "./node.ts";
import { isLost, judgeLostVm, ruleOfVm } from "./node-loss.ts";
import { summarizeRefusals } from "../vm/refusal-groups.ts";
import type { PlacementRefusal, VmPlacement } from "../vm/vm-placement.ts";
import type { Vm, VmIntent, VmStatus } from "../vm/vm.ts";
import { MIGRATION_FAILED } from "../vm/vm-migration.ts";

const REASONS_IN_MESSAGE = 3;

/** The node reports such a VM as stopped, but it must not look complete. */
export const restoring = {
  state: "preparing",
  reason: "restoring",
  message: "its disks are being restored from a backup",
} as const;

/**
 * @param status the status reported by the node of the placement. Without it, the state is `scheduled`, or `pending`
 * with the reasons why no node was suitable
 * @param node the node of the placement, if known
 */
export function joinVm(
  intent: VmIntent,
  placement: VmPlacement | undefined,
  status: (VmStatus & { readonly order?: { readonly instanceId: string } }) | undefined,
  node?: Node,
): Vm {
  const reported = status === undefined ? statusWithoutReport(intent, placement) : withFailure(status, placement);
  const vm = { intent, placement };
  // A member that may overlap is never moved, so it must be replaced even if it was waiting for its restart.
  if (node !== undefined && isLost(node, vm) && (reported.state !== "stopped" || ruleOfVm(vm) === "may_overlap"))
    return { intent, placement, status: lostStatus(reported, intent, placement, node) };
  const isRestoring = intent.restoreJobId !== undefined && intent.desiredState === "stopped";
  if (isRestoring && reported.state === "stopped") return { intent, placement, status: { ...reported, ...restoring } };
  const isFromEarlierRun = node?.emptyInstanceId !== undefined && status?.order?.instanceId !== node.emptyInstanceId;
  const isGone = isFromEarlierRun && reported.startTimeMs !== undefined;
  return { intent, placement, status: isGone ? goneStatus(reported, node) : reported };
}

/** The node is back, and has not reported yet what becomes of the VM. */
function goneStatus(reported: VmStatus, { id }: Node): VmStatus {
  const message = `${id} has returned without the guest, and has not reported yet`;
  return {
    ...reported,
    state: "scheduled",
    reason: "scheduled",
    message,
    readiness: undefined,
    startTimeMs: undefined,
    publishedPorts: [],
  };
}

/** If the leader has called a migration off, the VM's node does not know why. */
function withFailure(status: VmStatus, placement: VmPlacement | undefined): VmStatus {
  const failure = placement?.migration?.failure ?? "";
  if (status.reason !== MIGRATION_FAILED || failure === "") return status;
  return { ...status, message: `it could not move: ${failure}` };
}

/** The node's last report is no longer valid. */
function lostStatus(reported: VmStatus, intent: VmIntent, placement: VmPlacement | undefined, node: Node): VmStatus {
  const { mayMove, reason, message } = judgeLostVm(node, { intent, placement });
  const refusals = placement?.refusals ?? [];
  return {
    ...reported,
    state: "lost",
    reason,
    message:
      mayMove && refusals.length > 0
        ? `${message} when one is suitable: ${reasonOfPending(refusals).message}`
        : message,
    readiness: undefined,
    startTimeMs: undefined,
    publishedPorts: [],
    nextRestartTimeMs: undefined,
  };
}

function statusWithoutReport(intent: VmIntent, placement: VmPlacement | undefined): VmStatus {
  const scheduled = placement?.nodeId !== undefined;
  return {
    vmId: intent.id,
    nodeId: placement?.nodeId,
    epoch: placement?.epoch ?? 0,
    state: scheduled ? "scheduled" : "pending",
    stateTimeMs: placement?.timeMs ?? intent.createTimeMs,
    ...(scheduled
      ? { reason: "scheduled", message: `placed on ${placement.nodeId}, which has not reported yet` }
      : reasonOfPending(placement?.refusals ?? [])),
    observedGeneration: 0,
    observedRestartGeneration: 0,
    restarts: 0,
    reboots: 0,
    hasDisks: false,
    hasSavedMemory: false,
    driver: undefined,
    accelerator: undefined,
    readiness: undefined,
    startTimeMs: undefined,
    publishedPorts: [],
    lastExit: undefined,
    nextRestartTimeMs: undefined,
    errorCode: undefined,
    snapshots: [],
    removed: false,
  };
}

/** The most common reason, and the first few in words. */
function reasonOfPending(refusals: readonly PlacementRefusal[]): { reason: string; message: string } {
  if (refusals.length === 0) return { reason: "not_scheduled", message: "waits for the scheduler" };
  const counts = new Map<string, number>();
  for (const { reason } of refusals) counts.set(reason, (counts.get(reason) ?? 0) + 1);
  const [reason] = [...counts].reduce((most, next) => (next[1] > most[1] ? next : most));
  const reasons = summarizeRefusals(refusals);
  const shown = reasons.slice(0, REASONS_IN_MESSAGE).join("; ");
  const more = reasons.length - REASONS_IN_MESSAGE;
  return { reason, message: more > 0 ? `${shown}; and ${more} more` : shown };
}
