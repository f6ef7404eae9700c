/** Reports that a VM of a lost node or a failed drive was given to the node with its copy. */
import { vmTakeover } from "#gen/telemetry/events.ts";
import { vmTakeovers } from "#gen/telemetry/metrics.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import type { VmDiskCopy } from "#model/vm/vm-placement.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { isLeased } from "../rules/copy-lease.ts";

/** Without this, the first takeover would not show as an increase. */
export function showTakeovers({ metrics }: Telemetry): void {
  for (const lease of ["copy", "node"] as const) metrics.bind(vmTakeovers, { "blixard.vm.lease": lease });
}

/** @param trace is that of the move, which also has the boot on the new node */
export function reportTakeover(telemetry: Telemetry, intent: VmIntent, copy: VmDiskCopy, trace: TraceContext): void {
  const { fromNodeId, toNodeId } = copy;
  const lease = { "blixard.vm.lease": isLeased(copy) ? "copy" : "node" } as const;
  const nodes = { "blixard.node.id": fromNodeId, "blixard.vm.target_node": toNodeId };
  const message = `${toNodeId} takes VM ${intent.name} over from ${fromNodeId}, and starts it from its copy of the disks`;
  telemetry.metrics.bind(vmTakeovers, lease).add(1, trace);
  telemetry.tracing.run(trace, () =>
    telemetry.logger.event(vmTakeover, message, { ...intentAttributes(intent), ...nodes, ...lease }),
  );
}
