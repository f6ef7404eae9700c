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

export function groupAttributes({ project, name }: { readonly project: string; readonly name: string }) {
  return { "blixard.project.name": project, "blixard.group.name": name };
}

/** The group or the job that a VM belongs to. */
export interface OwnerIdentity {
  readonly kind: string;
  readonly name: string;
  readonly version: number;
}

export function ownerAttributes(owner: OwnerIdentity | undefined) {
  return {
    ...(owner?.kind === "group" && { "blixard.group.name": owner.name, "blixard.group.version": owner.version }),
    ...(owner?.kind === "job" && { "blixard.job.name": owner.name, "blixard.job.run": owner.version }),
  };
}
