/** Describes what QEMU is started with for a VM, and the descriptors that the guardian opens for it. Pure. */
import type { PublishedPort } from "#model/vm/vm-network.ts";
import type { Device } from "#process/jail/own-devices.ts";
import type { DiskBase, DiskFirmware, DiskFormat, GuestDevices } from "#model/image/image.ts";
import type { GuestLease } from "#network/guest-interface.ts";
import type { DiskAccess } from "../host/host-io.ts";
import type { ImageDisk } from "./image-disks.ts";

/** Channel of Blixard's agent. */
export const AGENT_CHANNEL = "agent";
/** Channel of the QEMU guest agent. */
export const QEMU_AGENT_CHANNEL = "qemu-agent";
export const FIRST_DESCRIPTOR = 3;

/** Variables of the guest's UEFI, relative to the working directory. */
export const UEFI_VARIABLES = "uefi-variables.fd";

export interface QemuPlan {
  readonly vmId: string;
  readonly vmName: string;
  readonly hostname: string;
  readonly accelerator: "kvm" | "tcg";
  readonly machineType: "q35" | "microvm";
  /** See `processor.ts`. */
  readonly cpu: string;
  /** See `address-width.ts`. */
  readonly addressBits?: number | undefined;
  /** Version of QEMU whose machine a saved guest knows. Undefined: that of this QEMU. */
  readonly machineVersion?: string | undefined;
  /** QEMU opens the file with a saved state by its name. Otherwise, it only accepts the descriptor. */
  readonly opensStateFiles?: boolean;
  /** QEMU can map the memory of a template from a file that it may not write. */
  readonly opensMemoryReadOnly?: boolean;
  readonly vcpus: number;
  readonly memoryBytes: number;
  readonly kernel: { readonly hasInitrd: boolean } | undefined;
  /** Firmware that boots the first disk if there is no kernel. */
  readonly firmware: DiskFirmware;
  readonly disks: readonly QemuDisk[];
  /** The roots of further programs lie on these disks, which nobody writes to. Their order is that of `imagesOfPrograms`. */
  readonly programDisks?: readonly DiskBase[];
  /** A guest with the node's runtime has these instead. */
  readonly imageDisks?: readonly ImageDisk[];
  /** Undefined: as QEMU does by default. */
  readonly diskAccess?: DiskAccess | undefined;
  readonly network: QemuNetwork | undefined;
  readonly devices: GuestDevices;
  readonly traceparent: string | undefined;
  /** One of the opened files contains a W3C baggage header. */
  readonly hasBaggage: boolean;
  /** One of the opened files contains the command that says whether the guest is ready. */
  readonly hasReadyCommand?: boolean;
  /** The guest is ready when the health check of its container image has passed. */
  readonly hasHealthCheck?: boolean;
  /** One of the opened files contains the plan for the programs of a container image. */
  readonly hasGuestPlan?: boolean;
  /** One of the opened files contains their settings for the runtime of 0.2.0. */
  readonly hasContainerSettings?: boolean;
  /** One of the opened files is an archive with the user's files. */
  readonly hasFiles?: boolean;
  /** The guest waits until its agent has received its secrets. */
  readonly hasSecrets?: boolean;
  /** The disks that the guest has to find or mount when it boots, as `guestDiskWord` writes them. */
  readonly guestDisks?: readonly string[];
  /** One of the opened files contains data for cloud-init. Such guests may also have the QEMU guest agent. */
  readonly hasSeed: boolean;
  /** The guest's agent leaves the OTLP ports to its programs. */
  readonly keepsOtlpPorts?: boolean;
  readonly hasFrequentMetrics?: boolean | undefined;
  /** The guest continues from a saved state. Otherwise it boots. */
  readonly memory?: SavedMemory | undefined;
}

/**
 * The memory of a saved guest is in its state (`state`), in a file that other guests share and that their writes do not
 * change (`private`), or on another host, which sends it (`arriving`).
 */
export type SavedMemory =
  | { readonly kind: "state" | "arriving" | "private" }
  | { readonly kind: "shared"; /** Relative to the working directory. */ readonly fileName: string };

export interface QemuDisk {
  /** Serial number in the guest, at most 20 characters. */
  readonly name: string;
  /** The name is relative to the working directory. */
  readonly fileName: string;
  readonly format: DiskFormat;
  /** Image below an overlay, one of the opened files. */
  readonly base: Omit<DiskBase, "path"> | undefined;
  /** QEMU makes it this large before the guest starts, because only the confined QEMU may open it. */
  readonly growToBytes?: number;
  /** The SCSI target of a volume. Volumes come after the other disks, in the order of their names. */
  readonly slot?: number;
}

export type QemuNetwork =
  | {
      readonly kind: "user";
      readonly macAddress: string;
      readonly forwards: readonly PublishedPort[];
      readonly egress?: boolean;
      /** A guest with egress gets those of the host. */
      readonly searchDomains?: readonly string[];
      /** Machines outside that have an address in the range of the user network. */
      readonly outsideNeighbors?: readonly string[];
      /** This tap leads to a network of the VM's own, which does the work instead of QEMU. */
      readonly interfaceName?: string;
    }
  | {
      readonly kind: "tap";
      readonly macAddress: string;
      readonly interfaceName: string;
      /** Only a private network sets the MTU. The guest learns it from the device. */
      readonly mtuBytes?: number;
      /** Only a private network has leases. A guest from a template gets it with its identity. */
      readonly lease?: GuestLease;
    };

/** Channels that the guardian holds, in the order of their descriptors. */
export function planChannels({ hasSeed }: Pick<QemuPlan, "hasSeed">): readonly string[] {
  return ["qmp", AGENT_CHANNEL, ...(hasSeed ? [QEMU_AGENT_CHANNEL] : [])];
}

export function usesUefi({ kernel, firmware }: QemuPlan): boolean {
  return kernel === undefined && firmware === "uefi";
}

/** The files that the guardian must open for this plan, in the order of their descriptors. */
export function planOpenedFiles(plan: QemuPlan) {
  const { kernel, memory } = plan;
  const files = [
    usesUefi(plan) && "uefi",
    kernel !== undefined && memory === undefined && "kernel",
    kernel?.hasInitrd && memory === undefined && "initrd",
    plan.disks.some((disk) => disk.base !== undefined) && "disk",
    plan.hasBaggage && "baggage",
    plan.hasReadyCommand && "readyCommand",
    plan.hasContainerSettings && "container",
    plan.hasGuestPlan && "guestPlan",
    plan.hasSeed && "seed",
    plan.hasFiles && "filesArchive",
    memory?.kind === "private" && "memory",
    memory !== undefined && memory.kind !== "arriving" && "devices",
  ] as const;
  return files.filter((file) => typeof file === "string");
}

type OpenedFile = ReturnType<typeof planOpenedFiles>[number];

export function openedFile(plan: QemuPlan, file: OpenedFile): string {
  return `/proc/self/fd/${descriptorOf(plan, file)}`;
}

/** Refers to one of the opened files. */
export function descriptorOf(plan: QemuPlan, file: OpenedFile): number {
  return FIRST_DESCRIPTOR + planChannels(plan).length + planOpenedFiles(plan).indexOf(file);
}

/** The devices of the host that QEMU opens. */
export function planHostDevices(plan: Pick<QemuPlan, "accelerator"> & Partial<QemuPlan>): Device[] {
  const devices: Device[] = plan.accelerator === "kvm" ? ["kvm"] : [];
  if (plan.network?.interfaceName === undefined) return devices;
  return plan.devices?.vhost === true ? [...devices, "net/tun", "vhost-net"] : [...devices, "net/tun"];
}
