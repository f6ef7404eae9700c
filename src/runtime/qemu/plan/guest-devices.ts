/**
 * The devices that not every guest has. A guest that continues must find exactly those that it was saved with. Pure.
 *
 * Volumes are SCSI disks. A PCI device can only be added to a running guest behind a bridge, which the ACPI tables of a
 * microvm do not describe. One virtio-scsi controller takes disks on every machine, and their addresses do not depend
 * on the order in which they came, so a guest can move afterwards. The demo guest loads the drivers only when it gets a
 * volume.
 */
import { createHash } from "node:crypto";
import { type GuestDevices, type SavedMachine, supportsPrograms } from "#model/image/image.ts";
import type { VmSpec } from "#model/vm/vm.ts";

export interface DeviceInput {
  readonly spec: Pick<VmSpec, "vcpus" | "network" | "watchdog">;
  readonly image: { readonly commandLine: string };
  readonly instanceId: string;
  readonly machineType: "q35" | "microvm";
  /** Guests may use the kernel's vhost-net. */
  readonly hasVhost: boolean;
  /** Undefined: the guest boots. */
  readonly saved:
    | { readonly machine: Pick<SavedMachine, "devices">; readonly memory: "private" | "state" | "arriving" }
    | undefined;
}

export const SCSI_CONTROLLER = "scsi";
export const BALLOON_PATH = "/machine/peripheral/balloon";
/** Each queue costs the host a thread and descriptors. */
const MAXIMUM_NETWORK_QUEUES = 8;

export function planDevices({ spec, image, instanceId, machineType, hasVhost, saved }: DeviceInput): GuestDevices {
  if (saved !== undefined) {
    const { devices } = saved.machine;
    const isClone = saved.memory === "private";
    const isRenewed = isClone && devices.generationId !== "";
    return {
      ...devices,
      // With it, a guest could make holes in the memory file of its template, whatever the template claims to have.
      balloon: devices.balloon && !isClone,
      generationId: isRenewed ? generationIdOf(instanceId) : devices.generationId,
      // QEMU offers all features of vhost itself, but not the other way round.
      vhost: devices.vhost && hasVhost,
    };
  }
  return {
    balloon: true,
    // Every boot gets a new one, because its disks may be a snapshot, a copy or older ones. The ACPI tables of a microvm
    // do not describe this device.
    generationId: machineType === "q35" ? generationIdOf(instanceId) : "",
    watchdog: spec.watchdog === true,
    networkQueues: networkQueuesOf({ spec, saved }),
    vhost: hasTap(spec) && hasVhost,
    ...(supportsPrograms(image) && { outputPort: true }),
  };
}

export function networkQueuesOf({ spec, saved }: Pick<DeviceInput, "spec" | "saved">): number {
  if (saved !== undefined) return saved.machine.devices.networkQueues;
  return hasTap(spec) ? Math.min(spec.vcpus, MAXIMUM_NETWORK_QUEUES) : 1;
}

function hasTap({ network }: DeviceInput["spec"]): boolean {
  return network.kind === "bridge" || network.kind === "private";
}

function generationIdOf(instanceId: string): string {
  const hex = createHash("sha256").update(`generation ${instanceId}`).digest("hex");
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5");
}

/** These come after all other devices, and the balloon is the last, so that others keep their PCI addresses without it. */
export function deviceArguments({ generationId, watchdog, balloon }: GuestDevices): readonly string[] {
  return [
    // A saved one comes from outside, and a comma in it would begin another option.
    ...(generationId === "" ? [] : [`vmgenid,guid=${generationId.replaceAll(",", "")}`]),
    // It resets the machine, which ends QEMU.
    ...(watchdog ? ["i6300esb"] : []),
    // Volumes are attached to it. The number of its queues would follow the processors, and each takes memory of the guest.
    `virtio-scsi-pci,id=${SCSI_CONTROLLER},num_queues=1`,
    ...(balloon ? ["virtio-balloon-pci,id=balloon,free-page-reporting=on"] : []),
  ].flatMap((device) => ["-device", device]);
}

/** Returns what to append to the options of any tap (`-netdev`) and of its interface in the guest (`-device`). */
export function tapOptions({ networkQueues, vhost }: GuestDevices): { netdev: string; device: string } {
  const hasQueues = networkQueues > 1;
  return {
    netdev: `${vhost ? ",vhost=on" : ""}${hasQueues ? `,queues=${networkQueues}` : ""}`,
    // An interrupt for each direction of each queue, one for the control queue, and one for the configuration.
    device: hasQueues ? `,mq=on,vectors=${2 * networkQueues + 2}` : "",
  };
}
