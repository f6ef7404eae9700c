/** Formats the texts about images, templates and snapshots for the terminal and the browser. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { type Image, ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import type { Template } from "#gen/api/blixard/v1/template_pb.ts";
import { SnapshotGuest, type VmSnapshot } from "#gen/api/blixard/v1/vm_pb.ts";
import { enumText } from "./enum-text.ts";
import { shortDuration } from "./time.ts";

export function machineText({ machine }: Template): string {
  return machine === undefined
    ? ""
    : `${machine.machineType}, QEMU ${machine.hypervisorVersion}, ${machine.accelerator}`;
}

export function bootText({ bootDuration }: Template): string {
  return bootDuration === undefined ? "" : shortDuration(durationMs(bootDuration));
}

export function digestText({ digest }: Image): string {
  return digest.replace(/^sha256:/, "").slice(0, 12);
}

export function filesText({ files }: Image): string {
  return files.map(({ role }) => enumText(ImageFileRole, role)).join(" ");
}

const guests: Readonly<Record<SnapshotGuest, string>> = {
  [SnapshotGuest.UNSPECIFIED]: "",
  [SnapshotGuest.STOPPED]: "stopped",
  [SnapshotGuest.RUNNING]: "running",
  [SnapshotGuest.FROZEN]: "running, file systems complete",
};

/** Names the state that the guest was in when its disks were saved. */
export function snapshotGuestText({ guest }: VmSnapshot): string {
  return guests[guest] ?? "";
}

/** `pgdata (no longer root)` */
export function snapshotDisksText({ disks, missingDisks }: VmSnapshot): string {
  const missing = missingDisks.length === 0 ? "" : ` (no longer ${missingDisks.join(" ")})`;
  return `${disks.join(" ") || "none"}${missing}`;
}

/** A template is also listed as an image. */
export function isTemplate({ files }: Image): boolean {
  return files.some(({ role }) => role === ImageFileRole.MEMORY);
}
