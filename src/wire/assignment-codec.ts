/** Converts assignments between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type AssignmentRecord, AssignmentRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { timeFromMessage, timeToMessage, traceContextFromMessage, traceContextToMessage } from "./common-codec.ts";
import { diskCopyFromRecord, diskCopyToRecord } from "./disk-copy-codec.ts";
import { desiredVmStateCodec } from "./enum-codec.ts";
import { migrationFromRecord, migrationToRecord } from "./vm-migration-codec.ts";
import { vmOperationKindFrom } from "./vm-operation-codec.ts";
import { type DecodeVmSpec, decodeVmSpec, encodeVmSpec } from "./vm-spec-codec.ts";
import { completionFromRecord, completionToRecord } from "./vm-status-codec.ts";

export function assignmentFromMessage(
  message: AssignmentRecord,
  decodeSpec: DecodeVmSpec = decodeVmSpec,
): VmAssignment {
  return {
    vmId: message.vmId,
    vmName: message.vmName,
    spec: decodeSpec(message.spec),
    // Unknown request of a newer version: keep the guest as it is, which for an assigned VM means running.
    desiredState: desiredVmStateCodec.fromWire(message.desiredState) ?? "running",
    generation: Number(message.generation),
    restartGeneration: Number(message.restartGeneration),
    force: message.force,
    cause: traceContextFromMessage(message.cause),
    ...(message.updateCause && { updateCause: traceContextFromMessage(message.updateCause) }),
    origin: traceContextFromMessage(message.origin),
    operationId: message.operationId,
    operationKind: vmOperationKindFrom(message.operationKind),
    operationTimeMs: timeFromMessage(message.operationTime),
    project: message.project,
    imageDigest: message.imageDigest,
    ...(message.isImageShared ? { isImageShared: true } : {}),
    epoch: Number(message.epoch),
    imageDiskBytes: Number(message.imageDiskBytes),
    ...(message.completion && { completion: completionFromRecord(message.completion) }),
    ...(message.placedTimeMs > 0n && { placedTimeMs: Number(message.placedTimeMs) }),
    ...(message.rootResetTimeMs > 0n && { rootResetTimeMs: Number(message.rootResetTimeMs) }),
    ...(message.migration === undefined ? {} : { migration: migrationFromRecord(message.migration) }),
    ...(message.diskCopy === undefined ? {} : { diskCopy: diskCopyFromRecord(message.diskCopy) }),
    ...(message.restoredEpoch === undefined ? {} : { restoredEpoch: Number(message.restoredEpoch) }),
    ...(message.obsoleteDisks.length === 0 ? {} : { obsoleteDisks: message.obsoleteDisks.map(Number) }),
    ...(message.purgeTime && { purgeTimeMs: timeFromMessage(message.purgeTime) }),
    ...(message.formerVolumes.length > 0 && { formerVolumes: message.formerVolumes }),
    ...(message.commonCpu === "" ? {} : { commonCpu: message.commonCpu }),
  };
}

export function assignmentToMessage(assignment: VmAssignment): AssignmentRecord {
  return create(AssignmentRecordSchema, {
    vmId: assignment.vmId,
    vmName: assignment.vmName,
    spec: encodeVmSpec(assignment.spec),
    desiredState: desiredVmStateCodec.toWire(assignment.desiredState),
    generation: BigInt(assignment.generation),
    restartGeneration: BigInt(assignment.restartGeneration),
    force: assignment.force,
    cause: traceContextToMessage(assignment.cause),
    updateCause: traceContextToMessage(assignment.updateCause),
    origin: traceContextToMessage(assignment.origin),
    operationId: assignment.operationId,
    operationKind: assignment.operationKind,
    operationTime: timeToMessage(assignment.operationTimeMs),
    project: assignment.project,
    imageDigest: assignment.imageDigest,
    isImageShared: assignment.isImageShared === true,
    epoch: BigInt(assignment.epoch),
    imageDiskBytes: BigInt(assignment.imageDiskBytes),
    completion: assignment.completion && completionToRecord(assignment.completion),
    placedTimeMs: BigInt(Math.round(assignment.placedTimeMs ?? 0)),
    rootResetTimeMs: BigInt(assignment.rootResetTimeMs ?? 0),
    migration: assignment.migration && migrationToRecord(assignment.migration),
    diskCopy: assignment.diskCopy && diskCopyToRecord(assignment.diskCopy),
    restoredEpoch: assignment.restoredEpoch === undefined ? undefined : BigInt(assignment.restoredEpoch),
    obsoleteDisks: assignment.obsoleteDisks?.map(BigInt) ?? [],
    purgeTime: assignment.purgeTimeMs === undefined ? undefined : timeToMessage(assignment.purgeTimeMs),
    formerVolumes: [...(assignment.formerVolumes ?? [])],
    commonCpu: assignment.commonCpu ?? "",
  });
}
