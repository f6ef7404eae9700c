/** Content-addressed images: manifests are in the store, chunks on the nodes. */

import { BlixardError } from "#base/errors.ts";
import type { GuestProcessor } from "../cluster/processor.ts";
import { type ProjectObject, qualifiedName, SHARED, splitQualifiedName } from "../project.ts";
import type { ImageConfig } from "./image-config.ts";
import type { ImageSource } from "./image-source.ts";
import type { LayerContent } from "./layer-files.ts";
import type { VmAssignment, VmIntent, VmSpec } from "../vm/vm.ts";
import { heldSettings } from "../vm/vm-intent.ts";
import type { VmProgram } from "../vm/vm-programs.ts";
import type { GuestRuntime } from "../runtime-version.ts";

/**
 * `layers`: the backing files of a container image's disk, the farthest first. `memory` and `devices`: of a saved guest.
 * `files`: the archive of a mount.
 */
export type ImageFileRole = "kernel" | "initrd" | "layers" | "disk" | "memory" | "devices" | "files";
export type DiskFormat = "raw" | "qcow2";
/** Firmware that boots a disk. */
export type DiskFirmware = "bios" | "uefi";

export interface ImageFile {
  readonly role: ImageFileRole;
  readonly sizeBytes: number;
  /** SHA-256 of the whole file, in hex. */
  readonly sha256: string;
  /** Disks only. */
  readonly diskFormat: DiskFormat | undefined;
  /** Disks only. */
  readonly firmware: DiskFirmware | undefined;
  /** Size that the guest sees. Disks only. */
  readonly virtualSizeBytes: number | undefined;
  readonly chunkSizeBytes: number;
  /** SHA-256 of the chunks in hex, in order. */
  readonly chunkSha256: readonly string[];
  /** With it, other images can use this layer file. One from a backup has none, because nothing has checked its layers. */
  readonly layers?: LayerContent | undefined;
}

/** images/<name> has the newest version, and image-versions/<name>/<digest> the earlier ones that are still needed. */
export interface ImageManifest {
  /** `SHARED` if every project may use it. */
  readonly project: string;
  readonly name: string;
  /** `sha256:` and hex, computed from the files' roles, formats and checksums, the command line and the agent flag. */
  readonly digest: string;
  readonly files: readonly ImageFile[];
  readonly commandLine: string;
  readonly guestAgent: boolean;
  readonly createTimeMs: number;
  readonly operationId: string;
  readonly source?: ImageSource | undefined;
  /** The set of the `blixard apply` that created it. */
  readonly appliedFrom?: string | undefined;
  /** It has got the name for an apply that has not begun yet. If that fails, the name stands for this version again. */
  readonly replacedDigest?: string | undefined;
  /** It was staged for an apply that has not begun yet, or an apply has pruned it. It is deleted when nothing needs it. */
  readonly isUnclaimed?: boolean | undefined;
  /** See `listedVolumesOf`. */
  readonly volumes?: readonly string[] | undefined;
  /** Templates only. */
  readonly guest?: SavedGuest | undefined;
}

/** The guest that a template was made from. Its clones continue where it was. */
export interface SavedGuest {
  readonly machine: SavedMachine;
  /** The guest took this long to boot. Its clones skip that time. */
  readonly bootMs: number;
  /** The spec of the VM that was saved. */
  readonly spec: VmSpec;
  /** The VM was created only to be saved. A boot with the same settings gives the same guest again. */
  readonly fromImage: boolean;
}

/** A saved guest can continue only on such a machine. */
export interface SavedMachine extends GuestProcessor {
  /** Major and minor version of the hypervisor that the guest booted on, for example "7.2". */
  readonly hypervisorVersion: string;
  readonly accelerator: "kvm" | "tcg";
  readonly machineType: "q35" | "microvm";
  /** Frequency of the time stamp counter that the guest counts on. 0: unknown, or KVM keeps it. */
  readonly tscKhz: number;
  /** The guest was given baggage. Its firmware must then have the same entries. */
  readonly hasBaggage: boolean;
  readonly devices: GuestDevices;
  /** Absent: the guest has booted the kernel of its image, as every guest of 0.2.0 has. */
  readonly runtime?: GuestRuntime | undefined;
  /** Names the disk at each SCSI target. A store that was recovered may know other ones. */
  readonly diskSlots?: readonly string[];
  /** Has the serial number of the disk at each SCSI target for the images of programs. A free target has an empty one. */
  readonly imageSlots?: readonly string[];
}

/** The devices that not every guest has. */
export interface GuestDevices {
  /** It returns the memory that the guest frees to the host. */
  readonly balloon: boolean;
  /** Value of its VM generation ID, a UUID. Empty: it has no such device. */
  readonly generationId: string;
  readonly watchdog: boolean;
  /** Pairs of queues of its network interface. */
  readonly networkQueues: number;
  /** The host's kernel serves these queues, with fewer features than QEMU. */
  readonly vhost: boolean;
  /** The programs of its container image write their output to a port, which is much faster than the serial console. */
  readonly outputPort?: boolean | undefined;
  /** It has booted with a disk of mounted files. Absent: it cannot change its files, so its settings say that. */
  readonly filesDisk?: boolean | undefined;
}

const MACHINE_LIFETIME_YEARS = 6;

/**
 * QEMU also has the q35 machines that its versions of the last six years had, but only its own microvm. Its first number
 * is raised every year.
 */
export function isVersionSuitable(
  { hypervisorVersion: saved, machineType }: Pick<SavedMachine, "hypervisorVersion" | "machineType">,
  offered: string,
): boolean {
  const wanted = minorVersionOf(saved);
  const found = minorVersionOf(offered);
  if (wanted === found) return true;
  const years = Number.parseInt(found, 10) - Number.parseInt(wanted, 10);
  const isNewer = found.localeCompare(wanted, "en", { numeric: true }) > 0;
  return machineType === "q35" && isNewer && years < MACHINE_LIFETIME_YEARS;
}

/** Guests can continue on hypervisors with the same major and minor version. */
export function minorVersionOf(version: string): string {
  return version.split(".").slice(0, 2).join(".");
}

/** What lies below the overlay of a VM. */
export interface DiskBase {
  readonly path: string;
  readonly format: DiskFormat;
  /** The backing files of a container image's disk, from the nearest to the farthest. They are qcow2. */
  readonly layerPaths?: readonly string[];
}

/** The complete files of an image on this node, ready for a hypervisor. */
export interface MaterializedDisk extends DiskBase {
  /** Only used if the image has no kernel. */
  readonly firmware: DiskFirmware;
}

/** Container images boot with this kernel argument. The runtime then starts their programs. */
export const CONTAINER_WORKLOAD = "blixard.workload=container";

export function isContainerImage({ commandLine }: Pick<ImageManifest, "commandLine">): boolean {
  return commandLine.split(" ").includes(CONTAINER_WORKLOAD);
}

/** The first process of such an image runs its program as process 1, and knows all settings for it. That of 0.1 does not. */
export const WITH_PROGRAMS = "blixard.programs=1";

export function supportsPrograms(image: Pick<ImageManifest, "commandLine">): boolean {
  return isContainerImage(image) && image.commandLine.split(" ").includes(WITH_PROGRAMS);
}

/** On an image's kernel command line, such as `blixard.minimum_memory=80M`. With less memory, its guests cannot boot. */
export const MINIMUM_MEMORY = "blixard.minimum_memory";

/** 0 if the image does not say it. */
export function minimumMemoryBytesOf({ commandLine }: Pick<ImageManifest, "commandLine">): number {
  const word = commandLine.split(" ").findLast((each) => each.startsWith(`${MINIMUM_MEMORY}=`)) ?? "";
  return Number(/=(\d{1,7})M$/.exec(word)?.[1] ?? 0) * 2 ** 20;
}

export interface MaterializedImage {
  readonly digest: string;
  readonly kernelPath: string | undefined;
  readonly initrdPath: string | undefined;
  /** A boot replaces these two paths with the node's files, and sets `runtime`. */
  readonly usesNodeKernel?: boolean;
  readonly runtime?: GuestRuntime;
  readonly disk: MaterializedDisk | undefined;
  readonly commandLine: string;
  readonly guestAgent: boolean;
  /** Only a container image has one, unless its disk is damaged or simulated. */
  readonly config?: ImageConfig | undefined;
  /** The images of a VM's further programs, by their digests. An empty one stands for that of the main program. */
  readonly programImages?: ReadonlyMap<string, MaterializedImage>;
  /** The paths of archives of mounted files, by their digests. */
  readonly archivePaths?: ReadonlyMap<string, string>;
  /** Templates only. */
  readonly guest?: MaterializedGuest | undefined;
}

/** Otherwise, the machine's firmware boots the image's disk. */
export function bootsKernel({ kernelPath, usesNodeKernel = false }: MaterializedImage): boolean {
  return kernelPath !== undefined || usesNodeKernel;
}

/** @throws BlixardError IMAGE_INVALID */
export function requireImageConfig({ config, digest }: Pick<MaterializedImage, "config" | "digest">): ImageConfig {
  if (config !== undefined) return config;
  throw new BlixardError("IMAGE_INVALID", `the disk of image ${digest} has no configuration of a container`, {
    hint: "Import the container image again. A template must keep its folder /.blixard.",
  });
}

export interface MaterializedGuest extends SavedGuest {
  readonly memoryPath: string;
  readonly devicesPath: string;
}

/** An image that can be imported by name. */
export interface CatalogImage {
  readonly name: string;
  readonly title: string;
  /** Web address. */
  readonly disk: string;
  /** The checksum in hex, or the URL of a list. Empty: unknown. */
  readonly sha256: string;
  readonly sha512: string;
}

export type ImageReference = Pick<ImageManifest, "project" | "name" | "digest">;

/** Identifies one version of an image. No name contains the separator. */
export function versionKey(qualifiedImageName: string, digest: string): string {
  return `${qualifiedImageName}@${digest}`;
}

/** Qualified names of what a name can mean in a project. The project's own image comes first. */
export function imageCandidates({ project, name }: ProjectObject): readonly [string, string] {
  return [qualifiedName({ project, name }), qualifiedName({ project: SHARED, name })];
}

/** Qualified name of the image that a VM uses. */
export function imageOfVm({
  project,
  isImageShared,
  spec,
}: Pick<VmAssignment, "project" | "isImageShared" | "spec">): string {
  return qualifiedName({ project: isImageShared === true ? SHARED : project, name: spec.image });
}

export interface NamedVersion {
  /** It is qualified. */
  readonly name: string;
  readonly digest: string;
}

interface WithPrograms {
  readonly programs: readonly Pick<VmProgram, "image" | "imageDigest" | "isImageShared">[];
}

/** Returns the images that further programs have besides the VM's own. */
export function programImagesOf(project: string, spec: WithPrograms | undefined): readonly NamedVersion[] {
  return (spec?.programs ?? []).flatMap(({ image: name, imageDigest: digest, isImageShared }) =>
    name === "" ? [] : { name: qualifiedName({ project: isImageShared ? SHARED : project, name }), digest },
  );
}

/** No user can give an image this name. `file-archives.ts` describes its versions. */
export const FILE_ARCHIVES = "_files";

/** Names an image in a message. Users know the versions of `FILE_ARCHIVES` only as what they have mounted. */
export function titleOfImage(name: string): string {
  return splitQualifiedName(name).name === FILE_ARCHIVES ? "the archive of mounted files" : `image ${name}`;
}

interface WithFiles {
  readonly files: readonly { readonly archive?: { readonly digest: string } | undefined }[];
}

export function fileArchivesOf(project: string, spec: WithFiles | undefined): readonly NamedVersion[] {
  const digests = new Set(spec?.files.flatMap(({ archive }) => archive?.digest ?? []));
  return Array.from(digests, (digest) => ({ name: qualifiedName({ project, name: FILE_ARCHIVES }), digest }));
}

/** Returns what a VM needs from the image store besides its own image. */
export function furtherImagesOf(
  project: string,
  spec: (WithPrograms & WithFiles) | undefined,
): readonly NamedVersion[] {
  return [...programImagesOf(project, spec), ...fileArchivesOf(project, spec)];
}

/** The VM's own image comes first. */
export function allImagesOfVm(
  vm: Pick<VmAssignment, "project" | "isImageShared" | "spec" | "imageDigest" | "rootImage">,
): readonly NamedVersion[] {
  const root = vm.rootImage === undefined ? [] : [rootVersionOf(vm)];
  return [{ name: imageOfVm(vm), digest: vm.imageDigest }, ...root, ...furtherImagesOf(vm.project, vm.spec)];
}

/** The image below the VM's root disk. */
export function rootVersionOf(vm: Parameters<typeof allImagesOfVm>[0]): NamedVersion {
  const { project, rootImage: root } = vm;
  if (root === undefined) return { name: imageOfVm(vm), digest: vm.imageDigest };
  return { name: qualifiedName({ project: root.isShared ? SHARED : project, name: root.name }), digest: root.digest };
}

/** Returns the images of all settings that the VM holds. They must not be deleted. */
export function imagesOf(intent: VmIntent): ReadonlySet<string> {
  return new Set(
    heldSettings(intent).flatMap((settings) => allImagesOfVm({ ...intent, ...settings }).map(({ name }) => name)),
  );
}
