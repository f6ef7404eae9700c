/** Changes the snapshots of a VM on this node and on its copy, unless it is on its way to another one or may start there without them. */
import { vmSnapshot } from "#gen/telemetry/spans.ts";
import { mayStartWithoutDisks } from "../rules/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import { isSender } from "#model/vm/vm-migration.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { requireSteadyVolumes, type SnapshotChange, type VmSnapshot } from "../rules/vm-snapshot.ts";
import { guestSpecOf, volumeDisksOf } from "../rules/vm-volumes.ts";
import { areDisksIdle } from "./claim-disks.ts";
import type { VmEnvironment } from "#agent/vm/vm-environment.ts";
import type { VmCopies } from "./vm-copies.ts";

/** @throws BlixardError SNAPSHOT_UNSUPPORTED, VM_STATE_CONFLICT; errors of `Runtime.changeSnapshots` */
export async function changeVmSnapshots(
  { runtime, vmTelemetry }: Pick<VmEnvironment, "runtime" | "vmTelemetry">,
  copies: Pick<VmCopies, "change">,
  assignment: VmAssignment,
  change: SnapshotChange,
): Promise<VmSnapshot> {
  const attributes = {
    ...vmTelemetry.identify(assignment),
    "blixard.snapshot.operation": change.kind,
    "blixard.snapshot.name": change.name,
    "blixard.operation.id": change.operationId,
  };
  return vmTelemetry.telemetry.tracing.span(vmSnapshot, { attributes }, async () => {
    checkSnapshotChange(assignment, change.kind);
    const { vmId, spec } = assignment;
    // If it is repeated without the copy, the operation ID prevents a second change.
    return copies.change("a change of the snapshots", async (copy) => {
      if (await areDisksIdle(runtime.diskSets, assignment)) throw disksNotReady(assignment);
      for (const disk of volumeDisksOf(guestSpecOf(spec))) await runtime.volumes.adopt(vmId, disk);
      return runtime.changeSnapshots(vmId, change, copy);
    });
  });
}

/** @throws BlixardError SNAPSHOT_UNSUPPORTED, VM_STATE_CONFLICT */
function checkSnapshotChange(assignment: VmAssignment, kind: SnapshotChange["kind"]): void {
  const { vmName, spec } = assignment;
  if (isSender(assignment) || assignment.role === "receiver") {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${vmName} is moving to another node`, {
      field: "vm",
      hint: `Try again when it is there: \`blixard vm watch ${vmName}\`.`,
    });
  }
  if (kind === "delete") return;
  if (kind === "create" && mayStartWithoutDisks(spec)) throw refuseSnapshot(assignment);
  requireSteadyVolumes({ ...assignment, name: vmName, disks: volumeDisksOf(spec) });
}

/** If the VM started on another node, its snapshots would be lost, although its user never agreed to that. */
function refuseSnapshot({ vmName, spec }: VmAssignment): BlixardError {
  if (spec.disks.length === 0 && spec.rootDisk === "ephemeral") {
    const disk = "--disk name=data,size=1GiB,persistent --on-node-loss hold";
    return new BlixardError("SNAPSHOT_UNSUPPORTED", `VM ${vmName} has no persistent disk`, {
      field: "vm",
      hint: `Snapshots save disks. Add one: \`blixard vm update ${vmName} ${disk}\`.`,
    });
  }
  return new BlixardError("SNAPSHOT_UNSUPPORTED", `VM ${vmName} may start on another node, without its snapshots`, {
    field: "vm",
    hint: `Stop it, and let it stay on its node: \`blixard vm update ${vmName} --on-node-loss hold\`.`,
  });
}

function disksNotReady({ vmName }: VmAssignment): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `the disks of VM ${vmName} are not back from the trash yet`, {
    field: "vm",
    hint: `Try again in a moment. \`blixard vm get ${vmName}\` shows its state.`,
  });
}
