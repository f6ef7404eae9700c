/** Says how full the file systems of a guest are, and how to make them larger. Pure. */
import { approximateSize, formatSize } from "#base/quantity.ts";
import type { FileSystemUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { freeBytesOf, isNearlyFull, usedPercent } from "#model/file-space.ts";
import { projectOption } from "#model/project.ts";

/** A file system that has grown has at least this share of the space that was added to its image. */
const GROWN_SHARE = 0.75;

/** `56.7 MiB used (100%), 0 B free` */
export function spaceText(space: FileSystemUsage): string {
  return `${approximateSize(space.usedBytes)} used (${usedPercent(space)}%), ${approximateSize(freeBytesOf(space))} free`;
}

function warningsOf(subject: string, space: FileSystemUsage, remedy: string): readonly string[] {
  if (!isNearlyFull(space)) return [];
  const free = freeBytesOf(space);
  const state = free === 0 ? "is full, so writes fail" : `is nearly full: ${approximateSize(free)} are free`;
  return [`${subject} ${state}. Delete files, or make it larger${remedy}.`];
}

function doubled(sizeBytes: bigint): string {
  return formatSize(2 * Number(sizeBytes));
}

export function volumeSpaceWarnings(
  { name, project, sizeBytes }: { readonly name: string; readonly project: string; readonly sizeBytes: bigint },
  space: FileSystemUsage,
): readonly string[] {
  const command = `blixard volume update ${name} --size ${doubled(sizeBytes)}${projectOption(project)}`;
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
      const option = `--disk name=${disk.name},size=${doubled(disk.sizeBytes)}${kind},path=${mountPoint}`;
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
      return warningsOf("The root disk", space, update(`--disk-size ${doubled(rootBytes)}`));
    // The guest has mounted it, so only the guest knows its disk.
    const remedy = " with `blixard volume update --size` or `blixard vm update --disk`, and then in the guest";
    return warningsOf(`The file system at ${mountPoint}`, space, remedy);
  });
}
