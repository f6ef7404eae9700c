/** Creates the assignment for a node from the intent and the placement, with the trace context of the cause. Pure. */
import type { TraceContext } from "#base/trace-context.ts";
import type { VmAssignment, VmCompletion, VmIntent, VmOperation } from "#model/vm/vm.ts";
import { creationOf } from "#model/vm/vm-history.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import type { StoreView } from "#store/cache/store-view.ts";

/** Stands in for settings that the cluster does not have, or must not send. */
export const unknownSpec = parseVmSpec({ image: "unknown" });

export function planAssignment(intent: VmIntent, cause: TraceContext | undefined, epoch: number): VmAssignment {
  const operation = newestOperation(intent);
  return {
    vmId: intent.id,
    project: intent.project,
    vmName: intent.name,
    spec: intent.spec,
    desiredState: intent.desiredState,
    generation: intent.generation,
    restartGeneration: intent.restartGeneration,
    force: intent.force,
    cause,
    origin: intent.origin,
    operationId: operation.operationId,
    // Nothing may be deleted before its volumes are safe.
    operationKind: intent.isReleasingVolumes === true ? "stop" : operation.kind,
    operationTimeMs: operation.timeMs,
    imageDigest: intent.imageDigest,
    ...(intent.isImageShared ? { isImageShared: true } : {}),
    imageDiskBytes: intent.imageDiskBytes,
    ...(intent.rootResetTimeMs !== undefined && { rootResetTimeMs: intent.rootResetTimeMs }),
    ...(intent.desiredState === "deleted" && intent.purgeTimeMs !== undefined && { purgeTimeMs: intent.purgeTimeMs }),
    ...(intent.formerVolumes && { formerVolumes: intent.formerVolumes }),
    epoch,
  };
}

/** A VM takes its completion from node to node, also if one of them is lost before it has reported anything. */
export function completionOn(view: StoreView, nodeId: string, intent: VmIntent): VmCompletion | undefined {
  if (intent.desiredState === "stopped") return undefined;
  const reported = view.status(nodeId, intent.id)?.value.completion;
  const assigned = view.assignment(nodeId, intent.id)?.value.completion;
  return [reported, assigned].find((completion) => completion?.generation === intent.generation);
}

/**
 * Tells a node to give up a VM that it has reported as an orphan. A node can report any ID, so this has none of the VM's
 * settings but its disks, by which the node knows what to set aside.
 */
export function planOrphanRemoval(intent: VmIntent, cause: TraceContext | undefined, epoch: number): VmAssignment {
  const { rootDisk, disks } = intent.spec;
  const spec = { ...unknownSpec, rootDisk, disks };
  const assignment = planAssignment({ ...intent, spec, imageDigest: "" }, cause, epoch);
  return { ...assignment, desiredState: "deleted", force: true };
}

/** The operation that decided the desired state. Every intent has at least the creation. */
export function newestOperation(intent: VmIntent): VmOperation {
  return intent.operations.find(({ kind }) => kind !== "update") ?? creationOf(intent);
}
