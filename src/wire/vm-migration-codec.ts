/** Converts the migration of a VM between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type MigrationRecord, MigrationRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { VmMigration } from "#model/vm/vm-placement.ts";
import {
  optionalTimeToMessage,
  timeFromMessage,
  timeToMessage,
  traceContextFromMessage,
  traceContextToMessage,
} from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";
import { moveReasonFrom } from "./vm-move-codec.ts";

export function migrationFromRecord(message: MigrationRecord): VmMigration {
  const { fromNodeId, toNodeId, toAddress, epoch, reason, time, trace, failure, haltTime } = message;
  const { failureTime, earlierFailures, caller, copyEpoch, fromAddress, sendsSnapshots } = message;
  const migration: VmMigration = {
    fromNodeId,
    toNodeId,
    toAddress,
    epoch: Number(epoch),
    reason: moveReasonFrom(reason),
    timeMs: timeFromMessage(time),
    trace: traceContextFromMessage(trace),
    failure,
    ...(copyEpoch > 0n && { swap: { copyEpoch: Number(copyEpoch), fromAddress } }),
    ...(sendsSnapshots && { sendsSnapshots }),
    ...(caller === "" ? {} : { caller }),
    ...(failureTime === undefined ? {} : { failureTimeMs: timeFromMessage(failureTime) }),
    ...(earlierFailures === 0 ? {} : { earlierFailures }),
    ...(haltTime === undefined ? {} : { haltTimeMs: timeFromMessage(haltTime) }),
  };
  return keepUnknown(migration, message);
}

export function migrationToRecord(value: VmMigration): MigrationRecord {
  const {
    epoch,
    timeMs,
    trace,
    haltTimeMs,
    failureTimeMs,
    caller = "",
    swap,
    sendsSnapshots = false,
    ...migration
  } = value;
  const message = create(MigrationRecordSchema, {
    ...migration,
    caller,
    sendsSnapshots,
    copyEpoch: BigInt(swap?.copyEpoch ?? 0),
    fromAddress: swap?.fromAddress ?? "",
    epoch: BigInt(epoch),
    time: timeToMessage(timeMs),
    trace: traceContextToMessage(trace),
    failureTime: optionalTimeToMessage(failureTimeMs),
    haltTime: optionalTimeToMessage(haltTimeMs),
  });
  return restoreUnknown(migration, message);
}
