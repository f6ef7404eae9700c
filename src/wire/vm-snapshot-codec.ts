/** Converts snapshots between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type VmSnapshot as VmSnapshotMessage, VmSnapshotSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { VmSnapshot } from "#model/vm/vm-snapshot.ts";
import { timeFromMessage, timeToMessage } from "./common-codec.ts";
import { snapshotGuestCodec } from "./enum-codec.ts";

export function vmSnapshotToMessage(snapshot: VmSnapshot): VmSnapshotMessage {
  const { name, timeMs, disks, missingDisks = [], image = "", guest } = snapshot;
  return create(VmSnapshotSchema, {
    ...{ name, image, disks: [...disks], missingDisks: [...missingDisks] },
    createTime: timeToMessage(timeMs),
    guest: snapshotGuestCodec.toWire(guest),
  });
}

export function vmSnapshotFromMessage(message = create(VmSnapshotSchema)): VmSnapshot {
  const { name, createTime, disks, missingDisks, image, guest } = message;
  return {
    ...{ name, disks, ...(missingDisks.length > 0 && { missingDisks }), ...(image !== "" && { image }) },
    timeMs: timeFromMessage(createTime),
    guest: snapshotGuestCodec.fromWire(guest) ?? "running",
  };
}
