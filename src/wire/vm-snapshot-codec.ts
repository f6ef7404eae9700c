/** Converts snapshots between model and messages. */
import { create } from "@bufbuild/protobuf";
import { type VmSnapshot as VmSnapshotMessage, VmSnapshotSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { VmSnapshot } from "#model/vm/vm-snapshot.ts";
import { timeFromMessage, timeToMessage } from "./common-codec.ts";
import { snapshotGuestCodec } from "./enum-codec.ts";

export function vmSnapshotToMessage({ name, timeMs, disks, guest }: VmSnapshot): VmSnapshotMessage {
  const createTime = timeToMessage(timeMs);
  return create(VmSnapshotSchema, { name, createTime, disks: [...disks], guest: snapshotGuestCodec.toWire(guest) });
}

export function vmSnapshotFromMessage(message = create(VmSnapshotSchema)): VmSnapshot {
  const { name, createTime, disks, guest } = message;
  return { name, timeMs: timeFromMessage(createTime), disks, guest: snapshotGuestCodec.fromWire(guest) ?? "running" };
}
