/** Formats the texts about images, templates and snapshots for the terminal and the browser. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import { type Image, ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import type { GetTemplateResponse, Template } from "#gen/api/blixard/v1/template_pb.ts";
import { SnapshotGuest, type VmSnapshot } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { enumText } from "./enum-text.ts";
import type { Property } from "./property.ts";
import { shortDuration, timestampText } from "./time.ts";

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
  return [...new Set(files.map(({ role }) => enumText(ImageFileRole, role)))].join(" ");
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

/** What `template get` and the template's page show. */
export function templateProperties({ template }: GetTemplateResponse): readonly Property[] {
  if (template === undefined) return [];
  const { spec, machine } = template;
  return [
    ["Name", template.name],
    ["Digest", template.digest],
    ["Size", approximateSize(template.sizeBytes)],
    ["vCPUs", String(spec?.vcpus ?? "")],
    ["Memory", approximateSize(spec?.memoryBytes ?? 0n)],
    ["Network", spec?.network?.kind.case ?? "none"],
    ["Made from", template.fromImage ? `image ${spec?.image}` : `a running VM of image ${spec?.image}`],
    ["Machine", machineText(template)],
    ["Processor", machine?.cpu ?? ""],
    ["Boot", bootText(template)],
    ["Used by", template.usedBy.join(" ")],
    ["Created", timestampText(template.createTime)],
  ];
}

/** Says which disks a restore has brought back, and why others stay as they are. */
export function snapshotRestoredLines(
  vm: string,
  name: string,
  snapshot: VmSnapshot | undefined,
  quote = (command: string): string => command,
): readonly string[] {
  const { disks = [], missingDisks = [], image = "" } = snapshot ?? {};
  if (missingDisks.length === 0) return [`the disks of ${vm} are as in ${name}`];
  function explain(disk: string): string {
    if (disk !== "root") return `Volume ${disk} was detached after the snapshot, and stays as it is.`;
    if (image === "") return "Its root disk is ephemeral, so the snapshot no longer has it.";
    return `Its root disk is newer than the snapshot, and stays as it is. To go back to the image, too: ${quote(`blixard vm update ${vm} --image ${image}`)}`;
  }
  return [`these disks of ${vm} are as in ${name}: ${disks.join(", ")}`, ...missingDisks.map(explain)];
}
