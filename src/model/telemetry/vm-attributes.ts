/** Defines the attributes by which every signal names a VM. */

export interface VmIdentity {
  readonly vmId: string;
  readonly vmName: string;
  readonly project: string;
}

export function vmAttributes({ vmId, vmName, project }: VmIdentity) {
  return { "blixard.vm.id": vmId, "blixard.vm.name": vmName, "blixard.project.name": project };
}

export function intentAttributes({
  id,
  name,
  project,
}: {
  readonly id: string;
  readonly name: string;
  readonly project: string;
}) {
  return vmAttributes({ vmId: id, vmName: name, project });
}
