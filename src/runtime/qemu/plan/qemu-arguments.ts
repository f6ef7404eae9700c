/**
 * Creates QEMU's command line for a VM. Pure.
 *
 * Only the VM's own disks have paths, which are relative to its working directory. Everything else is passed as open
 * descriptors, in the order that the guardian guarantees: channels, files.
 *
 * Every user of the host can read these arguments with `ps`, so they contain no secrets. QEMU waits for the kernel
 * command line on its monitor (`-preconfig`) before it creates the machine, and reads baggage from a file.
 */
import { settingsServiceStrings } from "../seed/guest-settings-service.ts";
import { imageDiskArguments, programDiskArguments, rootDiskArguments, volumeArguments } from "./disk-arguments.ts";
import { deviceArguments, tapOptions } from "./guest-devices.ts";
import {
  AGENT_CHANNEL,
  descriptorOf,
  FIRST_DESCRIPTOR,
  openedFile,
  planChannels,
  QEMU_AGENT_CHANNEL,
  type QemuPlan,
  UEFI_VARIABLES,
  usesUefi,
} from "./qemu-plan.ts";

const QMP_DESCRIPTOR = FIRST_DESCRIPTOR;

// Cache for translated code, per guest. QEMU's default is up to 1 GiB.
const TCG_CACHE_MIB = 256;
const MEBIBYTE = 1024 * 1024;
const STATE_FILE_SET = 1;
// With KVM, a microvm has no real-time clock by default, and Linux then waits for one for 5 s.
// The default firmware depends on the distribution. With SeaBIOS, as in Debian 13, guests hung at their start, because
// QEMU 10.0 keeps no room for the ACPI tables of a microvm. qboot, as in Debian 12, has them in the first megabyte.
const MICROVM = "microvm,pcie=on,rtc=on,firmware=qboot.rom";

export function planQemuArguments(plan: QemuPlan): string[] {
  return [
    ...option("-name", plan.vmName, ...uuidArguments(plan.vmId)),
    ...option("-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-S", "-preconfig"),
    ...option("-action", "panic=shutdown"),
    ...machineArguments(plan),
    ...uefiArguments(plan),
    ...option("-smp", String(plan.vcpus), "-m", `${plan.memoryBytes / MEBIBYTE}M`),
    ...memoryArguments(plan),
    ...consoleArguments(plan),
    ...option("-chardev", `socket,id=qmp,fd=${QMP_DESCRIPTOR}`, "-qmp", "chardev:qmp"),
    ...option("-device", "virtio-serial-pci,max_ports=8"),
    ...guestChannelArguments(plan),
    ...option("-device", "pvpanic-pci"),
    ...option("-object", "rng-builtin,id=rng", "-device", "virtio-rng-pci,rng=rng"),
    ...networkArguments(plan),
    ...plan.disks.flatMap((disk) => (disk.slot === undefined ? rootDiskArguments(plan, disk) : [])),
    ...seedArguments(plan),
    ...(plan.programDisks ?? []).flatMap(programDiskArguments),
    ...(plan.hasFiles ? readOnlyDiskArguments(plan, "filesArchive", "blixard-files") : []),
    ...deviceArguments(plan.devices),
    ...plan.disks.flatMap((disk) => (disk.slot === undefined ? [] : volumeArguments(plan, disk))),
    ...(plan.imageDisks ?? []).flatMap(imageDiskArguments),
    ...kernelArguments(plan),
    ...firmwareArguments(plan),
    ...option("-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"),
  ];
}

/** Each item is one option with its value. */
function option(...words: readonly string[]): readonly string[] {
  return words;
}

function uuidArguments(vmId: string): string[] {
  return /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(vmId) ? ["-uuid", vmId] : [];
}

export function machineNameOf({ machineType, machineVersion }: QemuPlan): string {
  return machineType === "q35" && machineVersion !== undefined ? `pc-q35-${machineVersion}` : machineType;
}

function machineArguments(plan: QemuPlan): string[] {
  const { accelerator, machineType, kernel } = plan;
  // With PCI, microvm has the same devices as q35 and also reports panics. Without graphics, firmware and boot loaders
  // write to the serial console, so the log shows why a disk does not boot.
  const name = machineNameOf(plan);
  const withDisk = usesUefi(plan) ? `${name},graphics=off,pflash0=uefi,pflash1=uefi-variables` : `${name},graphics=off`;
  const type = machineType === "microvm" ? MICROVM : kernel === undefined ? withDisk : name;
  const hasFile = plan.memory?.kind === "private" || plan.memory?.kind === "shared";
  const machine = hasFile ? `${type},memory-backend=${memoryNameOf(plan)}` : type;
  const accel = accelerator === "kvm" ? "kvm" : `tcg,tb-size=${TCG_CACHE_MIB}`;
  return ["-machine", machine, "-accel", accel, "-cpu", cpuArgument(plan)];
}

function cpuArgument({ accelerator, cpu, addressBits }: QemuPlan): string {
  // QEMU's name for all that it can emulate.
  if (accelerator === "tcg") return cpu.replace(/^host(?=,|$)/, "max");
  // A microvm ignores `phys-bits`, because it always turns `host-phys-bits` on.
  return addressBits === undefined ? cpu : `${cpu},host-phys-bits=on,host-phys-bits-limit=${addressBits}`;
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
  const share = memory.kind === "shared" ? "on" : plan.opensMemoryReadOnly === true ? "off,readonly=on,rom=off" : "off";
  const backend = `memory-backend-file,id=${memoryNameOf(plan)},size=${memoryBytes},mem-path=${path},share=${share}`;
  return ["-object", backend, ...incoming];
}

function stateFileArguments(plan: QemuPlan): readonly string[] {
  if (plan.opensStateFiles !== true || plan.memory?.kind === "arriving") return [];
  return ["-add-fd", `fd=${descriptorOf(plan, "devices")},set=${STATE_FILE_SET}`];
}

/** Returns the address from which QEMU reads the saved state of its guest. */
export function stateAddress(plan: QemuPlan): string {
  return plan.opensStateFiles === true ? `file:/dev/fdset/${STATE_FILE_SET}` : `fd:${descriptorOf(plan, "devices")}`;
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

/** Servers hardly ever have a port from this one on. */
const FIRST_UNUSED_PORT = 65_280;

/**
 * QEMU answers ARP only for addresses at which it serves a port. So each gets one that leads nowhere, and all its other ports
 * lead to the outside. QEMU refuses the same number twice.
 */
function neighborOption(address: string, index: number): string {
  return `,guestfwd=tcp:${address}:${FIRST_UNUSED_PORT + index}-null`;
}

function networkArguments(plan: QemuPlan): string[] {
  const { network } = plan;
  if (network === undefined) return [];
  const mtu = network.kind === "tap" && network.mtuBytes !== undefined ? `,host_mtu=${network.mtuBytes}` : "";
  const tap = tapOptions(plan.devices);
  const device = ["-device", `virtio-net-pci,netdev=net0,mac=${network.macAddress}${mtu},romfile=${tap.device}`];
  switch (network.kind) {
    case "user": {
      if (network.interfaceName !== undefined) {
        // A saved guest must continue with or without a tap. Headers would give its device more features, and its state
        // has a section for QEMU's user network, which is connected to nothing here.
        const unused = ["-netdev", "user,id=unused,restrict=on,ipv6=off"];
        return ["-netdev", `${tapOf(network.interfaceName)},vnet_hdr=off`, ...unused, ...device];
      }
      const forwards = network.forwards.map(
        ({ protocol, hostAddress, hostPort, guestPort }) =>
          `,hostfwd=${protocol}:${hostAddress}:${hostPort}-:${guestPort}`,
      );
      // With egress, only the egress guard keeps the guest from the host's loopback interface.
      const restrict = network.egress === true ? "off" : "on";
      const search = (network.searchDomains ?? []).map((domain) => `,dnssearch=${domain}`);
      const neighbors = (network.outsideNeighbors ?? []).map(neighborOption);
      const settings = [...search, ...forwards, ...neighbors].join("");
      return ["-netdev", `user,id=net0,restrict=${restrict},ipv6=off${settings}`, ...device];
    }
    case "tap":
      return ["-netdev", `${tapOf(network.interfaceName)}${tap.netdev}`, ...device];
  }
}

const tapOf = (name: string): string => `tap,id=net0,ifname=${name},script=no,downscript=no`;

/** A byte cannot have this value, so no input is taken for a command to QEMU. */
const NO_ESCAPE_CHARACTER = "256";

/** The port for output shares QEMU's standard output with the console, so both reach the log in the same way. */
function consoleArguments({ devices }: QemuPlan): readonly string[] {
  const isShared = devices.outputPort === true;
  const chardev = `stdio,id=serial,signal=off${isShared ? ",mux=on" : ""}`;
  return ["-chardev", chardev, "-serial", "chardev:serial", ...(isShared ? ["-echr", NO_ESCAPE_CHARACTER] : [])];
}

function guestChannelArguments(plan: QemuPlan): string[] {
  const socket = (id: string): string => `socket,id=${id},fd=${FIRST_DESCRIPTOR + planChannels(plan).indexOf(id)}`;
  const port = (id: string, name: string): readonly string[] =>
    option("-chardev", socket(id), "-device", `virtserialport,chardev=${id},id=${id},name=${name}`);
  return [
    // A guest that has found the agent's port knows that this one will not come any more.
    ...(plan.devices.outputPort === true ? ["-device", "virtserialport,chardev=serial,name=org.blixard.output"] : []),
    ...port(AGENT_CHANNEL, "org.blixard.agent"),
    ...(plan.hasSeed ? port(QEMU_AGENT_CHANNEL, "org.qemu.guest_agent.0") : []),
  ];
}

/** Comes after all other disks, so that their names in the guest do not change. */
function seedArguments(plan: QemuPlan): string[] {
  if (!plan.hasSeed) return [];
  // microvm has no such tables.
  const strings = plan.machineType === "q35" ? settingsServiceStrings : [];
  return [
    ...readOnlyDiskArguments(plan, "seed", "cidata"),
    ...strings.flatMap((text) => option("-smbios", `type=11,value=${text}`)),
  ];
}

function readOnlyDiskArguments(plan: QemuPlan, id: "seed" | "filesArchive", serial: string): readonly string[] {
  const file = { driver: "file", filename: openedFile(plan, id), "read-only": true };
  const node = { driver: "raw", "node-name": id, "read-only": true, file };
  return option("-blockdev", JSON.stringify(node), "-device", `virtio-blk-pci,drive=${id},id=${id},serial=${serial}`);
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
  const entries = [
    `name,string=${hostname}`,
    traceparent !== undefined && `traceparent,string=${traceparent}`,
    plan.hasBaggage && `baggage,file=${openedFile(plan, "baggage")}`,
    plan.keepsOtlpPorts && "without-telemetry,string=yes",
    plan.hasReadyCommand && `ready-command,file=${openedFile(plan, "readyCommand")}`,
    plan.hasContainerSettings && `container,file=${openedFile(plan, "container")}`,
    // A guest that moves may have got its first volume since it booted. So this name sorts after the files that it reads later.
    guestDisks.length > 0 && `volumes,string=${guestDisks.join(" ")}`,
    // So do these, which the guest of a template did not have.
    plan.hasFrequentMetrics && "with-frequent-metrics,string=yes",
    plan.hasHealthCheck && "with-health-check,string=yes",
    plan.hasSecrets && "with-secrets,string=yes",
    // Only a boot has it, so it sorts last.
    plan.hasGuestPlan && `workload-plan,file=${openedFile(plan, "guestPlan")}`,
  ];
  return entries.flatMap((entry) => (entry ? ["-fw_cfg", `name=opt/org.blixard/${entry}`] : []));
}
