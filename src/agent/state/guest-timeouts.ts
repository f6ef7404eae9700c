/** How long guests may take to boot and to shut down. Only the defaults depend on the machine and the image. */
import type { Accelerator, VmAssignment } from "#model/vm/vm.ts";
import { vmFields } from "#model/vm/vm-fields.ts";

type Guest = Pick<VmAssignment, "spec" | "imageDiskBytes">;

/** With KVM, cloud images boot within 30 seconds. Without it, they need minutes, as do small guests on a busy machine. */
const SLOWDOWN_OF_EMULATION = 5;
/** systemd gives each service 90 seconds. A guest that is killed earlier may lose data. */
const SYSTEM_STOP_MS = 120_000;

export function bootTimeoutOf({ spec }: Pick<Guest, "spec">, accelerator: Accelerator | undefined): number {
  const isDefault = spec.bootTimeoutMs === vmFields.bootTimeoutMs.default;
  return isDefault ? spec.bootTimeoutMs * slowdownOf(accelerator) : spec.bootTimeoutMs;
}

export function stopTimeoutOf({ spec, imageDiskBytes }: Guest, accelerator: Accelerator | undefined): number {
  const isDefault = spec.stopTimeoutMs === vmFields.stopTimeoutMs.default;
  return isDefault && imageDiskBytes > 0 ? SYSTEM_STOP_MS * slowdownOf(accelerator) : spec.stopTimeoutMs;
}

function slowdownOf(accelerator: Accelerator | undefined): number {
  return accelerator === "tcg" ? SLOWDOWN_OF_EMULATION : 1;
}
