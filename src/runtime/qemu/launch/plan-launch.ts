/** Plans the launch of a VM: the machine that QEMU creates, and the guardian's command. Starts nothing. */
import { encodeSecrets, type GuestCommand, type PowerOff } from "#guardian/protocol.ts";
import { mayStartElsewhere } from "#disks/rules/disk-copy.ts";
import { BlixardError } from "#base/errors.ts";
import {
  bootsKernel,
  type DiskBase,
  type MaterializedImage,
  type SavedMachine,
  supportsPrograms,
} from "#model/image/image.ts";
import { declaresHealthCheck } from "#model/image/container-traits.ts";
import { stopTimeoutOf, USUAL_GRACE_PERIOD_MS } from "#model/vm/guest-timeouts.ts";
import { formatTraceparent } from "#trace/w3c-trace-context.ts";
import { hiddenValuesOf } from "../../hidden-values.ts";
import type { LaunchRequest } from "../../runtime.ts";
import { POWER_OFF_LINE } from "../channel/frames.ts";
import type { GuestPlan } from "../../guest/plan-format.ts";
import { secretPlacesOf } from "../../guest/plan-secrets.ts";
import { earlierContainerSettings } from "../saved/earlier-container-settings.ts";
import { planGuestOf } from "../plan/guest-plan.ts";
import { requireTscFrequency } from "../host/host-tsc.ts";
import type { DiskAccess } from "../host/host-io.ts";
import { planGroupLimits } from "../plan/group-limits.ts";
import { planDevices } from "../plan/guest-devices.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { planKernelCommandLine } from "../plan/kernel-command-line.ts";
import type { OfferingHost } from "../machine/launch-host.ts";
import { guestDiskWord, imageSlotsOf, slotsOf } from "../plan/disk-arguments.ts";
import { planQemuArguments } from "../plan/qemu-arguments.ts";
import {
  AGENT_CHANNEL,
  planChannels,
  planHostDevices,
  planOpenedFiles,
  type QemuDisk,
  type QemuPlan,
} from "../plan/qemu-plan.ts";
import {
  type BareMachine,
  planBootMachine,
  planContinuation,
  planContinuedMachine,
} from "../plan/machine-compatibility.ts";
import type { ResumeSource } from "../saved/resume-source.ts";
import { findUefiFirmware } from "../host/uefi-firmware.ts";
import type { VmDirectory } from "../host/vm-directory.ts";
import { hasOwnNetwork, type VmNetworkPlan } from "../network/vm-network.ts";
import { firstLeaseOf } from "#model/cluster/guest-lease.ts";
import { guestRuleOf } from "#model/cluster/guest-rule.ts";
import { hideNesting } from "#model/cluster/processor.ts";
import { egressRangesOf } from "#model/vm/vm-network.ts";
import { hasSecrets } from "#model/secret/vm-secrets.ts";
import { mustReport } from "../guest/guest-readiness.ts";
import { imagesOfPrograms } from "#model/vm/vm-programs.ts";
import { imagesBesideRoot, planImageDisks } from "../plan/image-disks.ts";

/** Every step of a launch gets this. */
export interface Launch {
  readonly request: LaunchRequest;
  readonly directory: VmDirectory;
  readonly host: OfferingHost;
  readonly signal: AbortSignal;
}

export interface MadeParts {
  readonly disks: readonly QemuDisk[];
  readonly diskAccess: DiskAccess;
  readonly network: VmNetworkPlan;
  /** Undefined: the guest boots. */
  readonly saved: ResumeSource | undefined;
}

interface LaunchInput extends Omit<Launch, "signal">, MadeParts {
  readonly hasVhost: boolean;
  /** The guardian can hide the secrets of later programs. Default: false. */
  readonly canChangeOutput?: boolean;
}

export interface LaunchPlan {
  readonly plan: QemuPlan;
  /** Undefined: the image is not that of a container. */
  readonly guestPlan: GuestPlan | undefined;
  readonly note: InstanceNote;
  readonly command: GuestCommand;
}

/** @throws BlixardError IMAGE_INVALID; HYPERVISOR_FAILED; TOOL_MISSING if the firmware is not installed */
export function planLaunch(input: LaunchInput): LaunchPlan {
  const hardware = planHardware(input.request, input.host, input.saved?.machine);
  const plan = planMachine(input, hardware);
  const guestPlan =
    input.request.image.config && planGuestOf(input.request, { ...plan, ...imageSlotsOf(plan.imageDisks) });
  const note = { ...planNote(input, plan, hardware), secretPlaces: guestPlan && secretPlacesOf(guestPlan) };
  return { plan, guestPlan, note, command: planCommand(input, plan, note) };
}

function planHardware(request: LaunchRequest, host: OfferingHost, saved: SavedMachine | undefined): BareMachine {
  if (saved !== undefined) return planContinuedMachine(host, saved);
  const { spec, image, trace, commonCpu, commonAddressBits } = request;
  const { accelerator, machineType: usual, tscKhz } = host.capabilities;
  // A microvm has no firmware that boots a disk.
  const machineType = bootsKernel(image) ? (spec.machine ?? usual) : "q35";
  if (machineType === "microvm" && accelerator === "tcg") {
    requireTscFrequency(tscKhz, `${image.commandLine} ${spec.commandLine}`);
  }
  const { cpu, memoryBytes } = spec;
  const hasBaggage = trace?.baggage !== undefined;
  const machine = planBootMachine(host, { machineType, cpu, commonCpu, commonAddressBits, memoryBytes, hasBaggage });
  return { ...machine, ...(image.runtime && { runtime: image.runtime }) };
}

function planMachine(input: LaunchInput, hardware: BareMachine): QemuPlan {
  const { request, host, disks, diskAccess, network, saved, hasVhost } = input;
  const { vmId, vmName, spec, image, trace } = request;
  if (image.kernelPath === undefined && image.disk === undefined) {
    throw new BlixardError("IMAGE_INVALID", `image ${spec.image} has neither a kernel nor a disk`);
  }
  const hasKernel = bootsKernel(image);
  // A guest that has got other files since its boot still has the device of that time, and no longer reads it.
  const hasFiles = saved?.machine.devices.filesDisk ?? spec.files.length > 0;
  return {
    vmId,
    vmName,
    hostname: spec.hostname || vmName,
    accelerator: hardware.accelerator,
    machineType: hardware.machineType,
    cpu: hideNesting(hardware.cpu, spec.cpu),
    addressBits: hardware.addressBits,
    ...(saved === undefined ? {} : planContinuation(saved.machine, host)),
    vcpus: spec.vcpus,
    memoryBytes: spec.memoryBytes,
    kernel: hasKernel ? { hasInitrd: image.initrdPath !== undefined } : undefined,
    firmware: image.disk?.firmware ?? "bios",
    disks: disks.map((disk) => atSavedSlot(disk, saved?.machine)),
    ...planProgramImages(input, hardware),
    diskAccess,
    network: network.network,
    devices: {
      ...planDevices({ ...request, machineType: hardware.machineType, hasVhost, saved }),
      ...(hardware.runtime !== undefined && { filesDisk: hasFiles }),
    },
    traceparent: trace === undefined ? undefined : formatTraceparent(trace),
    hasReadyCommand: spec.readyCommand !== "",
    ...(usesHealthCheck(request) && { hasHealthCheck: true }),
    ...(saved === undefined && image.config !== undefined && { hasGuestPlan: true }),
    hasContainerSettings: hardware.runtime === undefined && earlierContainerSettings(spec) !== undefined,
    ...(hasFiles && { hasFiles }),
    hasSecrets: hasSecrets(spec),
    guestDisks: spec.disks.map((disk, index) => guestDiskWord(disk, disk.volume?.slot ?? index)),
    hasBaggage: hardware.hasBaggage,
    hasSeed: hasSeed(request),
    keepsOtlpPorts: spec.guestAgent === false || spec.guestTelemetry === "off",
    hasFrequentMetrics: request.hasFrequentMetrics,
    memory: saved === undefined ? undefined : { kind: saved.memory },
  };
}

/** @throws BlixardError IMAGE_INVALID */
function planProgramImages({ request, saved }: LaunchInput, { runtime }: BareMachine): Partial<QemuPlan> {
  const { spec, image, programControl } = request;
  if (runtime !== undefined) {
    const imageDisks = planImageDisks(imagesBesideRoot(request), saved && (saved.machine.imageSlots ?? []));
    return imageDisks.length === 0 ? {} : { imageDisks };
  }
  const hasOtherMain = (image.programImages?.get("") ?? image).digest !== image.digest;
  if (hasOtherMain || (programControl?.stopped.length ?? 0) > 0) {
    throw new BlixardError(
      "IMAGE_INVALID",
      `the runtime in image ${spec.image} cannot stop or replace single programs`,
      {
        hint: "Start all programs, or import the image without a kernel of its own.",
      },
    );
  }
  return spec.programs.length === 0 ? {} : { programDisks: planProgramDisks(request) };
}

/** @throws BlixardError IMAGE_INVALID */
function planProgramDisks({ spec, image }: LaunchRequest): readonly DiskBase[] {
  return imagesOfPrograms(spec).map((digest) => {
    const disk = image.programImages?.get(digest)?.disk;
    if (disk !== undefined) return disk;
    throw new BlixardError("IMAGE_INVALID", `the image of a program has no disk: ${digest || spec.image}`);
  });
}

function planNote(input: LaunchInput, plan: QemuPlan, hardware: BareMachine): InstanceNote {
  const { request, host, disks, network, saved } = input;
  const { spec, image, vmName } = request;
  const hasKernel = bootsKernel(image);
  const tscKhz = plan.machineType === "microvm" ? host.capabilities.tscKhz : undefined;
  return {
    version: 1,
    vmName,
    kernelCommandLine: hasKernel
      ? planKernelCommandLine({
          image: image.commandLine,
          vm: spec.commandLine,
          tscKhz,
          hostname: plan.hostname,
          isBridged: network.network?.kind === "tap",
          userNetwork: network.network?.kind === "user" ? network.network : undefined,
        })
      : undefined,
    memoryBytes: spec.memoryBytes,
    expectsAgent: spec.guestAgent ?? (image.guestAgent || hasSecrets(spec)),
    expectsSsh: spec.sshKeys.length > 0,
    hasSsh: hasSsh(request),
    mayReport: hasSeed(request) && spec.guestAgent !== false,
    readyPort: spec.readyPort === 0 ? undefined : spec.readyPort,
    mustReport: mustReport(spec, image),
    gracePeriodMs:
      (hardware.runtime !== undefined || supportsPrograms(image)) && spec.stopTimeoutMs === 0
        ? USUAL_GRACE_PERIOD_MS
        : undefined,
    // The programs of a template's guest have the IDs that the template's settings gave them.
    ...(hardware.runtime !== undefined &&
      input.canChangeOutput === true &&
      (saved === undefined || image.guest === undefined) && { takesPlans: true }),
    renewCommand: spec.renewCommand,
    publishedPorts: network.publishedPorts,
    disks: disks.map((disk) => disk.name),
    basePath: request.image.disk?.path,
    tapName: network.tapName,
    bridge: spec.network.kind === "bridge" ? spec.network.bridge : undefined,
    isInPrivateNetwork: network.networkNamespace !== undefined,
    holdsNetwork: request.holdsNetwork,
    isEgressGuarded: hasHypervisorEgress(request, host) && host.egressGuard !== undefined,
    egressRanges: egressRangesOf(spec.network),
    groupLimits: planGroupLimits(plan, { cpuLimit: spec.cpuLimit, reservedMemoryBytes: host.reservedMemoryBytes }),
    machine: {
      plan,
      saved: { ...hardware, devices: plan.devices, ...slotsOf(plan.disks), ...imageSlotsOf(plan.imageDisks) },
      replacedBootMs: saved?.bootMs,
    },
  };
}

function planCommand(input: LaunchInput, plan: QemuPlan, note: InstanceNote): GuestCommand {
  const { request, directory, host, network, saved } = input;
  const { vmId, instanceId, spec, image } = request;
  const paths = {
    ...directory,
    uefi: needsUefi(image) ? findUefiFirmware(host.tools).codePath : undefined,
    kernel: image.kernelPath,
    initrd: image.initrdPath,
    disk: image.disk?.path,
    memory: saved?.memoryPath,
    devices: saved?.devicesPath,
  };
  const { networkNamespace: namespacePath, needsHostNetwork, publishedPorts } = network;
  const hasLowPorts = note.isEgressGuarded && publishedPorts.some(({ hostPort }) => hostPort < 1024);
  const qemu = host.confinement.confine(vmId, host.qemuPath, {
    folder: directory.guest,
    reads: [
      ...new Set([
        ...plan.disks.flatMap(({ base }) => base?.layerPaths ?? []),
        ...[...(plan.programDisks ?? []), ...(plan.imageDisks ?? []).map(({ base }) => base)].flatMap(
          ({ path, layerPaths = [] }) => [path, ...layerPaths],
        ),
      ]),
    ],
    network: namespacePath === undefined ? (needsHostNetwork ? "host" : "none") : { namespacePath },
    devices: planHostDevices(plan),
    capabilities: hasLowPorts ? ["net_bind_service"] : [],
    // A TCP port needs that option, or the connections of the previous guest would block it for a minute.
    ignoresAddressReuse: publishedPorts.length > 0 && publishedPorts.every(({ protocol }) => protocol === "udp"),
    isEgressGuarded: note.isEgressGuarded,
    usesIoUring: plan.diskAccess?.aio === "io_uring",
  });
  const hidden = hiddenValuesOf(request);
  // It only matters whether the image has a disk.
  const guest = { spec, imageDiskBytes: image.disk === undefined ? 0 : 1 };
  return {
    vmId,
    instanceId,
    argv: [qemu.command, ...planQemuArguments(plan)],
    workingDir: qemu.cwd,
    jail: qemu.jail,
    logDir: directory.root,
    logBytes: host.logBytes,
    channels: planChannels(plan),
    powerOff: { ...planPowerOff(note), timeoutMs: stopTimeoutOf(guest, plan.accelerator) },
    files: planOpenedFiles(plan).flatMap((file) => paths[file] ?? []),
    fenced: mayStartElsewhere(spec),
    lease: firstLeaseOf(guestRuleOf(spec, request.owner)),
    limits: note.groupLimits,
    secrets: encodeSecrets(hidden.values),
    hiddenWords: hidden.words,
    metadata: note,
  };
}

/** A guest with an agent may have no power button. */
function planPowerOff({ expectsAgent }: InstanceNote): PowerOff {
  return expectsAgent
    ? { channel: AGENT_CHANNEL, line: POWER_OFF_LINE }
    : { channel: "qmp", line: JSON.stringify({ execute: "system_powerdown" }) };
}

export function needsUefi(image: MaterializedImage): boolean {
  return !bootsKernel(image) && image.disk?.firmware === "uefi";
}

/** QEMU itself opens the guest's connections to the outside. */
export function hasHypervisorEgress({ spec: { network } }: LaunchRequest, host: OfferingHost): boolean {
  return network.kind === "user" && network.egress && !hasOwnNetwork(network, host.privateNetworks);
}

/** The user's own check replaces it. A job often has the image of a server, whose check it would never pass. */
function usesHealthCheck({ image, spec, owner }: LaunchRequest): boolean {
  const further = spec.programs.filter(({ readyCommand }) => readyCommand === "");
  const images = [
    ...(spec.readyPort === 0 && spec.readyCommand === "" ? [image] : []),
    ...further.map(({ imageDigest }) => image.programImages?.get(imageDigest) ?? image),
  ];
  return images.some(declaresHealthCheck) && spec.guestAgent !== false && owner?.kind !== "job";
}

/** A guest with a disk may run cloud-init. Other guests get a seed only if the user gave data for it. */
function hasSeed(request: LaunchRequest): boolean {
  const { image, spec } = request;
  return image.disk !== undefined || spec.sshKeys.length > 0 || spec.userData !== "" || needsAgent(request);
}

/** cloud-init starts the guest's part. Images with Blixard's agent may contain it. */
function hasSsh(request: LaunchRequest): boolean {
  return hasSeed(request) || (request.image.guestAgent && request.spec.guestAgent !== false);
}

/** The user requested Blixard's agent or secrets, and the image does not contain the agent. */
function needsAgent({ image, spec }: LaunchRequest): boolean {
  return (spec.guestAgent ?? hasSecrets(spec)) && !image.guestAgent;
}

/** A guest that continues would otherwise write to the wrong disk. */
function atSavedSlot(disk: QemuDisk, saved: SavedMachine | undefined): QemuDisk {
  const slot = saved?.diskSlots?.indexOf(disk.name) ?? -1;
  return slot < 0 || disk.slot === undefined ? disk : { ...disk, slot };
}
