/**
 * Decides what the root of each program of a container image consists of, and makes the steps for it. Pure.
 *
 * The main program runs on the root disk itself. Any other root is an image, which nobody changes, below a folder of the
 * root disk that takes all changes. As in Docker, a new image begins without them. The main program gets such a root too
 * when its image is replaced without a boot, and keeps it until the VM gets a new root disk.
 */
import { hash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import type { ImageConfig } from "#model/image/image-config.ts";
import { MAIN_PROGRAM, splitTarget } from "#model/program-names.ts";
import { parseExtraHost } from "#model/vm/container-options.ts";
import { isWithin } from "#model/vm/program-data.ts";
import { publishedPortsOf } from "#model/vm/vm-network.ts";
import { mountsOfProgram, type VmProgram } from "#model/vm/vm-programs.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import {
  CHANGES,
  deviceOf,
  FILES_IN_MEMORY,
  FILES_ON_DISK,
  FURTHER_ROOTS,
  type GuestDisk,
  IMAGES,
  keptFolderOf,
  LAYERS,
  ROOT_DISK,
  rootOf,
  TOOLS,
} from "./guest-layout.ts";
import {
  findDisks,
  folderOfFiles,
  MOUNT_FLAGS,
  mountDisk,
  outerFirst,
  type PackedFiles,
  planFiles,
  planTmpfs,
  planVolume,
  unpackFiles,
} from "./plan-mounts.ts";
import { attempt, inOrder, type RootStep, unless, writeText } from "./root-steps.ts";

export interface RootImage {
  readonly digest: string;
  readonly config: Pick<ImageConfig, "user" | "workingDirectory" | "volumes" | "exposedPorts">;
}

export interface RootsInput {
  /** It has only the disks that the guest has. */
  readonly spec: VmSpec;
  /** The image below the root disk. */
  readonly rootImage: RootImage;
  /** It has the name of each program. */
  readonly images: ReadonlyMap<string, RootImage>;
  /** It has the digest of each image of a program. The main program needs none while it has that of the root disk. */
  readonly imageDisks: ReadonlyMap<string, GuestDisk>;
  /** The archives of the spec's files are on the disk. */
  readonly files: readonly PackedFiles[];
  readonly filesDisk: GuestDisk;
  /** As with `docker compose run`, these programs keep no data in the folders of `VOLUME`. */
  readonly runs?: readonly string[] | undefined;
}

export interface RootPlan {
  readonly root: string;
  /** The program must have no process. They take its earlier root down. */
  readonly steps: readonly RootStep[];
  /** It changes if the program needs another root. A volume that comes or goes while the guest runs does not count. */
  readonly identity: string;
}

export interface RootsPlan {
  readonly boot: readonly RootStep[];
  /** They come before the steps of the programs, at a boot and for each later plan. No running program notices them. */
  readonly prepare: readonly RootStep[];
  /** At a boot, their steps run in this order. */
  readonly programs: ReadonlyMap<string, RootPlan>;
  /** They come when a later plan is in force. */
  readonly cleanUp: readonly RootStep[];
}

/** What images expect of a container. */
const SYSCTLS = {
  // Every user may serve port 80, and send a ping.
  "net/ipv4/ip_unprivileged_port_start": "0",
  "net/ipv4/ping_group_range": "0 2147483647",
  "fs/file-max": "1048576",
  // Elasticsearch, OpenSearch and SonarQube refuse to start with less than 262144.
  "vm/max_map_count": "1048576",
  // Redis asks for this. And on a large host, a container may reserve more memory than its limit lets it use.
  "vm/overcommit_memory": "1",
};
/** Many images write their logs to /dev/stdout, and bash needs /dev/fd. */
const DEVICE_LINKS = { fd: "/proc/self/fd", stdin: "fd/0", stdout: "fd/1", stderr: "fd/2" };
const DOCKER_NAME_SERVER = "127.0.0.11";
const DNS_PORT = 53;
const PLACEHOLDERS = "/.blixard/placeholders";
const ROOT_DEVICE = "/dev/vda";

type Settings = Pick<VmProgram, "name" | "volumes" | "user" | "workingDir" | "tmpfs" | "shmSizeBytes" | "imageDigest">;

interface Program extends Settings {
  readonly image: RootImage["config"];
  readonly imageDisk: GuestDisk | undefined;
  /** It names the folder of its changes. Undefined: it runs on the root disk itself. */
  readonly layer: string | undefined;
  readonly files: readonly (PackedFiles & { readonly path: string; readonly folder: string })[];
}

/** @throws BlixardError INTERNAL if a program lacks its image */
export function planRoots(input: RootsInput): RootsPlan {
  const { spec } = input;
  const main = { ...spec, name: MAIN_PROGRAM, volumes: [], imageDigest: "" };
  const programs = [main, ...spec.programs].map((settings) => describeProgram(input, settings));
  // A subpath is created if it is missing. Its volume would then no longer be empty, and get no files of another image.
  const hasSubpath = (program: Program): boolean => mountsOfProgram(program, spec.disks).some(({ subpath }) => subpath);
  const ordered = programs.toSorted((left, right) => Number(hasSubpath(left)) - Number(hasSubpath(right)));
  return {
    boot: planBoot(input, programs),
    prepare: planPreparation(input, programs),
    programs: new Map(ordered.map((program) => [program.name, planRoot(input, program)])),
    cleanUp: planCleanUp(programs),
  };
}

function describeProgram({ images, imageDisks, rootImage, files }: RootsInput, settings: Settings): Program {
  const { name, imageDigest } = settings;
  const image = images.get(name);
  if (image === undefined) throw new BlixardError("INTERNAL", `program ${name} has no image`);
  const user = settings.user || image.config.user;
  const hasRootImage = imageDigest === "" && image.digest === rootImage.digest;
  const own = files.flatMap((packed) => {
    const { program = MAIN_PROGRAM, target } = splitTarget(packed.mount.path);
    return program === name ? { ...packed, path: target, folder: folderOfFiles(packed, [image.digest, user]) } : [];
  });
  const layer = !hasRootImage ? image.digest.replace("sha256:", "") : name === MAIN_PROGRAM ? undefined : "own";
  const imageDisk = layer === undefined ? undefined : imageDisks.get(image.digest);
  return { ...settings, user, image: image.config, imageDisk, layer, files: own };
}

function planBoot({ spec }: RootsInput, programs: readonly Program[]): readonly RootStep[] {
  const ports = [
    spec.readyPort,
    ...publishedPortsOf(spec.network).map(({ guestPort }) => guestPort),
    ...programs.flatMap(({ image }) => image.exposedPorts.map(({ port }) => port)),
  ];
  return [
    ["mount-new", ROOT_DISK, ROOT_DEVICE, "ext4", "0", ""],
    // The VM's disk may be larger than that of the image, and may have grown since the last boot.
    ["grow-disk", ROOT_DISK, ROOT_DEVICE, ""],
    ["prune", `${ROOT_DISK}${FILES_ON_DISK}`, ""],
    ...Object.entries(DEVICE_LINKS).map(([name, target]): RootStep => ["link", `/dev/${name}`, target]),
    ...Object.entries(SYSCTLS).map(([name, value]) => writeText(`/proc/sys/${name}`, value)),
    // A later plan leaves these alone, because a guest from a template has got others by then.
    ...planNames("own", []),
    // A name server of the user needs the port at all addresses, and then answers at this one too.
    ...(ports.includes(DNS_PORT) ? [] : [["serve-names", DOCKER_NAME_SERVER] as const]),
  ];
}

function planPreparation(input: RootsInput, programs: readonly Program[]): readonly RootStep[] {
  const { spec, filesDisk } = input;
  const files = programs.flatMap((program) => program.files);
  const hosts = spec.extraHosts.map((text) => parseExtraHost(text)).map(({ name, address }) => `${address} ${name}`);
  const changes = `${ROOT_DISK}${CHANGES}`;
  return [
    ...findDisks([
      ...spec.disks.map(({ name, volume }, index) => ({ serial: name, slot: volume?.slot ?? index })),
      ...imageDisksOf(programs),
      ...(files.length === 0 ? [] : [filesDisk]),
    ]),
    ...spec.disks.flatMap((disk) => (disk.path === undefined ? [] : mountDisk(disk))),
    // The changes of a root that still runs stay, so that a rollback finds them.
    ["prune", changes, `${FURTHER_ROOTS}/`, ...programs.map(({ name }) => name)],
    ...programs.map(({ name, layer = "" }): RootStep => ["prune", `${changes}/${name}`, `${LAYERS}/${name}.`, layer]),
    ...programs.flatMap(mountLayers),
    ...files.flatMap((packed) => unpackFiles(packed, packed.folder, filesDisk)),
    ...planNames("extra", hosts),
  ];
}

/** All programs share the names on the root disk. The guest also starts if that is full. */
function planNames(names: "own" | "extra", hosts: readonly string[]): readonly RootStep[] {
  return [["use-root", ROOT_DISK], attempt(["write-names", "/etc", names, ...hosts]), ["use-root", ""]];
}

function imageDisksOf(programs: readonly Program[]): readonly GuestDisk[] {
  const disks = programs.flatMap(({ imageDisk }) => imageDisk ?? []);
  return [...new Map(disks.map((disk) => [disk.serial, disk])).values()];
}

function mountLayers({ name, layer, imageDisk: disk }: Program): readonly RootStep[] {
  if (layer === undefined) return [];
  if (disk === undefined) throw new BlixardError("INTERNAL", `the image of program ${name} has no disk`);
  const [lower, changes] = [`${IMAGES}/${disk.serial}`, `${ROOT_DISK}${CHANGES}/${name}/${layer}`];
  const options = `lowerdir=${lower},upperdir=${changes}/files,workdir=${changes}/work`;
  return [
    ...unless("exists", "/sys/module/overlay", [["tool", "modprobe", "overlay"]]),
    ...unless("mounted", lower, [["mount-new", lower, deviceOf(disk), "ext4", String(MOUNT_FLAGS.ro), ""]]),
    ...unless("mounted", `${LAYERS}/${name}.${layer}`, [
      ["make-folder", `${changes}/files`],
      ["make-folder", `${changes}/work`],
      ["mount-new", `${LAYERS}/${name}.${layer}`, "overlay", "overlay", "0", options],
    ]),
  ];
}

function planRoot({ spec, rootImage, runs = [] }: RootsInput, program: Program): RootPlan {
  const { name, layer, image, user, workingDir, files } = program;
  const [root, tools] = [rootOf(name), `${TOOLS}/${name}`];
  const declared = name === MAIN_PROGRAM ? rootImage.config.volumes : [];
  const lasting = new Set([
    ...(runs.includes(name) ? [] : image.volumes),
    ...declared.filter((path) => image.volumes.some((outer) => isWithin(path, outer))),
  ]);
  const keep = (path: string, when: "always" | "over-files") =>
    ["keep-folder", path, `${ROOT_DISK}${keptFolderOf(name, path)}`, when, ...declared] as const;
  const hasFolders = files.some(({ mount }) => mount.entries[0]?.kind === "folder");
  const stepsWith = (volumes: readonly RootStep[]): readonly RootStep[] => [
    // Images without a shell get this one. It has a mount of its own, because the user may forbid programs in /run.
    ["make-folder", tools],
    ["link", `${tools}/busybox`, "/bin/busybox", "hard"],
    ["link", `${tools}/agent`, "/bin/blixard-agent", "hard"],
    writeText(`${tools}/user`, user),
    ["mount-root", root, layer === undefined ? ROOT_DISK : `${LAYERS}/${name}.${layer}`, newDataMarkOf(name)],
    // A volume that is added later begins with the files of these folders.
    ...[...lasting].toSorted().map((path) => keep(path, "always")),
    ...planSystemFolders(program),
    ["mount-bind", "/run/blixard", tools],
    ...planAccounts(user),
    ...unless("exists", "/etc/mtab", [attempt(["link", `${root}/etc/mtab`, "/proc/mounts"])]),
    // A folder may take the place of an earlier mounted file.
    ["remove-placeholders", PLACEHOLDERS, "before-mounts"],
    ...outerFirst([
      // These come first for a new volume at the same path, which begins with their data.
      ...(hasFolders ? Array.from(lasting, (path) => inOrder(keep(path, "over-files"))) : []),
      ...program.tmpfs.map(planTmpfs),
      ...volumes,
      ...files.map(({ mount, path, folder }) => planFiles(mount, path, folder, image.volumes[0])),
    ]),
    ["remove-placeholders", PLACEHOLDERS, "after-mounts"],
    ...[workingDir || image.workingDirectory, ...image.volumes].map((path) => attempt(["make-folder", path])),
    ["use-root", ""],
  ];
  const volumes = mountsOfProgram(program, spec.disks).map((mount) => inOrder(planVolume(program, mount, "boot")));
  const identity = hash("sha256", JSON.stringify([stepsWith([]), program.volumes]));
  return { root, steps: stepsWith(volumes), identity };
}

/** A health check waits longer for a program that sets up new data. See `plan-checks.ts`. */
function newDataMarkOf(program: string): string {
  return `/run/agent/programs/${program}/has-new-data`;
}

function planSystemFolders({ layer, shmSizeBytes }: Program): readonly RootStep[] {
  const mountNew = (path: string, type: string, options = "", flags = 0) =>
    ["mount-new", path, type, type, String(flags), options] as const;
  const shareNames = ["hostname", "hosts"].map((name) =>
    attempt(["share-file", "/etc", name, `${ROOT_DISK}/etc/${name}`]),
  );
  // The main program must not change the roots of the others behind the kernel's back, or find their files.
  const hide = [CHANGES, FILES_ON_DISK].map((path) => attempt(mountNew(path, "tmpfs", "", MOUNT_FLAGS.ro)));
  return [
    attempt(["make-folder", "/tmp", "1777"]),
    mountNew("/proc", "proc"),
    mountNew("/sys", "sysfs"),
    ["mount-bind", "/dev", "/dev"],
    mountNew("/dev/pts", "devpts"),
    mountNew("/dev/shm", "tmpfs", `mode=1777,size=${shmSizeBytes || "50%"}`),
    // After each start of the guest, /run is again as in the image.
    mountNew("/run", "tmpfs"),
    ["fill-from-image", "/run"],
    ...(layer === undefined ? hide : shareNames),
    // As in Docker, the network's file hides that of the image. It changes when a clone gets its address.
    attempt(["share-file", "/etc", "resolv.conf", "/etc/resolv.conf"]),
  ];
}

/** Many programs look up their user, and the image's list may lack a number. */
function planAccounts(user: string): readonly RootStep[] {
  const [, uid, gid = "0"] = /^(\d+)(?::(\d+)$|:|$)/.exec(user) ?? [];
  const accounts = [["root", "0", "0"], ...(uid === undefined || uid === "0" ? [] : [[`user${uid}`, uid, gid]])];
  return accounts.map(([name, id = "", group]) =>
    attempt(["add-account", "/etc/passwd", id, `${name}:x:${id}:${group}::/:/bin/sh`]),
  );
}

function planCleanUp(programs: readonly Program[]): readonly RootStep[] {
  const names = programs.map(({ name }) => name);
  const serials = imageDisksOf(programs).map(({ serial }) => serial);
  const keys = programs.flatMap(({ files }) => files.map(({ folder }) => folder.slice(folder.lastIndexOf("/") + 1)));
  return [
    ["prune", FURTHER_ROOTS, "", ...names],
    ["prune", TOOLS, "", ...names],
    ["prune", LAYERS, "", ...programs.flatMap(({ name, layer }) => (layer === undefined ? [] : `${name}.${layer}`))],
    ["prune", `${ROOT_DISK}${CHANGES}`, "", ...names],
    ["prune", IMAGES, "", ...serials],
    ["prune", FILES_IN_MEMORY, "", ...keys],
    ["prune", `${ROOT_DISK}${FILES_ON_DISK}`, "", ...keys],
    ["tool", "sh", "/bin/blixard-disks", "keep", ...serials],
  ];
}
