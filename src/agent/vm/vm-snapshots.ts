/** Changes the snapshots of a VM on this node, unless it is on its way to another one or may start there without them. */
import { vmSnapshot } from "#gen/telemetry/spans.ts";
import { mayStartElsewhere } from "#model/vm/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import { isReceiver, isSender } from "#model/vm/vm-migration.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { SnapshotChange, VmSnapshot } from "#model/vm/vm-snapshot.ts";
import type { VmEnvironment } from "./vm-environment.ts";

/** @throws BlixardError SNAPSHOT_UNSUPPORTED, VM_STATE_CONFLICT; errors of `Runtime.changeSnapshots` */
export async function changeVmSnapshots(
  { runtime, vmTelemetry }: Pick<VmEnvironment, "runtime" | "vmTelemetry">,
  assignment: VmAssignment,
  change: SnapshotChange,
): Promise<VmSnapshot> {
  const attributes = {
    ...vmTelemetry.identify(assignment),
    "blixard.snapshot.operation": change.kind,
    "blixard.snapshot.name": change.name,
    "blixard.operation.id": change.operationId,
  };
  return vmTelemetry.telemetry.tracing.span(vmSnapshot, { attributes }, () => {
    checkSnapshotChange(assignment, change.kind);
    return runtime.changeSnapshots(assignment.vmId, change);
  });
}

/** @throws BlixardError SNAPSHOT_UNSUPPORTED, VM_STATE_CONFLICT */
function checkSnapshotChange(assignment: VmAssignment, kind: SnapshotChange["kind"]): void {
  const { vmName, spec } = assignment;
  if (isSender(assignment) || isReceiver(assignment)) {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${vmName} is moving to another node`, {
      field: "vm",
      hint: `Try again when it is there: \`blixard vm watch ${vmName}\`.`,
    });
  }
  if (kind === "create" && mayStartElsewhere(spec)) throw refuseSnapshot(assignment);
}

/** If the VM started on another node, its snapshots would be lost, although its user never agreed to that. */
function refuseSnapshot({ vmName, spec }: VmAssignment): BlixardError {
  if (spec.diskCopies > 1) {
    return new BlixardError("SNAPSHOT_UNSUPPORTED", `VM ${vmName} has two copies of its disks, and no snapshots`, {
      field: "vm",
      hint: "Only one of the copies would contain them. Back up the data inside the guest, or use a VM with one copy.",
    });
  }
  if (spec.disks.length === 0 && spec.rootDisk === "ephemeral") {
    const disk = "--disk name=data,size=1GiB,persistent --on-node-loss hold";
    return new BlixardError("SNAPSHOT_UNSUPPORTED", `VM ${vmName} has no persistent disk`, {
      field: "vm",
      hint: `Snapshots save disks. Add one, and restart the VM: \`blixard vm update ${vmName} ${disk}\`.`,
    });
  }
  return new BlixardError("SNAPSHOT_UNSUPPORTED", `VM ${vmName} may start on another node, without its snapshots`, {
    field: "vm",
    hint: `Stop it, and let it stay on its node: \`blixard vm update ${vmName} --on-node-loss hold\`.`,
  });
}
