/**
 * Decides which VMs continue from a guest that this node prepares, instead of booting:
 *  - VMs of a template that was made from an image, if its saved guest cannot continue on this node;
 *  - VMs of an image, with `runtime.warm_start`.
 */
import { createHash } from "node:crypto";
import { bootsKernel, type MaterializedImage } from "#model/image/image.ts";
import { sharedSettings } from "#model/image/template.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { type BareMachine, findDifferences, type MachineHost } from "../plan/machine-compatibility.ts";
import { agentBuildSum } from "../seed/agent-program.ts";
import { hasSecrets } from "#model/secret/vm-secrets.ts";

export interface PreparedGuestInput {
  readonly image: MaterializedImage;
  readonly spec: VmSpec;
  readonly host: MachineHost;
  /** The VM gets this machine on this node if it boots. */
  readonly offered: BareMachine;
  readonly warmStart: boolean;
}

/**
 * Returns a key that is the same for all VMs that can continue from the same prepared guest. Undefined: the VM needs
 * none.
 */
export function planPreparedGuest({ image, spec, host, offered, warmStart }: PreparedGuestInput): string | undefined {
  const { guest } = image;
  const isWanted =
    guest === undefined
      ? // User data may do something different in each VM, and programs expect their secrets when they start.
        warmStart && spec.userData === "" && !hasSecrets(spec)
      : guest.fromImage && findDifferences(guest.machine, host).length > 0;
  if (!isWanted || !canBeSaved(image, spec)) return undefined;
  // The clock is compared later, with a tolerance.
  const machine = { ...offered, tscKhz: 0 };
  const runtime = image.usesNodeKernel === true ? host.capabilities.guestRuntime : undefined;
  // Guests with cloud-init get the agent from the node.
  const identity = JSON.stringify([image.digest, sharedSettings(spec), machine, agentBuildSum, runtime]);
  return createHash("sha256").update(identity).digest("hex");
}

function canBeSaved(image: MaterializedImage, spec: VmSpec): boolean {
  const hasUefi = !bootsKernel(image) && image.disk?.firmware === "uefi";
  // A guest that belongs to no VM has no address in a private network.
  if (spec.network.kind === "private") return false;
  return (spec.guestAgent ?? image.guestAgent) && spec.disks.length + spec.programs.length === 0 && !hasUefi;
}
