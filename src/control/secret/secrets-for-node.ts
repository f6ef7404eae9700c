/** Decides which values of secrets a node gets. It reads the cache, so guests can start without a quorum. Pure. */
import { BlixardError } from "#base/errors.ts";
import { readSecretForVm } from "#kinds/declared/secret/secret.ts";
import { type SecretValues, secretValuesOf } from "#model/secret/vm-secrets.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

/** @throws BlixardError VM_NOT_ON_NODE, SECRET_UNAVAILABLE */
export function secretsForNode(view: StoreView, nodeId: string, vmId: string, generation: number): SecretValues {
  const assignment = view.assignment(nodeId, vmId)?.value;
  if (assignment?.generation !== generation || !needsGuest(assignment)) {
    throw new BlixardError("VM_NOT_ON_NODE", `the server does not know that ${nodeId} has to run the VM`);
  }
  const { project, vmName, spec, secretVersions } = assignment;
  return secretValuesOf(spec, (name) => {
    const version = secretVersions?.[name] ?? 0;
    const value = readSecretForVm(view, project, name, version);
    if (value !== undefined) return value;
    const restart = assignment.owner === undefined ? `, then run \`blixard vm restart ${vmName}\`` : "";
    throw new BlixardError("SECRET_UNAVAILABLE", `the cluster does not have version ${version} of secret ${name}`, {
      hint: `Set a value with \`blixard secret update ${name}\`${restart}.`,
    });
  });
}

/** The target of a migration needs the values to mask them. It gets the guest's memory anyway. */
function needsGuest({ role, desiredState }: VmAssignment): boolean {
  return role === "receiver" || (role === "primary" && (desiredState === "running" || desiredState === "paused"));
}
