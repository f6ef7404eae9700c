/**
 * Creates QEMU's command line for a VM. Pure.
 *
 * Only the VM's own disks have paths, which are relative to its working directory. Everything else is passed as open
 * descriptors, in the order that the guardian guarantees: channels, files.
 *
 * Every user of the host can read these arguments with `ps`, so they contain no secrets. QEMU waits for the kernel
 * command line on its monitor (`-preconfig`) before it creates the machine, and reads baggage from a file.
 */
import { HOST_CPU, isHostCpu, TCG_CPU } from "#model/cluster/processor.ts";
import type { DiskFirmware, DiskFormat, GuestDevices } from "#model/image/image.ts";
import type { GuestLease } from "#network/guest-interface.ts";
import type { DiskAccess } from "../host/host-io.ts";
import { settingsServiceStrings } from "../seed/guest-settings-service.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { deviceArguments, noDevices, SCSI_CONTROLLER, tapOptions } from "./guest-devices.ts";

/** Channel of Blixard's agent. */
export const AGENT_CHANNEL = "agent";
/** Channel of the QEMU guest agent. */
export const QEMU_AGENT_CHANNEL = "qemu-agent";
const FIRST_DESCRIPTOR = 3;
const QMP_DESCRIPTOR = FIRST_DESCRIPTOR;

/** Variables of the guest's UEFI, relative to the working directory. */
export const UEFI_VARIABLES = "uefi-variables.fd";

export interface QemuPlan {
  readonly vmId: string;
  readonly vmName: string;
  /** Memory of the guest. */
  readonly hostname: string;
  readonly accelerator: "kvm" | "tcg";
  readonly machineType: "q35" | "microvm";
  /** See `processor.ts`. Absent in plans of older versions, which had one processor for each accelerator. */
  readonly cpu?: string;
  /** Version of QEMU whose machine a saved guest knows. Undefined: that of this QEMU. */
  readonly machineVersion?: string | undefined;
  /** QEMU opens the file with a saved state by its name. Otherwise, it only accepts the descriptor. */
  readonly opensStateFiles?: boolean;
  readonly vcpus: number;
  readonly memoryBytes: number;
  readonly kernel: { readonly hasInitrd: boolean } | undefined;
  /** Firmware that boots the first disk if there is no kernel. */
  readonly firmware: DiskFirmware;
  readonly disks: readonly QemuDisk[];
  /** Undefined: as QEMU does by default. */
  readonly diskAccess?: DiskAccess | undefined;
  /** The disks have an I/O thread. */
  readonly hasDiskThread?: boolean;
  readonly network: QemuNetwork | undefined;
  /** Undefined: none of them. */
  readonly devices?: GuestDevices | undefined;
  readonly traceparent: string | undefined;
  /** One of the opened files contains a W3C baggage header. */
  readonly hasBaggage: boolean;
  /** One of the opened files contains the command that says whether the guest is ready. */
  readonly hasReadyCommand?: boolean;
  /** One of the opened files contains settings for the program of a container image. */
  readonly hasContainerSettings?: boolean;
  /** The disks that the guest has to find or mount when it boots, as `guestDiskWord` writes them. */
  readonly guestDisks?: readonly string[];
  /** One of the opened files contains data for cloud-init. Such guests may also have the QEMU guest agent. */
  readonly hasSeed: boolean;
  /** The guest may serve ssh. */
  readonly hasSsh: boolean;
  /** The guest's agent leaves the OTLP ports to its programs. */
  readonly keepsOtlpPorts?: boolean;
  /** The guest continues from a saved state. Otherwise it boots. */
  readonly memory?: SavedMemory | undefined;
}

/**
 * Where the memory of the saved guest is. `state`: in its state. `private`: in a file that other guests share, which
 * their writes do not change. `arriving`: on another host, which sends it.
 */
export type SavedMemory =
  | { readonly kind: "state" }
  | { readonly kind: "arriving" }
  | { readonly kind: "private" }
  | { readonly kind: "shared"; /** Relative to the working directory. */ readonly fileName: string };

export interface QemuDisk {
  /** Serial number in the guest, at most 20 characters. */
  readonly name: string;
  /** Relative to the working directory. */
  readonly fileName: string;
  readonly format: DiskFormat;
  /** Image below an overlay, one of the opened files. */
  readonly base: { readonly format: DiskFormat } | undefined;
  /** QEMU makes it this large before the guest starts, because only the confined QEMU may open it. */
  readonly growToBytes?: number;
  /** The SCSI target of a volume. Volumes come after the other disks, in the order of their names. */
  readonly slot?: number;
}

export type QemuNetwork =
  | {
      readonly kind: "user";
      readonly macAddress: string;
      readonly forwards: readonly PortForward[];
      readonly egress?: boolean;
    }
  | {
      readonly kind: "tap";
      readonly macAddress: string;
      readonly interfaceName: string;
      /** Only in a private network. The guest learns it from the device. */
      readonly mtuBytes?: number;
      /** Only in a private network. A guest from a template gets it with its identity. */
      readonly lease?: GuestLease;
    };

export interface PortForward {
  readonly protocol: "tcp" | "udp";
  readonly hostAddress: string;
  readonly hostPort: number;
  readonly guestPort: number;
}

// Cache for translated code, per guest. QEMU's default is up to 1 GiB.
const TCG_CACHE_MIB = 256;
const MEBIBYTE = 1024 * 1024;
const STATE_FILE_SET = 1;
// With KVM, a microvm has no real-time clock by default, and Linux then waits for one for 5 s.
const MICROVM = "microvm,pcie=on,rtc=on";
// Named models have addresses of 40 bits, which must also reach the devices above the memory.
const MAXIMUM_MEMORY_OF_MODELS = 512 * 1024 * MEBIBYTE;
/** Serves the disks, so that they do not wait for the monitor and the other devices. */
const DISK_THREAD = "disk-thread";

/** No name of a disk contains a dot. The name of a node has at most 31 characters. */
const VOLUME_SUFFIX = ".v";

/** Channels that the guardian holds, in the order of their descriptors. */
export function planChannels({ hasSeed }: Pick<QemuPlan, "hasSeed">): readonly string[] {
  return ["qmp", AGENT_CHANNEL, ...(hasSeed ? [QEMU_AGENT_CHANNEL] : [])];
}

export function planQemuArguments(plan: QemuPlan): string[] {
  return [
    ...option("-name", plan.vmName, ...uuidArguments(plan.vmId)),
    ...option("-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-S", "-preconfig"),
    ...option("-action", "panic=shutdown"),
    ...machineArguments(plan),
    ...uefiArguments(plan),
    ...option("-smp", String(plan.vcpus), "-m", `${plan.memoryBytes / MEBIBYTE}M`),
    ...memoryArguments(plan),
    ...option("-chardev", "stdio,id=serial,signal=off", "-serial", "chardev:serial"),
    ...option("-chardev", `socket,id=qmp,fd=${QMP_DESCRIPTOR}`, "-qmp", "chardev:qmp"),
    ...option("-device", "virtio-serial-pci,max_ports=8"),
    ...guestChannelArguments(plan),
    ...option("-device", "pvpanic-pci"),
    ...option("-object", "rng-builtin,id=rng", "-device", "virtio-rng-pci,rng=rng"),
    ...networkArguments(plan),
    ...(plan.hasDiskThread === true && plan.disks.length > 0 ? option("-object", `iothread,id=${DISK_THREAD}`) : []),
    ...plan.disks.flatMap((disk, index) => (disk.slot === undefined ? diskArguments(plan, disk, index) : [])),
    ...seedArguments(plan),
    ...deviceArguments(plan.devices ?? noDevices),
    ...plan.disks.flatMap((disk) => (disk.slot === undefined ? [] : volumeArguments(plan, disk))),
    ...kernelArguments(plan),
    ...firmwareArguments(plan),
    ...option("-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"),
  ];
}

/** Each item is one option with its value. */
function option(...words: readonly string[]): readonly string[] {
  return words;
}

/** microvm has no firmware that boots a disk. */
export function machineTypeFor(
  preferred: "q35" | "microvm",
  image: { readonly hasKernel: boolean },
): "q35" | "microvm" {
  return image.hasKernel ? preferred : "q35";
}

function uuidArguments(vmId: string): string[] {
  return /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(vmId) ? ["-uuid", vmId] : [];
}

function machineArguments(plan: QemuPlan): string[] {
  const { accelerator, machineType, machineVersion, kernel } = plan;
  // With PCI, microvm has the same devices as q35 and also reports panics. Without graphics, firmware and boot loaders
  // write to the serial console, so the log shows why a disk does not boot.
  const q35 = machineVersion === undefined ? "q35" : `pc-q35-${machineVersion}`;
  const withDisk = usesUefi(plan) ? `${q35},graphics=off,pflash0=uefi,pflash1=uefi-variables` : `${q35},graphics=off`;
  const type = machineType === "microvm" ? MICROVM : kernel === undefined ? withDisk : q35;
  const hasFile = plan.memory?.kind === "private" || plan.memory?.kind === "shared";
  const machine = hasFile ? `${type},memory-backend=${memoryNameOf(plan)}` : type;
  const accel = accelerator === "kvm" ? "kvm" : `tcg,tb-size=${TCG_CACHE_MIB}`;
  return ["-machine", machine, "-accel", accel, "-cpu", cpuArgument(plan)];
}

function cpuArgument({ accelerator, cpu, memoryBytes }: QemuPlan): string {
  // QEMU's name for all that it can emulate.
  if (accelerator === "tcg") return cpu?.replace(/^host(?=,|$)/, "max") ?? TCG_CPU;
  if (cpu === undefined || isHostCpu(cpu)) return cpu ?? HOST_CPU;
  return memoryBytes > MAXIMUM_MEMORY_OF_MODELS ? `${cpu},host-phys-bits=on` : cpu;
}

/** QEMU's default name, by which it finds the memory of a saved guest. */
function memoryNameOf({ machineType }: QemuPlan): string {
  return machineType === "microvm" ? "microvm.ram" : "pc.ram";
}

function memoryArguments(plan: QemuPlan): readonly string[] {
  const { memory, memoryBytes } = plan;
  if (memory === undefined) return [];
  const incoming = ["-incoming", "defer", ...stateFileArguments(plan)];
  if (memory.kind === "state" || memory.kind === "arriving") return incoming;
  const path = memory.kind === "shared" ? memory.fileName : openedFile(plan, "memory");
  const share = memory.kind === "shared" ? "on" : "off";
  const backend = `memory-backend-file,id=${memoryNameOf(plan)},size=${memoryBytes},mem-path=${path},share=${share}`;
  return ["-object", backend, ...incoming];
}

function stateFileArguments(plan: QemuPlan): readonly string[] {
  if (plan.opensStateFiles !== true || plan.memory?.kind === "arriving") return [];
  return ["-add-fd", `fd=${descriptorOf(plan, "devices")},set=${STATE_FILE_SET}`];
}

/** Where QEMU finds the saved state of its guest. */
export function stateAddress(plan: QemuPlan): string {
  return plan.opensStateFiles === true ? `file:/dev/fdset/${STATE_FILE_SET}` : `fd:${descriptorOf(plan, "devices")}`;
}

function usesUefi({ kernel, firmware }: QemuPlan): boolean {
  return kernel === undefined && firmware === "uefi";
}

function uefiArguments(plan: QemuPlan): string[] {
  if (!usesUefi(plan)) return [];
  const code = { driver: "file", filename: openedFile(plan, "uefi"), "read-only": true };
  const variables = { driver: "file", filename: UEFI_VARIABLES };
  return [
    ...option("-blockdev", JSON.stringify({ driver: "raw", "node-name": "uefi", "read-only": true, file: code })),
    ...option("-blockdev", JSON.stringify({ driver: "raw", "node-name": "uefi-variables", file: variables })),
  ];
}

function networkArguments(plan: QemuPlan): string[] {
  const { network } = plan;
  if (network === undefined) return [];
  const mtu = network.kind === "tap" && network.mtuBytes !== undefined ? `,host_mtu=${network.mtuBytes}` : "";
  const tap = tapOptions(plan.devices ?? noDevices);
  const device = ["-device", `virtio-net-pci,netdev=net0,mac=${network.macAddress}${mtu},romfile=${tap.device}`];
  switch (network.kind) {
    case "user": {
      const forwards = network.forwards.map(
        ({ protocol, hostAddress, hostPort, guestPort }) =>
          `,hostfwd=${protocol}:${hostAddress}:${hostPort}-:${guestPort}`,
      );
      // With egress, only the egress guard keeps the guest from the host's loopback interface.
      return [
        "-netdev",
        `user,id=net0,restrict=${network.egress === true ? "off" : "on"},ipv6=off${forwards.join("")}`,
        ...device,
      ];
    }
    case "tap":
      return ["-netdev", `tap,id=net0,ifname=${network.interfaceName},script=no,downscript=no${tap.netdev}`, ...device];
  }
}

/**
 * Keeps the tables of a qcow2 disk of up to 1 TiB in memory. Otherwise, QEMU would write them thousands of times for a
 * snapshot: with 500 GB of data, the guest would wait for 36 s instead of 2 s. Smaller disks take less memory.
 */
export const diskTables = { "l2-cache-size": 128 * 2 ** 20 } as const;

function blockNode(plan: QemuPlan, disk: QemuDisk, id: string) {
  const { isDirect = false, aio = "threads" } = plan.diskAccess ?? {};
  return {
    driver: disk.format,
    "node-name": id,
    discard: "unmap",
    file: { driver: "file", filename: disk.fileName, aio, cache: { direct: isDirect } },
    // Never use the backing file that the header of the disk names.
    ...(disk.format === "raw"
      ? {}
      : { ...diskTables, backing: disk.base === undefined ? null : baseNode(plan, disk.base.format) }),
  };
}

/**
 * A SCSI controller takes disks while the guest runs, on every machine. PCI would need a bridge for that, and the ACPI
 * tables of a microvm do not describe one.
 */
export function planVolumeDevice(
  plan: QemuPlan,
  { name, fileName, slot }: Pick<QemuDisk, "name" | "fileName" | "slot">,
) {
  const id = `${name}${VOLUME_SUFFIX}`;
  const address = { bus: `${SCSI_CONTROLLER}.0`, "scsi-id": slot, lun: 0 };
  return {
    node: blockNode(plan, { name, fileName, format: "qcow2", base: undefined }, id),
    device: { driver: "scsi-hd", id, drive: id, ...address, serial: name, werror: "stop" },
  };
}

function volumeArguments(plan: QemuPlan, disk: QemuDisk): string[] {
  const { node, device } = planVolumeDevice(plan, disk);
  const properties = Object.entries(device).map(([key, value]) => `${key}=${value}`);
  return ["-blockdev", JSON.stringify(node), "-device", properties.join()];
}

/** `NAME:SLOT:PATH`, as `images/demo/disks` reads it. Only a volume has a slot. */
export function guestDiskWord({ name, volume, path }: VmDisk): string {
  return [name, volume?.slot, path].join(":");
}

function diskArguments(plan: QemuPlan, disk: QemuDisk, index: number): string[] {
  const id = diskNode(index);
  const node = blockNode(plan, disk, id);
  const thread = plan.hasDiskThread === true ? `,iothread=${DISK_THREAD}` : "";
  const boot = plan.kernel === undefined && index === 0 ? ",bootindex=0" : "";
  return [
    "-blockdev",
    JSON.stringify(node),
    "-device",
    // After a failed write, the guest is halted until the write can be repeated; see disk-fault.ts.
    `virtio-blk-pci,drive=${id},id=${id},serial=${disk.name},werror=stop${thread}${boot}`,
  ];
}

function guestChannelArguments(plan: QemuPlan): string[] {
  const socket = (id: string): string => `socket,id=${id},fd=${FIRST_DESCRIPTOR + planChannels(plan).indexOf(id)}`;
  const port = (id: string, name: string, chardev = socket(id)): readonly string[] =>
    option("-chardev", chardev, "-device", `virtserialport,chardev=${id},id=${id},name=${name}`);
  // A guest that an earlier version started only continues if it finds its ports. Nobody uses them.
  const oldPorts = plan.hasSsh && plan.devices?.sharedPort !== true ? [0, 1, 2, 3] : [];
  return [
    ...port(AGENT_CHANNEL, "org.blixard.agent"),
    ...oldPorts.flatMap((index) => port(`ssh${index}`, `org.blixard.ssh.${index}`, `ringbuf,id=ssh${index}`)),
    ...(plan.hasSeed ? port(QEMU_AGENT_CHANNEL, "org.qemu.guest_agent.0") : []),
  ];
}

/** Comes after all other disks, so that their names in the guest do not change. */
function seedArguments(plan: QemuPlan): string[] {
  if (!plan.hasSeed) return [];
  const file = { driver: "file", filename: openedFile(plan, "seed"), "read-only": true };
  const node = { driver: "raw", "node-name": "seed", "read-only": true, file };
  // microvm has no such tables.
  const strings = plan.machineType === "q35" ? settingsServiceStrings : [];
  return [
    ...option("-blockdev", JSON.stringify(node), "-device", "virtio-blk-pci,drive=seed,id=seed,serial=cidata"),
    ...strings.flatMap((text) => option("-smbios", `type=11,value=${text}`)),
  ];
}

/** Volumes come and go, so their nodes have their names. */
export function nodeOfDisk({ name, slot }: Pick<QemuDisk, "name" | "slot">, index: number): string {
  return slot === undefined ? diskNode(index) : `${name}${VOLUME_SUFFIX}`;
}

/** Name of the volume whose node this is. */
export function volumeOfNode(node: string): string | undefined {
  return node.endsWith(VOLUME_SUFFIX) ? node.slice(0, -VOLUME_SUFFIX.length) : undefined;
}

/** The block node of a disk that is not a volume. For any disk, use `InstanceNote.diskNodes`. */
export function diskNode(index: number): string {
  return `disk${index}`;
}

/** Node above a disk's own, and above that of its copy, while a backup reads it. QEMU then reports this one. */
export function backupFilterNode(node: string): string {
  return `${node}-backup`;
}

/** Whether QEMU reports the disk with this index and name, or a filter above it. */
export function isDiskNode(node: unknown, index: number, name: string): boolean {
  const own = [diskNode(index), `${name}${VOLUME_SUFFIX}`];
  return own.some((each) => node === each || node === `${each}-copied` || node === backupFilterNode(each));
}

/** All VMs of the image share its pages in the host's cache. */
function baseNode(plan: QemuPlan, format: DiskFormat): unknown {
  const filename = openedFile(plan, "disk");
  const file = { driver: "file", filename, "read-only": true };
  return { driver: format, "read-only": true, file, ...(format === "qcow2" ? { backing: null } : {}) };
}

function kernelArguments(plan: QemuPlan): string[] {
  const { kernel } = plan;
  // By default, the firmware waits forever if there is nothing to boot. This resets the machine instead.
  if (kernel === undefined) return ["-boot", "reboot-timeout=0"];
  // The memory already contains the kernel. QEMU adds this file to fw_cfg for every kernel, and a saved guest remembers
  // the positions of the files.
  if (plan.memory !== undefined) return ["-option-rom", "linuxboot_dma.bin"];
  return [
    ...option("-kernel", openedFile(plan, "kernel")),
    ...(kernel.hasInitrd ? ["-initrd", openedFile(plan, "initrd")] : []),
  ];
}

function firmwareArguments(plan: QemuPlan): string[] {
  const { hostname, traceparent, guestDisks = [] } = plan;
  return [
    ...option("-fw_cfg", `name=opt/org.blixard/name,string=${hostname}`),
    ...(traceparent === undefined ? [] : ["-fw_cfg", `name=opt/org.blixard/traceparent,string=${traceparent}`]),
    ...(plan.hasBaggage ? ["-fw_cfg", `name=opt/org.blixard/baggage,file=${openedFile(plan, "baggage")}`] : []),
    ...(plan.keepsOtlpPorts === true ? ["-fw_cfg", "name=opt/org.blixard/without-telemetry,string=yes"] : []),
    ...(plan.hasReadyCommand === true
      ? ["-fw_cfg", `name=opt/org.blixard/ready-command,file=${openedFile(plan, "readyCommand")}`]
      : []),
    ...(plan.hasContainerSettings === true
      ? ["-fw_cfg", `name=opt/org.blixard/container,file=${openedFile(plan, "container")}`]
      : []),
    // A guest that moves may have got its first volume since it booted. So this name sorts after the files that it reads later.
    ...(guestDisks.length === 0 ? [] : ["-fw_cfg", `name=opt/org.blixard/volumes,string=${guestDisks.join(" ")}`]),
  ];
}

type OpenedFile =
  | "uefi"
  | "kernel"
  | "initrd"
  | "disk"
  | "baggage"
  | "readyCommand"
  | "container"
  | "seed"
  | "memory"
  | "devices";

/** The files that the guardian must open for this plan, in the order of their descriptors. */
export function planOpenedFiles(plan: QemuPlan): OpenedFile[] {
  return [
    ...(usesUefi(plan) ? ["uefi" as const] : []),
    ...(plan.kernel === undefined || plan.memory !== undefined ? [] : ["kernel" as const]),
    ...(plan.kernel?.hasInitrd === true && plan.memory === undefined ? ["initrd" as const] : []),
    ...(plan.disks.some((disk) => disk.base !== undefined) ? ["disk" as const] : []),
    ...(plan.hasBaggage ? ["baggage" as const] : []),
    ...(plan.hasReadyCommand === true ? ["readyCommand" as const] : []),
    ...(plan.hasContainerSettings === true ? ["container" as const] : []),
    ...(plan.hasSeed ? ["seed" as const] : []),
    ...(plan.memory?.kind === "private" ? ["memory" as const] : []),
    ...(plan.memory === undefined || plan.memory.kind === "arriving" ? [] : ["devices" as const]),
  ];
}

function openedFile(plan: QemuPlan, file: OpenedFile): string {
  return `/proc/self/fd/${descriptorOf(plan, file)}`;
}

/** Refers to one of the opened files. */
function descriptorOf(plan: QemuPlan, file: OpenedFile): number {
  return FIRST_DESCRIPTOR + planChannels(plan).length + planOpenedFiles(plan).indexOf(file);
}
