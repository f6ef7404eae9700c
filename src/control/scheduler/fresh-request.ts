/** Turns a user's last request into one for the VM's node. Pure. */
import type { TraceContext } from "#base/trace-context.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { givesUpMemory, planRequest } from "#model/vm/vm-assignments.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmCompletion, VmIntent, VmRequest } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { commonCpuOf } from "./common-cpu.ts";

/** @param placement is the one that the VM is about to get */
export function freshRequest(
  view: StoreView,
  intent: VmIntent,
  placement: VmPlacement,
  cause: TraceContext | undefined,
): VmRequest {
  const project = view.object(projectKind, intent.project, intent.project);
  return {
    ...planRequest({ intent, placement }, cause),
    ...commonCpuOf(view, intent.spec, placement.nodeId ?? ""),
    projectId: intent.desiredState === "deleted" ? intent.trashProjectId : project?.metadata.id,
    completion: completionOf(view, intent),
    ...(owesRestart(view, intent) && { owesRestart: true }),
  };
}

/** A node sees only the newest request. It may have missed the restart, or failed before it gave up the memory. */
function owesRestart(view: StoreView, { id, suspension, restartGeneration }: VmIntent): boolean {
  const nodeId = view.placements.get(id)?.value.nodeId ?? "";
  const earlier = view.assignment(nodeId, id)?.value;
  // A restart ends the suspension, so this memory was saved afterwards.
  if (earlier === undefined || suspension !== undefined) return false;
  const { observedRestartGeneration = 0, state } = view.status(nodeId, id)?.value ?? {};
  const hasGuest = state === "running" || state === "paused";
  return observedRestartGeneration < restartGeneration || (!hasGuest && givesUpMemory(earlier));
}

/** A VM takes its completion from node to node, also if one of them is lost before it has reported anything. */
function completionOf(view: StoreView, { id, desiredState, generation }: VmIntent): VmCompletion | undefined {
  if (desiredState === "stopped" || desiredState === "deleted") return undefined;
  const nodeId = view.placements.get(id)?.value.nodeId ?? "";
  const known = [view.status(nodeId, id)?.value.completion, view.assignment(nodeId, id)?.value.completion];
  return known.find((completion) => completion?.generation === generation);
}
