/** Formats a VM's texts for the terminal and the browser. */
import { durationMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { DiskSet } from "#gen/api/blixard/v1/disk_set_pb.ts";
import {
  DesiredVmState,
  type PublishedPort,
  ReadinessSource,
  type Vm,
  type VmDiskCopy,
  VmState,
  type VmVolume,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { DEFAULT_PROJECT, projectOption, projectOrDefault, withCommandsIn } from "#model/project.ts";
import { bootTimeoutOf, stopTimeoutOf, USUAL_GRACE_PERIOD_MS } from "#model/vm/guest-timeouts.ts";
import { approximateSize, formatDuration } from "#base/quantity.ts";
import { quoteForShell } from "#base/shell-words.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { formatLimit } from "#model/vm/vm-field-kinds.ts";
import { requestFieldName, vmFieldEntries, type VmFieldName, vmFields } from "#model/vm/vm-fields.ts";
import type { VmNetwork } from "#model/vm/vm-network.ts";
import { vmSpecFromMessage } from "#wire/vm-spec-codec.ts";
import { backupsText } from "./backup-texts.ts";
import { enumText } from "./enum-text.ts";
import { describeMounts, type VmDisk } from "#model/vm/vm-disk.ts";
import { labelsText } from "./labels-text.ts";
import { objectPath } from "./paths.ts";
import type { Property } from "./property.ts";
import { ageText, changeText, secondText, shortDuration, timestampMs, timestampText } from "./time.ts";
import { keptDataText } from "./trash-texts.ts";
import { programFieldNames, programFields, type VmProgram } from "#model/vm/vm-programs.ts";
import { kernelProperties } from "./kernel-texts.ts";
import { describeProgramChange } from "#model/program-restart.ts";

/** `running` */
export function stateName(state: VmState | undefined): string {
  return enumText(VmState, state ?? VmState.UNSPECIFIED) || "unknown";
}

/** One line: `web is running on node-1 (the guest reported that it is ready)`. */
export function vmSentence(vm: Vm): string {
  const { status } = vm;
  const where = status === undefined || status.nodeId === "" ? "" : ` on ${status.nodeId}`;
  const why = stateReason(vm);
  const ports = portsText(boundPorts(vm));
  return `${vm.name} is ${stateName(status?.state)}${where}${why === "" ? "" : ` (${why})`}${ports === "" ? "" : `, ports ${ports}`}`;
}

export function whyNotRunning({ status }: Vm): string {
  if (status === undefined || status.state === VmState.RUNNING || status.state === VmState.STOPPED) return "";
  return status.message || status.reason || status.errorCode;
}

const readinessTexts: Readonly<Partial<Record<ReadinessSource, string>>> = {
  [ReadinessSource.GUEST]: "the guest reported that it is ready",
  [ReadinessSource.UNCHECKED]: "the guest runs, although a ready command has not passed",
  [ReadinessSource.SSH]: "the guest's SSH server can be reached",
  [ReadinessSource.QEMU_AGENT]: "the QEMU guest agent answers",
  [ReadinessSource.PORT]: "the guest accepts connections on its ready port",
  [ReadinessSource.HYPERVISOR]: "the hypervisor runs the guest, which has not reported",
};

export function stateReason({ status }: Vm): string {
  if (status?.state === VmState.RUNNING) return readinessTexts[status.readiness] ?? "";
  return status?.message || status?.reason || "";
}

const moveCauses: Readonly<Record<string, string>> = {
  requested: "on request",
  drive_failed: "whose drive failed",
  disks_damaged: "where its disks were damaged",
  unreadable_disks: "whose drive could not read its disks",
  drained: "which was drained",
  only_server: "to the only server",
  older_disks: "back to older disks",
};

export function moveText({ lastMove, status }: Vm): string {
  if (lastMove === undefined) return "";
  const why = moveCauses[lastMove.reason] ?? "which was lost";
  const trace = lastMove.trace === undefined ? "" : `, trace ${lastMove.trace.traceId}`;
  const pause =
    status?.migrationPause === undefined ? "" : `, halted for ${shortDuration(durationMs(status.migrationPause))}`;
  const error = lastMove.error === undefined ? "" : ` (${lastMove.error})`;
  return `from ${lastMove.fromNodeId}, ${why}${error}, ${timestampText(lastMove.time)}${pause}${trace}`;
}

/** `web passes; api fails since 2026-01-01T12:00:00.000Z: status 503` */
export function checksText({ status }: Vm): string {
  const texts = (status?.checks ?? []).map(({ serviceName, passing, message, time }) =>
    passing ? `${serviceName} passes` : `${serviceName} fails since ${timestampText(time)}: ${message}`,
  );
  return texts.join("; ");
}

/** While it moves, the state says so. */
export function migrationText({ migration }: Vm): string {
  if (migration === undefined || migration.failure === "") return "";
  return `to ${migration.toNodeId}, ${timestampText(migration.time)}: ${migration.failure}`;
}

/** `complete on node-2 since 2026-01-01T12:00:00.000Z` */
export function diskCopyText({ diskCopy, nextDiskCopy, effectiveDiskCopies }: Vm): string {
  if (diskCopy === undefined) return effectiveDiskCopies > 1 ? "none yet" : "";
  const { state, nodeId, time, reason, retryTime } = diskCopy;
  const pause =
    retryTime === undefined ? "" : `. Copies keep failing, so the next one waits until ${timestampText(retryTime)}`;
  if (state === "ended") return `none since ${timestampText(time)}: ${reason}${pause}`;
  const scrub = scrubText(diskCopy);
  const next = nextDiskCopy === undefined ? "" : `; it is being replaced by one on ${nextDiskCopy.nodeId}`;
  const isInDoubt = diskCopy.scrub?.differences.some(({ unreadableNodeId = nodeId }) => unreadableNodeId === nodeId);
  const condition =
    state !== "complete" ? "incomplete" : isInDoubt === true ? "differing (NOT protecting)" : "complete";
  return `${condition} on ${nodeId} since ${timestampText(time)}${scrub && `; ${scrub}`}${next}`;
}

/** `compared 2026-01-01T12:00:00.000Z: 8 KiB of disk data differ`. Empty: there was no scrub. */
export function scrubText({ scrub, scrubRequestTime }: VmDiskCopy): string {
  if (scrubRequestTime !== undefined) return "both copies are being compared";
  if (scrub === undefined) return "";
  const found = scrub.differences.map(({ disk, bytes, unreadableNodeId }) => {
    const part = `${approximateSize(bytes)} of disk ${disk}`;
    return unreadableNodeId === undefined ? `${part} differ` : `${unreadableNodeId} cannot read ${part}`;
  });
  return `compared ${timestampText(scrub.time)}: ${found.join(", ") || "both copies are equal"}`;
}

/** A check that fails after the start has its reason among the warnings. */
function livenessText({ status }: Vm): string {
  if (status?.liveness === undefined) return "";
  if (status.state !== VmState.RUNNING) return `not checked while the VM is ${stateName(status.state)}`;
  const { state, message } = status.liveness;
  return state === "starting" ? `has not passed yet: ${message}` : state;
}

function programRestartText({ status, programsWaiting }: Vm): string {
  if (status?.programRestart === undefined || ![status.programRestart.message, ""].includes(programsWaiting))
    return programsWaiting;
  const { message, time, holdsRequests } = status.programRestart;
  return `${message}${holdsRequests ? ", and requests wait" : ""} (since ${timestampText(time)}, without a boot)`;
}

/** It begins with the ID that the trash accepts. */
export function olderDisksText(set: DiskSet): string {
  return `${set.id}: ${keptDataText({ ...set, nodeIds: [set.nodeId] })}`;
}

/**
 * What `vm get` and the VM's page show.
 * @param settings follow the state and the node
 */
export function vmProperties(vm: Vm, nowMs: number, settings: readonly Property[]): readonly Property[] {
  const { status } = vm;
  const age = ageText(status?.stateTime, nowMs);
  const isBehind = status !== undefined && status.observedGeneration < vm.generation;
  return [
    ["Name", vm.name],
    ["Project", vm.project === DEFAULT_PROJECT ? "" : vm.project],
    ["Id", vm.id],
    ...ownerProperties(vm),
    ["State", joined(stateName(status?.state), age === "future" ? "since a time in the future" : age && `for ${age}`)],
    ["Why", joined(status?.message ?? "", status?.reason ? `(${status.reason})` : "")],
    ["Error", status?.errorCode ?? ""],
    ...(status?.warnings ?? []).map((warning) => ["Warning", warning] as const),
    ["Wanted", enumText(DesiredVmState, vm.desiredState)],
    ["Ready by", status?.state === VmState.RUNNING ? stateReason(vm) : ""],
    ["Node", status?.nodeId ?? ""],
    ["Runs under", hypervisorText(vm)],
    ...kernelProperties(vm),
    ...settings,
    ["Address", vm.address],
    ["Checks", checksText(vm)],
    ["Liveness", livenessText(vm)],
    ["Stopped programs", vm.stoppedPrograms.join(" ")],
    ["Program restart", programRestartText(vm)],
    ["Ports", portsText(portsOf(vm))],
    ["Ports answer", portPlacesText(vm)],
    ["Moved", moveText(vm)],
    ["Not moved", migrationText(vm)],
    ["Disk copy", diskCopyText(vm)],
    ["Older disks", vm.olderDisks.map(olderDisksText).join("; ")],
    ["Snapshots", status?.snapshots.join(" ") ?? ""],
    ["Backups", backupsText(vm.backups, nowMs)],
    ["Restarts", String(status?.restarts ?? 0)],
    ["Reboots", String(status?.reboots ?? 0)],
    ["Next restart", timestampText(status?.nextRestartTime)],
    ["Last exit", lastExitText(vm)],
    ["Exit details", status?.lastExit?.detail ?? ""],
    ["Created", changeText(vm.metadata?.created) || timestampText(vm.createTime)],
    ["Changed", vm.operations.length > 1 ? changeText(vm.metadata?.updated) : ""],
    ["Started", timestampText(status?.startTime)],
    ["Generation", `${vm.generation}${isBehind ? ` (the node has acted on ${status.observedGeneration})` : ""}`],
    ["Trace", vm.origin?.traceId ?? ""],
  ];
}

function ownerProperties({ owner }: Vm): readonly Property[] {
  if (owner === undefined) return [];
  const [title, plural, counted] = owner.kind === "job" ? ["Job", "jobs", "run"] : ["Group", "groups", "version"];
  return [[title, `${owner.name} (${counted} ${owner.version})`, objectPath({ plural }, owner.name)]];
}

/** The settings that apply, from the table of fields. */
export function specProperties(vm: Vm): readonly (readonly [string, string])[] {
  if (vm.spec === undefined) return [];
  const spec = vmSpecFromMessage(vm.spec);
  const applied = appliedTexts(vm, spec);
  const settings = vmFieldEntries.map(
    ([name, { title }]) => [title, applied[name] ?? vmFieldText(name, spec)] as const,
  );
  return [...settings, ["Pending", pendingText(vm)], ["Release", releaseText(vm)]];
}

export function releaseText({ release }: Vm): string {
  if (release === undefined) return "";
  const { state, reason, mayReturn } = release;
  if (state === "proving")
    return `its new settings have yet to prove themselves${mayReturn ? ", or the earlier ones return" : ""}${reason && `; ${reason}`}`;
  return `its new settings failed${state === "undone" ? ", so it has returned to the earlier ones" : ""}: ${reason}`;
}

/** ``Memory: 2 GiB; User data (after `blixard vm restart web`, with a new root disk)`` */
export function pendingText({ name: vm, project, pending }: Vm): string {
  if (pending?.spec === undefined) return "";
  const spec = vmSpecFromMessage(pending.spec);
  const changes = vmFieldEntries
    .filter(([name]) => pending.fields.includes(requestFieldName(name)))
    .map(([name, { title }]) => [title, vmFieldText(name, spec)].filter(Boolean).join(": "));
  if (pending.programs !== undefined) {
    const command = withCommandsIn(project, `\`blixard vm restart ${vm} --changed\``);
    return `${changes.join("; ")} (${command} ${describeProgramChange(pending.programs, "present")}, without a boot)`;
  }
  const when = pending.needsStop ? "a stop and a start" : withCommandsIn(project, `\`blixard vm restart ${vm}\``);
  return `${changes.join("; ")} (after ${when}${pending.newRootDisk ? ", with a new root disk" : ""})`;
}

/** Settings whose effect depends on the image, the node or other settings. */
function appliedTexts(vm: Vm, spec: VmSpec): Partial<Record<VmFieldName, string>> {
  const { imageDiskBytes, status, effectiveDiskCopies } = vm;
  const guest = { spec, imageDiskBytes: Number(imageDiskBytes) };
  const defaultText = (timeoutOf: typeof stopTimeoutOf): string => {
    const usual = formatDuration(timeoutOf(guest, "kvm"));
    const emulated = formatDuration(timeoutOf(guest, "tcg"));
    // Before a node has reported, both are possible.
    if (!status?.accelerator && usual !== emulated) return `${usual}, or ${emulated} without KVM (default)`;
    return `${status?.accelerator === "tcg" ? emulated : usual} (default)`;
  };
  const gracePeriod = vm.hasGracePeriod
    ? `${formatDuration(USUAL_GRACE_PERIOD_MS)} for its program; the guest gets `
    : "";
  const { machine } = status ?? {};
  return {
    ...(machine && { machine: machine.machineType, cpu: cpuText(spec.cpu, machine.cpu) }),
    ...(spec.lifetimeMs > 0 && { lifetimeMs: lifetimeText(vm, spec) }),
    ...(spec.bootTimeoutMs === 0 && { bootTimeoutMs: defaultText(bootTimeoutOf) }),
    ...(spec.stopTimeoutMs === 0 && { stopTimeoutMs: `${gracePeriod}${defaultText(stopTimeoutOf)}` }),
    ...(vm.volumes.length > 0 && { volumes: vm.volumes.map(volumeText).join(", ") }),
    ...(effectiveDiskCopies > spec.diskCopies && { diskCopies: `${effectiveDiskCopies} (because of its volumes)` }),
    ...(vm.needsItsDisks && { onNodeLoss: "hold" }),
    ...(effectiveDiskCopies > 1 && { onNodeLoss: "restart on the node with the complete disk copy" }),
  };
}

function lifetimeText({ createTime, expireTime }: Vm, { lifetimeMs, protect }: VmSpec): string {
  // Nobody measures the lifetime of a protected VM, so it has no `expireTime`.
  const end = secondText(expireTime ?? timestampFromMs((timestampMs(createTime) ?? 0) + lifetimeMs));
  const then =
    protect === true ? `it ends at ${end}, but the VM is kept while it is protected` : `it is deleted at ${end}`;
  return `${formatDuration(lifetimeMs)}: ${then}`;
}

function cpuText(wanted: string, given: string): string {
  return wanted === "" || wanted === given ? given : `${wanted} (the guest has ${given})`;
}

export function vmFieldText(name: VmFieldName, spec: VmSpec): string {
  const value = spec[name];
  const field = vmFields[name];
  switch (field.kind) {
    case "integer":
      return Number(value) === 0 ? "" : String(Number(value));
    case "text":
    case "choice":
      return typeof value === "string" ? value : "";
    case "size":
      return Number(value) === 0 ? "" : approximateSize(Number(value));
    case "limit":
      return value === undefined ? "" : formatLimit(field, Number(value));
    case "duration":
      return Number(value) === 0 ? "" : formatDuration(Number(value));
    case "flag":
      return value === undefined ? "" : value === true ? "yes" : "no";
    case "secrets":
      return labelsText(spec.secrets);
    case "labels":
      return labelsText(spec.labels);
    // Responses omit the environment.
    case "words":
      return Array.isArray(value) ? value.map(quoteForShell).join(" ") : "";
    case "terms":
      return Array.isArray(value) ? value.join(" ") : "";
    case "keys":
      return spec.sshKeys.map(sshKeyText).join(", ");
    // Responses omit this field.
    case "document":
      return "";
    case "files":
      return spec.files.map(({ path, readOnly }) => joined(path, readOnly ? "(read-only)" : "")).join(", ");
    case "disks":
      return spec.disks.map(diskText).join(", ");
    case "programs":
      return spec.programs.map((program) => programText(program, spec)).join("; ");
    case "network":
      return networkText(spec.network);
  }
}

function programText(program: VmProgram, spec: VmSpec): string {
  const settings = programFieldNames.flatMap((name) => {
    const text = program[name] === programFields[name].default ? "" : vmFieldText(name, { ...spec, ...program });
    return text === "" ? [] : `${programFields[name].title.toLowerCase()} ${text}`;
  });
  return settings.length === 0 ? program.name : `${program.name} (${settings.join(", ")})`;
}

const volumeStateTexts: Readonly<Record<string, string>> = {
  waiting: "not here yet",
  arriving: "attaching",
  leaving: "detaching",
  released: "detaching",
};

export function volumeStateText({ state }: VmVolume): string {
  return volumeStateTexts[state] ?? state;
}

function volumeText(volume: VmVolume): string {
  const { name, sizeBytes, path, mounts, state } = volume;
  const progress = state === "attached" ? "" : `(${volumeStateText(volume)})`;
  return joined(name, approximateSize(sizeBytes), path && describeMounts({ path: mounts || path }), progress);
}

function diskText({ name, sizeBytes, kind, path = "" }: VmDisk): string {
  return joined(name, approximateSize(sizeBytes), kind, path && `at ${path}`);
}

/** `ada@laptop`, or the fingerprint of a key without a comment. */
function sshKeyText(key: string): string {
  const [type = "", body = "", ...comment] = key.split(" ");
  return comment.length > 0 ? comment.join(" ") : `${type} …${body.slice(-12)}`;
}

function networkText(network: VmNetwork): string {
  switch (network.kind) {
    case "none":
      return "none";
    case "user":
      if (network.egressRanges !== undefined) return `user, with egress, also to ${network.egressRanges.join(", ")}`;
      return network.egress ? "user, with egress" : "user, no egress";
    case "bridge":
      return joined(`bridge ${network.bridge}`, network.macAddress ?? "");
    case "private":
      return network.address === undefined ? network.network : `${network.network}, fixed at ${network.address}`;
  }
}

export function boundPorts({ status }: Vm): readonly PublishedPort[] {
  return status?.publishedPorts ?? [];
}

/** The ports in use. While the VM does not run, the requested ones. */
export function portsOf(vm: Vm): readonly PublishedPort[] {
  return boundPorts(vm).length > 0 ? boundPorts(vm) : requestedPorts(vm.spec);
}

export function requestedPorts(spec: Vm["spec"]): readonly PublishedPort[] {
  const network = spec?.network?.kind;
  return network?.case === "user" || network?.case === "private" ? network.value.ports : [];
}

/** Says where the ports of a running guest answer. */
function portPlacesText(vm: Vm): string {
  const ports = boundPorts(vm);
  if (ports.length === 0) return "";
  const local = ports.filter(({ isOnEveryNode }) => isOnEveryNode !== true);
  if (local.length === 0) return "on every node";
  const only = `only on ${vm.status?.nodeId}`;
  return local.length === ports.length ? only : `on every node, but ${portsText(local)} ${only}`;
}

/** Consecutive ports are shown as a range. */
export function portsText(ports: readonly PublishedPort[]): string {
  const ranges: (readonly [first: PublishedPort, last: PublishedPort])[] = [];
  for (const port of ports) {
    const [first, last] = ranges.at(-1) ?? [port, port];
    if (isNext(last, port)) ranges.splice(-1, 1, [first, port]);
    else ranges.push([port, port]);
  }
  return ranges.map(rangeText).join(" ");
}

function isNext(last: PublishedPort, port: PublishedPort): boolean {
  const isSame = last.hostAddress === port.hostAddress && last.protocol === port.protocol;
  const nextHostPort = last.hostPort === 0 ? 0 : last.hostPort + 1;
  return isSame && port.hostPort === nextHostPort && port.guestPort === last.guestPort + 1;
}

function rangeText([first, last]: readonly [PublishedPort, PublishedPort]): string {
  const span = (from: number, to: number): string => (from === to ? `${from}` : `${from}-${to}`);
  const hostPorts = first.hostPort === 0 ? "any" : span(first.hostPort, last.hostPort);
  const guestPorts = `${span(first.guestPort, last.guestPort)}${first.protocol === "udp" ? "/udp" : ""}`;
  return `${first.hostAddress === "" ? "127.0.0.1" : first.hostAddress}:${hostPorts}->${guestPorts}`;
}

export function lastExitText({ status }: Vm): string {
  if (status?.lastExit === undefined) return "";
  const { cause, exitCode, signal, time } = status.lastExit;
  return joined(cause, exitCode === undefined ? "" : `exit code ${exitCode}`, signal, timestampText(time));
}

export function hypervisorText({ status }: Vm): string {
  return status === undefined ? "" : joined(status.driver, status.accelerator === "none" ? "" : status.accelerator);
}

export function joined(...parts: readonly string[]): string {
  return parts.filter((part) => part !== "").join(" ");
}

export function roomHint({ name, project }: Vm): string {
  return `A VM keeps its vCPUs, memory and disk space until it is deleted, also while it is stopped. Delete a VM or add a node to make room for ${name}, or ask for less: \`blixard vm get ${name}${projectOption(projectOrDefault(project))}\` shows what each node lacks.`;
}

/** Someone must act to make room for it. */
export function waitsForRoom({ status }: Vm): boolean {
  return status?.state === VmState.PENDING && /^(insufficient_|too_many_vms)/.test(status.reason);
}
