/** Converts the copy of a VM's disks between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type DiskCopyRecord, DiskCopyRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { VmDiskCopy } from "#model/vm/vm.ts";
import { timeFromMessage, timeToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function diskCopyFromRecord(message: DiskCopyRecord): VmDiskCopy {
  const { fromNodeId, toNodeId, toAddress, epoch, state, time, reason, failures, retryTime } = message;
  const copy: VmDiskCopy = {
    fromNodeId,
    toNodeId,
    toAddress,
    epoch: Number(epoch),
    // A state of a newer version: nobody may rely on the copy.
    state: state === "complete" || state === "copying" ? state : "ended",
    timeMs: timeFromMessage(time),
    reason,
    ...(failures > 0 && { failures }),
    ...(retryTime !== undefined && { retryTimeMs: timeFromMessage(retryTime) }),
  };
  return keepUnknown(copy, message);
}

export function diskCopyToRecord({ epoch, timeMs, failures = 0, retryTimeMs, ...copy }: VmDiskCopy): DiskCopyRecord {
  const retryTime = retryTimeMs === undefined ? undefined : timeToMessage(retryTimeMs);
  const message = create(DiskCopyRecordSchema, {
    ...copy,
    epoch: BigInt(epoch),
    time: timeToMessage(timeMs),
    failures,
    retryTime,
  });
  return restoreUnknown(copy, message);
}
