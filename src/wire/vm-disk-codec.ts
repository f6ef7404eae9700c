/** Converts a VM's disks between model and messages. */
import { create } from "@bufbuild/protobuf";
import { DiskSchema, type Disk as DiskMessage } from "#gen/api/blixard/v1/vm_pb.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import type { VmDiskInput } from "#model/vm/vm-disk.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";

export function diskFromMessage(message: DiskMessage): VmDisk {
  const disk: VmDisk = {
    name: message.name,
    sizeBytes: Number(message.sizeBytes),
    kind: message.kind.case === "persistent" ? "persistent" : "ephemeral",
  };
  const kept = keepUnknown(disk, message);
  return message.kind.value === undefined ? kept : keepUnknown(kept, message.kind.value, "kind");
}

export function diskToMessage(disk: VmDisk): DiskMessage {
  const message = create(DiskSchema, {
    name: disk.name,
    sizeBytes: BigInt(disk.sizeBytes),
    kind: { case: disk.kind, value: {} },
  });
  if (message.kind.value !== undefined) restoreUnknown(disk, message.kind.value, "kind");
  return restoreUnknown(disk, message);
}

/** For requests, without validation, which is done by the model. */
export function diskInputFromMessage(disk: DiskMessage): VmDiskInput {
  return { name: disk.name, sizeBytes: disk.sizeBytes, kind: disk.kind.case };
}
