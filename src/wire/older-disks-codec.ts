/** Converts the older disks of a VM between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type VmOlderDisks, VmOlderDisksSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { type SetAsideDisksRecord, SetAsideDisksRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { OlderDisks } from "#model/vm/vm-placement.ts";
import type { SetAsideDisks } from "#model/vm/vm.ts";
import { timeFromMessage, timeToMessage } from "./common-codec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function olderDisksFromMessage(message: VmOlderDisks): OlderDisks {
  const { nodeId, epoch, time, reason, unknown: isUnknown, differs } = message;
  return keepUnknown(
    { nodeId, epoch: Number(epoch), timeMs: timeFromMessage(time), reason, isUnknown, ...(differs && { differs }) },
    message,
  );
}

export function olderDisksToMessage(older: OlderDisks): VmOlderDisks {
  const { nodeId, epoch, timeMs, reason, isUnknown: unknown, differs = false } = older;
  const message = create(VmOlderDisksSchema, {
    nodeId,
    epoch: BigInt(epoch),
    time: timeToMessage(timeMs),
    reason,
    unknown,
    differs,
  });
  return restoreUnknown(older, message);
}

export function setAsideFromRecord(message: SetAsideDisksRecord): SetAsideDisks {
  return keepUnknown({ epoch: Number(message.epoch), hasRun: message.hasRun }, message);
}

export function setAsideToRecord(disks: SetAsideDisks): SetAsideDisksRecord {
  return restoreUnknown(disks, create(SetAsideDisksRecordSchema, { epoch: BigInt(disks.epoch), hasRun: disks.hasRun }));
}
