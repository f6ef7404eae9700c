/** Converts the copy of a VM's disks between model and messages. */
import { create } from "@bufbuild/protobuf";
import { DiskDifferenceSchema, type DiskScrub, DiskScrubSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { type DiskCopyRecord, DiskCopyRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { DiskDifference, VmDiskCopy } from "#model/vm/vm-placement.ts";
import { optionalTimeToMessage, timeFromMessage, timeToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

/** More than a VM has disks. */
const MAXIMUM_DIFFERENCES = 64;

export function diskCopyFromRecord(message: DiskCopyRecord): VmDiskCopy {
  const { fromNodeId, toNodeId, toAddress, epoch, state, time, reason, failures, retryTime } = message;
  const { formerEpoch, repair, scrub, scrubRequestTime } = message;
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
    ...(formerEpoch > 0n && { formerEpoch: Number(formerEpoch) }),
    ...(repair && { isRepair: true }),
    ...(scrub && {
      scrub: keepUnknown({ timeMs: timeFromMessage(scrub.time), differences: differencesFromMessage(scrub) }, scrub),
    }),
    ...(scrubRequestTime && { scrubRequestTimeMs: timeFromMessage(scrubRequestTime) }),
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
    formerEpoch: BigInt(copy.formerEpoch ?? 0),
    repair: copy.isRepair ?? false,
    scrub: copy.scrub && scrubToMessage(copy.scrub),
    scrubRequestTime: optionalTimeToMessage(copy.scrubRequestTimeMs),
  });
  return restoreUnknown(copy, message);
}

export function scrubToMessage(scrub: {
  readonly timeMs?: number | undefined;
  readonly differences: readonly DiskDifference[];
}): DiskScrub {
  const differences = scrub.differences.map((difference) =>
    restoreUnknown(
      difference,
      create(DiskDifferenceSchema, { disk: difference.disk, bytes: BigInt(difference.bytes) }),
    ),
  );
  return restoreUnknown(scrub, create(DiskScrubSchema, { time: optionalTimeToMessage(scrub.timeMs), differences }));
}

export function differencesFromMessage({ differences }: DiskScrub): readonly DiskDifference[] {
  return differences
    .slice(0, MAXIMUM_DIFFERENCES)
    .map((message) => keepUnknown({ disk: message.disk.slice(0, 64), bytes: Number(message.bytes) }, message));
}
