/** Holds the values of one VM's secrets in memory, so that a guest that has crashed restarts without the control plane. */
import { refuseLostSettings } from "#model/secret/lost-settings.ts";
import { hasSecrets, secretSourcesOf, type SecretValues } from "#model/secret/vm-secrets.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { ControlPlane } from "../control-plane.ts";

export interface HeldSecrets {
  /** Resolves with undefined if the VM has none. @throws as `ControlPlane.readVmSecrets` and `refuseLostSettings` */
  read(assignment: VmAssignment): Promise<SecretValues | undefined>;
  forget(): void;
}

export function createHeldSecrets(readVmSecrets: ControlPlane["readVmSecrets"]): HeldSecrets {
  let held: { readonly key: string; readonly values: SecretValues } | undefined;
  return {
    async read({ vmId, vmName, owner, generation, spec, secretVersions, restartGeneration, recoveryTimeMs }) {
      refuseLostSettings(spec, vmName, owner);
      if (!hasSecrets(spec)) return undefined;
      // After a recovery, or in a new secret with the same name, a version may stand for another value.
      const key = JSON.stringify([secretSourcesOf({ spec, secretVersions }), restartGeneration, recoveryTimeMs]);
      if (held?.key !== key) held = { key, values: await readVmSecrets(vmId, generation) };
      return held.values;
    },
    forget: () => void (held = undefined),
  };
}
