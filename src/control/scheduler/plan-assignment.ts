/** Creates the assignment for a node from the intent and the placement, with the trace context of the cause. Pure. */
import type { TraceContext } from "#base/trace-context.ts";
import type { VmAssignment, VmIntent, VmOperation } from "#model/vm/vm.ts";
import { creationOf } from "#model/vm/vm-history.ts";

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

/** The operation that decided the desired state. Every intent has at least the creation. */
export function newestOperation(intent: VmIntent): VmOperation {
  return intent.operations.find(({ kind }) => kind !== "update") ?? creationOf(intent);
}
