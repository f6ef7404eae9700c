/** Says how full the file systems of a guest are, and how to make them larger. Pure. */
import { approximateSize, formatCount, formatSize } from "#base/quantity.ts";
import type { FileSystemUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import {
  type FileSpace,
  freeBytesOf,
  isNearlyFull,
  isShortOfInodes,
  usedInodesPercent,
  usedPercent,
} from "#model/file-space.ts";
import { projectOption } from "#model/project.ts";

/** A file system that has grown has at least this share of the space that was added to its image. */
const GROWN_SHARE = 0.75;
/** A smaller file system has all inodes of its only block group already, so it gets more only with a second one. */
const TWO_BLOCK_GROUPS_BYTES = 256 * 2 ** 20;
/** Below this, the inodes are not worth a mention. */
const NOTABLE_INODES_PERCENT = 50;

/** `56.7 MiB used (100%), 0 B free`. It also names the inodes if they will run out first. */
export function spaceText(space: FileSystemUsage): string {
  const bytes = `${approximateSize(space.usedBytes)} used (${usedPercent(space)}%), ${approximateSize(freeBytesOf(space))} free`;
  return hasNotableInodes(space) ? `${bytes}, ${usedInodesPercent(space)}% of inodes used` : bytes;
}

export function hasNotableInodes(space: FileSpace): boolean {
  return isShortOfInodes(space) || usedInodesPercent(space) > Math.max(NOTABLE_INODES_PERCENT, usedPercent(space));
}

/** `12 of its 8,192 inodes are free` */
export function freeInodesText({ inodes = 0, freeInodes = 0 }: FileSpace): string {
  return `${formatCount(freeInodes)} of its ${formatCount(inodes)} inodes are free`;
}

function shortageOf(space: FileSystemUsage): string {
  const free = freeBytesOf(space);
  if (free === 0) return "is full, so writes fail";
  if (!isShortOfInodes(space)) return `is nearly full: ${approximateSize(free)} are free`;
  return space.freeInodes === 0
    ? `is full: all its ${formatCount(space.inodes ?? 0)} inodes are used, so no file can be created`
    : `is nearly full: ${freeInodesText(space)}, and each file needs one`;
}

function warningsOf(subject: string, space: FileSystemUsage, remedy: string): readonly string[] {
  return isNearlyFull(space) ? [`${subject} ${shortageOf(space)}. Delete files, or make it larger${remedy}.`] : [];
}

function largerSize(sizeBytes: bigint, space: FileSystemUsage): string {
  return formatSize(Math.max(2 * Number(sizeBytes), isShortOfInodes(space) ? TWO_BLOCK_GROUPS_BYTES : 0));
}

export function volumeSpaceWarnings(
  { name, project, sizeBytes }: { readonly name: string; readonly project: string; readonly sizeBytes: bigint },
  space: FileSystemUsage,
): readonly string[] {
  const command = `blixard volume update ${name} --size ${largerSize(sizeBytes, space)}${projectOption(project)}`;
  return warningsOf(`Volume ${name} at ${space.mountPoint}`, space, `: \`${command}\``);
}

export function vmSpaceWarnings(vm: Vm, fileSystems: readonly FileSystemUsage[]): readonly string[] {
  const { project, owner } = vm;
  const update = (option: string): string =>
    `: \`blixard ${owner?.kind ?? "vm"} update ${owner?.name ?? vm.name} ${option}${projectOption(project)}\``;
  return fileSystems.flatMap((space) => {
    const { mountPoint } = space;
    const volume = vm.volumes.find(({ path }) => path === mountPoint);
    if (volume !== undefined) return volumeSpaceWarnings({ ...volume, project }, space);
    const disk = vm.spec?.disks.find(({ path }) => path === mountPoint);
    if (disk !== undefined) {
      const kind = disk.kind.case === "persistent" ? ",persistent" : "";
      const option = `--disk name=${disk.name},size=${largerSize(disk.sizeBytes, space)}${kind},path=${mountPoint}`;
      return warningsOf(`Disk ${disk.name} at ${mountPoint}`, space, update(option));
    }
    const rootBytes = vm.spec?.diskSizeBytes || vm.imageDiskBytes;
    if (mountPoint === "/" && space.sizeBytes < GROWN_SHARE * Number(rootBytes - vm.imageDiskBytes)) {
      const sizes = `${approximateSize(space.sizeBytes)} of the root disk's ${approximateSize(rootBytes)}`;
      return [
        `The file system has grown to only ${sizes}. \`blixard vm logs ${vm.name}${projectOption(project)}\` may say why.`,
      ];
    }
    if (mountPoint === "/" && rootBytes > 0n)
      return warningsOf("The root disk", space, update(`--disk-size ${largerSize(rootBytes, space)}`));
    // The guest has mounted it, so only the guest knows its disk.
    const remedy = " with `blixard volume update --size` or `blixard vm update --disk`, and then in the guest";
    return warningsOf(`The file system at ${mountPoint}`, space, remedy);
  });
}
