/** Converts status/<node>/<vm> between model and messages. The API also uses the inner `VmStatus`. */
import { create } from "@bufbuild/protobuf";
import { durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import {
  type GuestMachine as GuestMachineMessage,
  GuestMachineSchema,
  ReadinessSource,
  type VmCheck as VmCheckMessage,
  VmCheckSchema,
  type VmExit as VmExitMessage,
  VmExitSchema,
  type VmStatus as VmStatusMessage,
  VmStatusSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import {
  type CompletionRecord,
  CompletionRecordSchema,
  type KeptVmRecord,
  KeptVmRecordSchema,
  type VmStatusRecord,
  VmStatusRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { PlacementRefusal } from "#model/vm/vm-placement.ts";
import { type VmExit, vmExitCauses, MAXIMUM_EXIT_DETAIL_LENGTH } from "#model/vm/vm-exit.ts";
import type {
  Accelerator,
  GuestMachine,
  KeptVm,
  RuntimeDriver,
  VmCheck,
  VmCompletion,
  VmStatus,
} from "#model/vm/vm.ts";
import { optionalTimeFromMessage, optionalTimeToMessage, timeFromMessage, timeToMessage } from "./common-codec.ts";
import { readinessCodec, vmStateCodec } from "./enum-codec.ts";
import { refusalToMessage } from "./refusal-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";
import { publishedPortFromMessage, publishedPortToMessage } from "./vm-network-codec.ts";
import { vmSpecFromMessage, vmSpecToMessage } from "./vm-spec-codec.ts";
import { setAsideFromRecord, setAsideToRecord } from "./older-disks-codec.ts";

/** Order of a node's reports: by the run of its daemon, then by number. */
export interface ReportOrder {
  /** New for every start of the daemon. */
  readonly instanceId: string;
  readonly sequence: number;
}

export interface ReportedVmStatus extends VmStatus {
  /** Absent where a status is part of an answer, not a report. */
  readonly order?: ReportOrder;
}

export function vmStatusRecordFromMessage(record: VmStatusRecord): ReportedVmStatus {
  const message = record.status ?? create(VmStatusSchema);
  const { vmId, removed, hasDisks, hasSavedMemory, instanceId, sequence } = record;
  const epoch = Number(record.epoch);
  const order = instanceId === "" ? {} : { order: { instanceId, sequence: Number(sequence) } };
  const orphan = record.orphan === undefined ? {} : { orphan: keptVmFromMessage(record.orphan) };
  const exits = record.earlierExits.length === 0 ? {} : { earlierExits: record.earlierExits.map(exitFromMessage) };
  return {
    ...vmStatusFromMessage(message),
    vmId,
    epoch,
    removed,
    hasDisks,
    hasSavedMemory,
    ...exits,
    ...(record.completion && { completion: completionFromRecord(record.completion) }),
    ...(record.volumesKey !== "" && { volumesKey: record.volumesKey }),
    ...(record.setAsideDisks.length === 0 ? {} : { setAsideDisks: record.setAsideDisks.map(setAsideFromRecord) }),
    ...orphan,
    ...order,
  };
}

export function vmStatusRecordToMessage(status: ReportedVmStatus): VmStatusRecord {
  return create(VmStatusRecordSchema, {
    vmId: status.vmId,
    status: vmStatusToMessage(status),
    removed: status.removed,
    hasDisks: status.hasDisks,
    hasSavedMemory: status.hasSavedMemory,
    volumesKey: status.volumesKey ?? "",
    setAsideDisks: status.setAsideDisks?.map(setAsideToRecord) ?? [],
    epoch: BigInt(status.epoch),
    completion: status.completion && completionToRecord(status.completion),
    orphan: status.orphan && keptVmToMessage(status.orphan),
    instanceId: status.order?.instanceId ?? "",
    sequence: BigInt(status.order?.sequence ?? 0),
    earlierExits: (status.earlierExits ?? []).map(exitToMessage),
  });
}

export function completionFromRecord(record: CompletionRecord): VmCompletion {
  const cause = vmExitCauses.find((each) => each === record.cause) ?? "crash";
  return keepUnknown({ generation: Number(record.generation), cause }, record);
}

export function completionToRecord(completion: VmCompletion): CompletionRecord {
  const { generation, cause } = completion;
  return restoreUnknown(completion, create(CompletionRecordSchema, { generation: BigInt(generation), cause }));
}

function keptVmFromMessage(message: KeptVmRecord): KeptVm {
  const { vmName, imageDigest, spec } = message;
  const kept: KeptVm = {
    description:
      spec === undefined ? undefined : { project: message.project, vmName, imageDigest, spec: vmSpecFromMessage(spec) },
    diskBytes: Number(message.diskBytes),
  };
  return keepUnknown(kept, message);
}

function keptVmToMessage(kept: KeptVm): KeptVmRecord {
  const { description, diskBytes } = kept;
  const described =
    description === undefined
      ? {}
      : {
          project: description.project,
          vmName: description.vmName,
          imageDigest: description.imageDigest,
          spec: vmSpecToMessage(description.spec),
        };
  return restoreUnknown(kept, create(KeptVmRecordSchema, { ...described, diskBytes: BigInt(diskBytes) }));
}

function vmStatusFromMessage(message: VmStatusMessage): VmStatus {
  const status: VmStatus = {
    vmId: "",
    epoch: 0,
    nodeId: message.nodeId === "" ? undefined : message.nodeId,
    state: vmStateCodec.fromWire(message.state) ?? "pending",
    reason: message.reason,
    message: message.message,
    stateTimeMs: timeFromMessage(message.stateTime),
    observedGeneration: Number(message.observedGeneration),
    observedRestartGeneration: Number(message.observedRestartGeneration),
    restarts: message.restarts,
    reboots: message.reboots,
    hasDisks: false,
    hasSavedMemory: false,
    driver: driverFrom(message.driver),
    accelerator: acceleratorFrom(message.accelerator),
    readiness: readinessCodec.fromWire(message.readiness),
    startTimeMs: optionalTimeFromMessage(message.startTime),
    publishedPorts: message.publishedPorts.map(publishedPortFromMessage),
    lastExit: message.lastExit === undefined ? undefined : exitFromMessage(message.lastExit),
    nextRestartTimeMs: optionalTimeFromMessage(message.nextRestartTime),
    errorCode: message.errorCode === "" ? undefined : message.errorCode,
    snapshots: message.snapshots,
    ...(message.checks.length === 0 ? {} : { checks: message.checks.map(checkFromMessage) }),
    removed: false,
    ...(message.machine && { machine: machineFromMessage(message.machine) }),
    ...(message.warnings.length === 0 ? {} : { warnings: message.warnings }),
    ...(message.migrationPause && { migrationPauseMs: durationMs(message.migrationPause) }),
  };
  return keepUnknown(status, message, "status");
}

function machineFromMessage(message: GuestMachineMessage): GuestMachine {
  const { machineType, hypervisorVersion, cpu } = message;
  const machine: GuestMachine = { machineType: machineType === "microvm" ? "microvm" : "q35", hypervisorVersion, cpu };
  return keepUnknown(machine, message);
}

/** `refusals` come from the placement. The API shows them with the status. */
export function vmStatusToMessage(status: VmStatus, refusals: readonly PlacementRefusal[] = []): VmStatusMessage {
  const message = create(VmStatusSchema, {
    state: vmStateCodec.toWire(status.state),
    reason: status.reason,
    message: status.message,
    stateTime: timeToMessage(status.stateTimeMs),
    nodeId: status.nodeId ?? "",
    observedGeneration: BigInt(status.observedGeneration),
    observedRestartGeneration: BigInt(status.observedRestartGeneration),
    restarts: status.restarts,
    reboots: status.reboots,
    driver: status.driver ?? "",
    accelerator: status.accelerator ?? "",
    // Not spread conditionally: V8 then defines all later properties slowly, which triples the time for each VM.
    readiness: status.readiness === undefined ? ReadinessSource.UNSPECIFIED : readinessCodec.toWire(status.readiness),
    startTime: optionalTimeToMessage(status.startTimeMs),
    publishedPorts: status.publishedPorts.map(publishedPortToMessage),
    refusals: refusals.map(refusalToMessage),
    lastExit: status.lastExit && exitToMessage(status.lastExit),
    nextRestartTime: optionalTimeToMessage(status.nextRestartTimeMs),
    errorCode: status.errorCode ?? "",
    snapshots: [...status.snapshots],
    machine: status.machine && restoreUnknown(status.machine, create(GuestMachineSchema, status.machine)),
    warnings: [...(status.warnings ?? [])],
    migrationPause: status.migrationPauseMs === undefined ? undefined : durationFromMs(status.migrationPauseMs),
    checks: status.checks?.map(checkToMessage) ?? [],
  });
  return restoreUnknown(status, message, "status");
}

function checkFromMessage(message: VmCheckMessage): VmCheck {
  const { serviceId, serviceName, passing: isPassing, time } = message;
  return keepUnknown(
    { serviceId, serviceName, isPassing, message: message.message, timeMs: timeFromMessage(time) },
    message,
  );
}

function checkToMessage(check: VmCheck): VmCheckMessage {
  const { serviceId, serviceName, isPassing: passing, message, timeMs } = check;
  return restoreUnknown(
    check,
    create(VmCheckSchema, { serviceId, serviceName, passing, message, time: timeToMessage(timeMs) }),
  );
}

export function exitFromMessage(message: VmExitMessage): VmExit {
  const exit: VmExit = {
    cause: vmExitCauses.find((cause) => cause === message.cause) ?? "crash",
    exitCode: message.exitCode,
    signal: message.signal === "" ? undefined : message.signal,
    timeMs: timeFromMessage(message.time),
    detail: message.detail,
  };
  return keepUnknown(exit, message);
}

export function exitToMessage(exit: VmExit): VmExitMessage {
  const message = create(VmExitSchema, {
    cause: exit.cause,
    exitCode: exit.exitCode,
    signal: exit.signal ?? "",
    time: timeToMessage(exit.timeMs),
    detail: exit.detail.slice(-MAXIMUM_EXIT_DETAIL_LENGTH),
  });
  return restoreUnknown(exit, message);
}

export function driverFrom(text: string): RuntimeDriver | undefined {
  return text === "qemu" || text === "simulated" ? text : undefined;
}

export function acceleratorFrom(text: string): Accelerator | undefined {
  return text === "kvm" || text === "tcg" || text === "none" ? text : undefined;
}
