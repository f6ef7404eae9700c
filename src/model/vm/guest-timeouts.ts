/**
 * Decides how long guests may take to boot and to shut down. The defaults depend on the node and on the image, so the
 * spec has 0 unless the user has chosen a time.
 */
import type { Accelerator, VmAssignment } from "./vm.ts";

type Guest = Pick<VmAssignment, "spec" | "imageDiskBytes">;

const BOOT_MS = 120_000;
const STOP_MS = 15_000;
/** systemd gives each service 90 seconds. A guest that is killed earlier may lose data. */
const SYSTEM_STOP_MS = 120_000;
/** The last part of a stop timeout is for the guest to write its data to the disks, after it has killed its program. */
const SYNC_MS = 3_000;
/** With KVM, cloud images boot within 30 seconds. Without it, they need minutes, as do small guests on a busy machine. */
const SLOWDOWN_OF_EMULATION = 5;

/** Unless the VM has a stop timeout, the program of a container image gets this time to end, as in Docker. */
export const USUAL_GRACE_PERIOD_MS = 10_000;

export function bootTimeoutOf({ spec }: Pick<Guest, "spec">, accelerator: Accelerator | undefined): number {
  return spec.bootTimeoutMs || BOOT_MS * slowdownOf(accelerator);
}

export function stopTimeoutOf({ spec, imageDiskBytes }: Guest, accelerator: Accelerator | undefined): number {
  return spec.stopTimeoutMs || (imageDiskBytes > 0 ? SYSTEM_STOP_MS * slowdownOf(accelerator) : STOP_MS);
}

/** Returns the milliseconds that the program of a container gets to end. That is at least half of the stop timeout. */
export function gracePeriodOf(stopTimeoutMs: number, accelerator: Accelerator | undefined): number {
  return Math.max(stopTimeoutMs / 2, stopTimeoutMs - SYNC_MS * slowdownOf(accelerator));
}

function slowdownOf(accelerator: Accelerator | undefined): number {
  return accelerator === "tcg" ? SLOWDOWN_OF_EMULATION : 1;
}
