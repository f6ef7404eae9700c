/** Launches one VM: disks, network, QEMU and its monitor. If this fails, nothing is left. */
import { chown, mkdir, writeFile } from "node:fs/promises";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestCommand, GuestReport } from "#guardian/protocol.ts";
import { vmPhaseDuration } from "#gen/telemetry/metrics.ts";
import { guardianSpawn, qemuSpawn, vmDisks, vmFiles, vmNetwork, vmWait } from "#gen/telemetry/spans.ts";
import { toBlixardError, withContext } from "#base/errors.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { atMost, unlessAborted } from "#base/waiting.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { planWaitSpan } from "#model/telemetry/vm-wait.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { readDeviceState } from "#process/jail/own-devices.ts";
import { findTool } from "#process/find-tool.ts";
import { maskOf } from "../../hidden-values.ts";
import type { LaunchRequest } from "../../runtime.ts";
import { checkBaseline, claimCopyAtRest, startWithCopy } from "#disks/protocol/sender-state.ts";
import { createSenderFiles } from "#disks/qemu/sender-files.ts";
import { machineNameOf } from "../plan/qemu-arguments.ts";
import { buildCloudInitSeed } from "./cloud-init-seed.ts";
import { encodePlan } from "../../guest/plan-format.ts";
import { earlierContainerSettings } from "../saved/earlier-container-settings.ts";
import { readFilesDisk } from "../seed/files-disk.ts";
import type { QemuDisk, QemuPlan } from "../plan/qemu-plan.ts";
import type { QemuMachine } from "../machine/qemu-machine.ts";
import { descriptionOf, readLastDescription, writeVmDescription } from "#disks/qemu/vm-description.ts";
import {
  allowTemplateAgain,
  bootsFromFreshRoot,
  discardRootDisk,
  findVolumeCarriage,
  onOwnBase,
  replaceRootDisk,
} from "#disks/qemu/root-disk.ts";
import type { OfferingHost } from "../machine/launch-host.ts";
import {
  hasHypervisorEgress,
  type Launch,
  type LaunchPlan,
  type MadeParts,
  needsUefi,
  planLaunch,
} from "./plan-launch.ts";
import { makeArrivalDirectory } from "../transfer/receive-guest.ts";
import { findResumeSource } from "../saved/resume-source.ts";
import { planStartError } from "./start-error.ts";
import { forgetSuspension, readSuspension } from "../saved/suspended-guest.ts";
import type { VmDirectory } from "../host/vm-directory.ts";
import { planContinuation } from "../plan/machine-compatibility.ts";
import { networkQueuesOf } from "../plan/guest-devices.ts";
import { findUefiFirmware } from "../host/uefi-firmware.ts";
import { ensureDisks, ensureUefiVariables, OVERLAY_NAME, withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { ensureNetwork, removeTap, type VmNetworkPlan } from "../network/vm-network.ts";
import { volumeDisksOf } from "#disks/rules/vm-volumes.ts";
import { carryVolumes } from "#disks/qemu/carry-volumes.ts";
import { prepareFileSystem } from "#disks/qemu/file-system.ts";
import { adoptVolumes, requireVolume } from "#disks/qemu/volume-files.ts";
import { egressRangesOf } from "#model/vm/vm-network.ts";
import { dropFromBaseline } from "#disks/qemu/baseline-file.ts";
import { withNodeKernel } from "./node-kernel.ts";
import { hasFeature } from "#model/cluster/rolling-upgrade.ts";
import { writeProgramRequest } from "../machine/program-request-file.ts";

// Another program may take a chosen port before QEMU opens it.
const PORT_ATTEMPTS = 3;
// A guardian reports the exit of QEMU a moment after its channels are closed.
const END_WAIT_MS = 3_000;

/** @throws BlixardError HYPERVISOR_FAILED, DISK_FULL, PORT_TAKEN, TOOL_MISSING, GUARDIAN_UNAVAILABLE; the signal's reason */
export async function launchVm(
  asked: LaunchRequest,
  directory: VmDirectory,
  host: OfferingHost,
  signal: AbortSignal,
): Promise<QemuMachine> {
  // This comes first, because the cluster no longer counts on this memory, even if the launch fails.
  if (asked.forgetsMemory && asked.arriving === undefined) await forgetSuspension(directory);
  const files = createSenderFiles(directory);
  await checkBaseline(files);
  const adopt = () => adoptVolumes({ vmId: asked.vmId, directory, host }, asked.spec);
  const copy = asked.copy && (await claimCopyAtRest(files, asked.copy, adopt));
  const { request, disks } = await timePhase("disks", host, async () => {
    const hasNewRoot = await replaceRootDisk({ vmId: asked.vmId, directory, host }, asked, () =>
      giveUpSavedState(directory),
    );
    if (bootsFromFreshRoot(asked) && (await readSuspension(directory)) === undefined) {
      await discardRootDisk(directory);
      // The programs of a template may exist only in its memory.
      if (asked.startsFresh === true) await allowTemplateAgain(directory, asked);
    }
    const based = await onOwnBase(directory, asked);
    return { request: based, disks: await makeDisks(based, { directory, hasNewRoot }, host, signal) };
  });
  if (copy !== undefined) await startWithCopy(files, request.instanceId, copy, disks);
  const saved = await findResumeSource(request, directory, host, signal);
  const launch = {
    request: saved === undefined ? await withNodeKernel(request, host) : request,
    directory,
    host,
    signal,
  };
  if (saved?.memoryPath === undefined || planContinuation(saved.machine, host).opensMemoryReadOnly === true) {
    return launchOnDisks(launch, { disks, saved });
  }
  const used = Promise.withResolvers<unknown>();
  try {
    const sealed = { ...saved, memoryPath: await host.sealedMemory.lend(saved.memoryPath, used.promise) };
    const machine = await launchOnDisks(launch, { disks, saved: sealed });
    used.resolve(machine.ended);
    return machine;
  } finally {
    used.resolve(undefined);
  }
}

async function launchOnDisks(
  launch: Launch,
  { disks, saved }: Pick<MadeParts, "disks" | "saved">,
): Promise<QemuMachine> {
  const { request, host, signal } = launch;
  // A guest without disks may get one later. Its jail stays closed to io_uring, which no filter can check.
  const diskAccess = await host.diskAccess(disks.length > 0);
  const queues = networkQueuesOf({ spec: request.spec, saved });
  const isBooting = saved === undefined && request.arriving === undefined;
  for (let attempt = 1; ; attempt++) {
    signal.throwIfAborted();
    const network = await timePhase("network", host, () => makeNetwork(launch, { queues, isBooting }));
    try {
      const parts = { disks, diskAccess, network, saved };
      return await timePhase("vmm_spawn", host, () => startMachine(launch, parts));
    } catch (error) {
      if (network.tapName !== undefined) await removeTap(network.tapName, host.tools).catch(() => undefined);
      if (network.networkNamespace !== undefined)
        await host.privateNetworks?.remove(request.vmId).catch(() => undefined);
      const mayTryAgain = hasChosenPort(request) && toBlixardError(error).code === "PORT_TAKEN";
      if (!mayTryAgain || attempt === PORT_ATTEMPTS) throw error;
    }
  }
}

async function timePhase<T>(
  phase: "disks" | "network" | "vmm_spawn",
  { clock, telemetry }: OfferingHost,
  run: () => Promise<T>,
): Promise<T> {
  const startMs = clock.monotonicMs();
  const record = (failure: { "error.type"?: string }): void =>
    telemetry.metrics
      .bind(vmPhaseDuration, { "blixard.vm.phase": phase, ...failure })
      .record((clock.monotonicMs() - startMs) / 1000);
  try {
    const result = await run();
    record({});
    return result;
  } catch (error) {
    record({ "error.type": toBlixardError(error).code });
    throw error;
  }
}

function hasChosenPort({ spec: { network } }: LaunchRequest): boolean {
  return network.kind === "user" && network.ports.some((port) => port.hostPort === 0);
}

/** Saved memory does not match a new root disk. */
async function giveUpSavedState(directory: VmDirectory): Promise<void> {
  await forgetSuspension(directory);
  await replaceDurableFile(directory.continued, "");
}

async function makeDisks(
  request: LaunchRequest,
  { directory, hasNewRoot }: { readonly directory: VmDirectory; readonly hasNewRoot: boolean },
  host: OfferingHost,
  signal: AbortSignal,
): Promise<readonly QemuDisk[]> {
  const { vmId, image, spec, hasDisks } = request;
  const place = { dir: directory.guest, user: host.confinement.userOf(vmId) };
  const before = await readLastDescription(directory);
  // Identifies the disks from the beginning. Later, it says which disks exist already.
  if (before === undefined) await describeVm(directory, request);
  const hadDisk = ({ name }: VmDisk): boolean =>
    before === undefined || before.spec.disks.some((disk) => disk.name === name);
  const ensure = async (): Promise<readonly QemuDisk[]> => {
    const isArriving = request.arriving !== undefined;
    if (!isArriving) for (const disk of volumeDisksOf(spec)) await requireVolume({ vmId, directory, host }, disk);
    const made = await ensureDisks({
      ...place,
      image,
      rootSizeBytes: spec.diskSizeBytes,
      isRootPersistent: spec.rootDisk === "persistent",
      disks: spec.disks,
      areMade: hasDisks,
      added: [
        ...spec.disks.filter((disk) => !hadDisk(disk)).map(({ name }) => name),
        ...(hasNewRoot ? [OVERLAY_NAME] : []),
      ],
      findQemuImg: () => findTool("qemu-img", host.tools),
      signal,
    });
    if (!isArriving) for (const disk of spec.disks) await prepareFileSystem({ vmId, directory, host }, disk, signal);
    const carriage = hasNewRoot && before !== undefined && (await findVolumeCarriage(directory, before, request));
    if (carriage) {
      await dropFromBaseline(directory, OVERLAY_NAME);
      await carryVolumes(request, carriage, host, signal);
    }
    if (needsUefi(image)) await ensureUefiVariables(place, findUefiFirmware(host.tools).variablesPath);
    await describeVm(directory, request);
    return made;
  };
  const count = spec.disks.length + (image.disk === undefined ? 0 : 1);
  const attributes = { ...vmAttributes(request), "blixard.vm.disk_count": count };
  return host.telemetry.tracing.span(vmDisks, { attributes }, ensure);
}

async function describeVm(directory: VmDirectory, request: LaunchRequest): Promise<void> {
  await withStorageErrors(async () => void (await mkdir(directory.root, { recursive: true, mode: 0o700 })));
  await writeVmDescription(directory.description, descriptionOf(request));
}

async function makeNetwork(
  { request, host, signal }: Launch,
  guest: { readonly queues: number; readonly isBooting: boolean },
): Promise<VmNetworkPlan> {
  const { vmId, spec } = request;
  const { confinement, egressGuard } = host;
  const user = confinement.userOf(vmId);
  const isArriving = request.arriving !== undefined;
  const ensure = async (): Promise<VmNetworkPlan> => {
    if (hasHypervisorEgress(request, host) && egressGuard !== undefined) {
      const { networkNamespace } = (await host.client()).hello;
      const ranges = egressRangesOf(spec.network);
      await egressGuard.close({ owner: vmId, groupId: confinement.egressGroupOf(vmId), ranges, networkNamespace });
    }
    return ensureNetwork({ ...host, ...guest, vmId, spec: spec.network, isArriving, user, signal });
  };
  if (spec.network.kind === "none") return ensure();
  const attributes = { ...vmAttributes(request), "blixard.vm.network_kind": spec.network.kind };
  return host.telemetry.tracing.span(vmNetwork, { attributes }, async (span) => {
    const plan = await ensure();
    const ports = plan.publishedPorts.map(
      ({ hostAddress, hostPort, guestPort, protocol }) => `${hostAddress}:${hostPort}:${guestPort}/${protocol}`,
    );
    if (ports.length > 0) span.setAttributes({ "blixard.vm.published_ports": ports.join(",") });
    return plan;
  });
}

async function startMachine(launch: Launch, made: MadeParts): Promise<QemuMachine> {
  const { request, directory, host, signal } = launch;
  const { tracing } = host.telemetry;
  const { saved } = made;
  // It boots from the disks of a template, or arrives with its own. So it will never continue from the template.
  const isBeyondTemplate = saved === undefined ? request.image.guest !== undefined : saved.memory === "arriving";
  if (isBeyondTemplate) await replaceDurableFile(directory.continued, "");
  const canChangeOutput = hasFeature((await host.client()).hello, "programRestarts");
  const { plan, guestPlan, note, command } = planLaunch({
    ...launch,
    ...made,
    canChangeOutput,
    hasVhost: await hasVhost(host),
  });
  if (note.takesPlans === true) await writeProgramRequest(directory, request);
  await tracing.span(vmFiles, { attributes: vmAttributes(request) }, () =>
    writeGuestFiles(launch, { plan, guestPlan }),
  );
  if (request.arriving !== undefined) {
    await makeArrivalDirectory(directory.guest, host.confinement.userOf(request.vmId));
  }
  const { client, report } = await tracing.span(guardianSpawn, { attributes: {} }, async (span) => {
    const guardian = await host.client();
    span.setAttributes({ "process.pid": guardian.hello.identity.pid, "blixard.guardian.adopted": true });
    return { client: guardian, report: await spawnOrEnd(guardian, command, host) };
  });
  const machine = host.addMachine(report, note, { secrets: request.secrets, secretMask: maskOf(request) });
  try {
    const attributes = { ...vmAttributes(request), ...describe(request, host, plan), "process.pid": machine.pid };
    await tracing.span(qemuSpawn, { attributes }, () => connectOrFail(launch, machine, client));
    if (saved?.memory === "private") await beginInTurn(launch, machine);
    else if (request.arriving === undefined) await machine.begin();
    return machine;
  } catch (error) {
    await machine
      .kill("start_failed")
      .catch((failure: unknown) =>
        host.telemetry.logger.error("could not stop a guest that did not start", vmAttributes(request), failure),
      );
    await client.acknowledge(request.instanceId).catch(() => undefined);
    signal.throwIfAborted();
    throw withContext(error, `cannot start ${request.vmName}`);
  }
}

async function beginInTurn({ request, host, signal }: Launch, machine: QemuMachine): Promise<void> {
  const { clock, renewals, telemetry } = host;
  const queued = { vm: request, reason: "free_cpu", parent: request.trace, startTimeMs: clock.now() } as const;
  await renewals.begin(machine, signal);
  const wait = planWaitSpan({ ...queued, endTimeMs: clock.now() });
  if (wait !== undefined) telemetry.tracing.recordSpan(vmWait, wait);
}

/** Without KVM, QEMU would have to pass on every interrupt of vhost. */
async function hasVhost({ capabilities, client }: OfferingHost): Promise<boolean> {
  if (capabilities.accelerator !== "kvm" || readDeviceState("vhost-net") !== "usable") return false;
  return (await client()).hello.opensVhostNet;
}

/** Files for the guest, which only the user of its hypervisor may read. */
async function writeGuestFiles(
  { request, directory, host }: Launch,
  { plan, guestPlan }: Pick<LaunchPlan, "plan" | "guestPlan">,
): Promise<void> {
  const { vmId, spec, trace } = request;
  const hasTelemetry = plan.keepsOtlpPorts !== true;
  const files = [
    [directory.baggage, plan.hasBaggage ? (trace?.baggage ?? "") : undefined],
    [directory.readyCommand, plan.hasReadyCommand ? spec.readyCommand : undefined],
    [directory.guestPlan, plan.hasGuestPlan ? guestPlan && encodePlan(guestPlan) : undefined],
    [
      directory.container,
      plan.hasContainerSettings ? earlierContainerSettings(spec, request.mustPassCheck) : undefined,
    ],
    [directory.filesArchive, plan.hasFiles ? readFilesDisk(spec.files, request.image) : undefined],
    [directory.seed, plan.hasSeed ? buildCloudInitSeed({ ...spec, ...plan, hasTelemetry }) : undefined],
  ] as const;
  const user = host.confinement.userOf(vmId);
  await withStorageErrors(async () => {
    for (const [path, content] of files) {
      if (content === undefined) continue;
      await writeFile(path, content, { mode: 0o600 });
      if (user !== undefined) await chown(path, user.uid, user.gid);
    }
  });
}

/** Without a reply, it is unknown whether the guest runs, so it is ended. */
async function spawnOrEnd(client: GuardianClient, command: GuestCommand, host: OfferingHost): Promise<GuestReport> {
  try {
    return await client.spawn(command);
  } catch (error) {
    if (toBlixardError(error).code === "GUARDIAN_UNAVAILABLE") {
      const next = await host.client();
      await next.kill(command.instanceId, { reason: "start_failed", graceMs: 0 });
    }
    throw error;
  }
}

/** Resolves when QEMU's monitor answers. If QEMU ends first, its last output contains the reason. */
async function connectOrFail({ host, signal }: Launch, machine: QemuMachine, client: GuardianClient): Promise<void> {
  const failed = machine.ended.then((exit) => {
    throw planStartError(exit, machine.publishedPorts);
  });
  try {
    await unlessAborted(Promise.race([failed, machine.connect(client).then(machine.assemble)]), signal);
  } catch (error) {
    // A closed channel means that QEMU is ending. The report of its exit contains more information.
    const isEnding = ["GUEST_CHANNEL_UNAVAILABLE", "HYPERVISOR_UNRESPONSIVE"].includes(toBlixardError(error).code);
    if (isEnding) await atMost(host.clock, END_WAIT_MS, unlessAborted(failed, signal));
    throw error;
  }
}

function describe({ instanceId, spec }: LaunchRequest, { capabilities }: OfferingHost, plan: QemuPlan) {
  return {
    "blixard.vm.instance_id": instanceId,
    "blixard.vm.vcpu_count": spec.vcpus,
    "blixard.vm.memory_size": spec.memoryBytes,
    "blixard.runtime.driver": "qemu",
    "blixard.runtime.accelerator": capabilities.accelerator,
    "blixard.runtime.machine_type": machineNameOf(plan),
    "blixard.runtime.hypervisor_version": capabilities.hypervisorVersion,
  } as const;
}
