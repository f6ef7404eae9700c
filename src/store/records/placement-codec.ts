/** Converts placements/<id> and assign/<node>/<vm> between model and messages. */
import { create } from "@bufbuild/protobuf";
import {
  AssignmentRecordSchema,
  type PlacementEventRecord,
  PlacementEventRecordSchema,
  type PlacementRecord,
  PlacementRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { PlacementEvent, VmPlacement } from "#model/vm/vm-placement.ts";
import { assignmentFromMessage, assignmentToMessage } from "#wire/assignment-codec.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { diskCopyFromRecord, diskCopyToRecord } from "#wire/disk-copy-codec.ts";
import { refusalFromMessage, refusalToMessage } from "#wire/refusal-codec.ts";
import { keepUnknown, restoreUnknown } from "#wire/unknown-fields.ts";
import { migrationFromRecord, migrationToRecord } from "#wire/vm-migration-codec.ts";
import { moveFromMessage, moveToMessage } from "#wire/vm-move-codec.ts";
import { exitFromMessage, exitToMessage } from "#wire/vm-status-codec.ts";
import { createRecordCodec } from "./record-codec.ts";
import { olderDisksFromMessage, olderDisksToMessage } from "#wire/older-disks-codec.ts";

export const placementCodec = createRecordCodec(PlacementRecordSchema, placementFromMessage, placementToMessage);
export const assignmentCodec = createRecordCodec(AssignmentRecordSchema, assignmentFromMessage, assignmentToMessage);

export function placementFromMessage(message: PlacementRecord): VmPlacement {
  return {
    vmId: message.vmId,
    nodeId: message.nodeId === "" ? undefined : message.nodeId,
    refusals: message.refusals.map(refusalFromMessage),
    timeMs: timeFromMessage(message.time),
    attempts: message.attempts,
    epoch: Number(message.epoch),
    move: message.move === undefined ? undefined : moveFromMessage(message.move),
    history: message.history.map(eventFromMessage),
    exits: message.exits.map(exitFromMessage),
    ...(message.restarts + message.reboots > 0 && { counts: { restarts: message.restarts, reboots: message.reboots } }),
    ...(message.migration === undefined ? {} : { migration: migrationFromRecord(message.migration) }),
    ...(message.diskCopy === undefined ? {} : { diskCopy: diskCopyFromRecord(message.diskCopy) }),
    ...(message.olderDisks.length === 0 ? {} : { olderDisks: message.olderDisks.map(olderDisksFromMessage) }),
    ...(message.earlierEpochs.length === 0 ? {} : { earlierEpochs: message.earlierEpochs.map(Number) }),
    ...(message.restoredEpoch === undefined ? {} : { restoredEpoch: Number(message.restoredEpoch) }),
    ...(message.guestReports && { guestReports: true }),
  };
}

export function placementToMessage(placement: VmPlacement): PlacementRecord {
  return create(PlacementRecordSchema, {
    vmId: placement.vmId,
    nodeId: placement.nodeId ?? "",
    refusals: placement.refusals.map(refusalToMessage),
    time: timeToMessage(placement.timeMs),
    attempts: placement.attempts,
    epoch: BigInt(placement.epoch),
    move: placement.move && moveToMessage(placement.move),
    history: placement.history.map(eventToMessage),
    exits: placement.exits.map(exitToMessage),
    ...placement.counts,
    migration: placement.migration && migrationToRecord(placement.migration),
    diskCopy: placement.diskCopy && diskCopyToRecord(placement.diskCopy),
    olderDisks: placement.olderDisks?.map(olderDisksToMessage) ?? [],
    earlierEpochs: placement.earlierEpochs?.map(BigInt) ?? [],
    restoredEpoch: placement.restoredEpoch === undefined ? undefined : BigInt(placement.restoredEpoch),
    guestReports: placement.guestReports ?? false,
  });
}

function eventFromMessage(message: PlacementEventRecord): PlacementEvent {
  const event: PlacementEvent = {
    timeMs: timeFromMessage(message.time),
    nodeId: message.nodeId === "" ? undefined : message.nodeId,
    ...(message.epoch > 0n && { epoch: Number(message.epoch) }),
    choiceCount: message.choiceCount,
    refusals: message.refusals.map(refusalFromMessage),
    move: message.move === undefined ? undefined : moveFromMessage(message.move),
  };
  return keepUnknown(event, message);
}

function eventToMessage(event: PlacementEvent): PlacementEventRecord {
  const message = create(PlacementEventRecordSchema, {
    time: timeToMessage(event.timeMs),
    nodeId: event.nodeId ?? "",
    epoch: BigInt(event.epoch ?? 0),
    choiceCount: event.choiceCount,
    refusals: event.refusals.map(refusalToMessage),
    move: event.move && moveToMessage(event.move),
  });
  return restoreUnknown(event, message);
}
