/**
 * Converts a container image to a disk. The layers become an ext4 file system, together with a script that starts the
 * image's program. umoci applies the layers with their deletions, and does not follow paths and links to the outside.
 *
 * Files of all owners need a few capabilities, so each program sees only its input, and can change only one folder:
 *
 *   layout ─umoci─► unpacked/bundle/rootfs ─mkfs.ext4─► disk/disk.raw
 */
import { createHash } from "node:crypto";
import { mkdir, mkdtemp, readFile, realpath, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import {
  invalidOciImage,
  MAXIMUM_OCI_JSON_BYTES,
  type OciConfig,
  ociConfigSchema,
  type OciDescriptor,
  parseOciJson,
  requireOciPlatform,
} from "#model/image/oci-image.ts";
import { healthCheckOf, volumesOfImage } from "#model/image/container-traits.ts";
import { signalNumberOf } from "#model/vm/signals.ts";
import { quoteForShell, quoteWordsForShell } from "#base/shell-words.ts";
import { type DiskUsage, measureDiskUsage } from "#process/disk-usage.ts";
import { ForeignFolder, removeTree } from "#process/foreign-folder.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import { messageOf } from "#process/tool-failure.ts";
import type { ByteReader } from "../formats/byte-reader.ts";
import { storeContainerArchive } from "./container-archive.ts";
import { type PreparedLayer, prepareLayers } from "./container-layers.ts";
import { type ConvertOptions, toQcow2 } from "./convert-disk.ts";
import { MAXIMUM_WRITTEN_BYTES } from "./jail-converter.ts";
import { runTool, type ToolRun } from "./run-tool.ts";
import { MKE2FS_CONFIG } from "#model/image/mke2fs-config.ts";

const NAME = "image";
const TIMEOUT_MS = 1_800_000;
const MEBIBYTE = 2 ** 20;
const MINIMUM_DISK_BYTES = 1024 * MEBIBYTE;
/** The same as mkfs.ext4 chooses for a disk of this size. */
const DISK_BYTES_PER_INODE = 16_384;
/** Unpacking needs these for owners, files of other owners (two), setgid bits, file capabilities, and device nodes. */
const UNPACKING_CAPABILITIES = ["chown", "dac_override", "fowner", "fsetid", "setfcap", "mknod"];
const UNKNOWN_USER = "Its USER is not in its /etc/passwd or /etc/group. Create the user in the image, or use a number.";
const AGAIN = "Save it again, and compare its checksum with that of its source.";

/** @throws BlixardError IMAGE_INVALID; errors of `source` and `runTool`; the signal's reason */
export async function* convertOciArchive(
  source: ByteReader,
  options: ConvertOptions,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  const { user } = options;
  if (user === undefined) {
    throw new BlixardError("UNIMPLEMENTED", "only a node that runs as root can convert container images", {
      hint: "Import the image through such a node: its files keep their owners.",
    });
  }
  // Only root may enter it, so nobody can start the setuid programs of the image. No jail shows it.
  const directory = await mkdtemp(join(await realpath(options.temporaryDirectory), "oci-"));
  try {
    await makeDisk(source, directory, { ...options, user }, signal);
    await using folder = await ForeignFolder.open(directory);
    await using file = await folder.openFile("disk/disk.raw");
    yield* toQcow2("raw", file, options, signal);
  } finally {
    await removeTree(directory);
  }
}

async function makeDisk(
  source: ByteReader,
  directory: string,
  options: ConvertOptions & { readonly user: JailUser },
  signal: AbortSignal,
): Promise<void> {
  const run = async (call: Omit<ToolRun, "timeoutMs">, hint: string): Promise<void> => {
    const rejection = await runTool({ ...call, timeoutMs: TIMEOUT_MS }, options, signal);
    if (rejection === undefined) return;
    const cause = new BlixardError("INTERNAL", messageOf(call.tool, rejection));
    const lacksUser = /unable to find (?:user|group)/.test(cause.message);
    const advice = lacksUser ? UNKNOWN_USER : hint;
    throw new BlixardError("IMAGE_INVALID", "the container image cannot be unpacked", { cause, hint: advice });
  };
  const layout = join(directory, "layout");
  const unpacked = join(directory, "unpacked");
  const disk = join(directory, "disk");
  for (const folder of [unpacked, disk]) await mkdir(folder);
  const blobs = join(layout, "blobs", "sha256");
  await mkdir(blobs, { recursive: true });
  const image = await storeContainerArchive(source, blobs, options.maximumBytes, options.containerImage);
  const configPath = join(blobs, image.config);
  if ((await stat(configPath)).size > MAXIMUM_OCI_JSON_BYTES) throw invalidOciImage("its config is too large");
  const config = parseOciJson(ociConfigSchema, await readFile(configPath, "utf8"), `config sha256:${image.config}`);
  requireOciPlatform(config);
  options.onContainerConfig?.(config);
  const layers = await prepareLayers(blobs, image.layers, options, signal);
  await writeLayout(layout, config, layers);
  const hiddenCount = [...new Set(layers)].reduce((sum, layer) => sum + layer.hiddenAttributeCount, 0);
  if (hiddenCount > 0) options.onDroppedAttributes?.(hiddenCount);
  const fileCount = [...new Set(layers)].reduce((sum, layer) => sum + layer.fileCount, 0);

  const bundle = join(unpacked, "bundle");
  const unpack = ["unpack", "--image", `../layout:${NAME}`, "bundle"];
  const unpacking = { folder: unpacked, reads: [layout], capabilities: UNPACKING_CAPABILITIES, fileCount };
  await run({ tool: "umoci", args: unpack, rules: unpacking, output: bundle }, AGAIN);
  await rm(layout, { recursive: true });
  // Folders that a layer does not list belong to root, but umoci has made them as its own user.
  const owning = { folder: unpacked, capabilities: ["chown", "dac_override"] };
  for (const change of [
    [`--from=${options.user.uid}`, "0"],
    [`--from=:${options.user.gid}`, ":0"],
  ]) {
    await run({ tool: "chown", args: ["--recursive", "--no-dereference", ...change, "."], rules: owning }, AGAIN);
  }
  // This also refuses a root that is a link.
  await writeStart(unpacked, config);

  const root = join(bundle, "rootfs");
  const environment = { MKE2FS_CONFIG: join(directory, "mke2fs.conf") };
  await writeFile(environment.MKE2FS_CONFIG, MKE2FS_CONFIG);
  const { mebibytes, inodes } = planRootDisk(await measureDiskUsage(root));
  const output = join(disk, "disk.raw");
  const args = ["-q", "-m", "0", "-N", String(inodes), "-d", root, output, `${mebibytes}M`];
  const rules = { folder: disk, reads: [root, environment.MKE2FS_CONFIG], capabilities: ["dac_override"], fileCount };
  await run({ tool: "mkfs.ext4", args, rules, environment, output }, "Check the disk space of the node.");
  await removeTree(unpacked);
}

/** Half of the disk remains free for files of the program, or less if the tools could not write such a disk. Pure. */
export function planRootDisk({ bytes, entries }: DiskUsage): { readonly mebibytes: number; readonly inodes: number } {
  const diskBytes = Math.min(Math.max(MINIMUM_DISK_BYTES, 2 * bytes), MAXIMUM_WRITTEN_BYTES);
  const mebibytes = Math.ceil(diskBytes / MEBIBYTE);
  return { mebibytes, inodes: Math.max(2 * entries, Math.floor((mebibytes * MEBIBYTE) / DISK_BYTES_PER_INODE)) };
}

/** umoci needs a directory with one image. */
async function writeLayout(layout: string, config: OciConfig, layers: readonly PreparedLayer[]): Promise<void> {
  const describe = async (kind: string, sha256: string): Promise<OciDescriptor> => {
    const { size } = await stat(join(layout, "blobs", "sha256", sha256));
    return { mediaType: `application/vnd.oci.image.${kind}`, digest: `sha256:${sha256}`, size };
  };
  const store = async (kind: string, document: object): Promise<OciDescriptor> => {
    const text = JSON.stringify(document);
    const sha256 = createHash("sha256").update(text).digest("hex");
    await writeFile(join(layout, "blobs", "sha256", sha256), text);
    return describe(kind, sha256);
  };
  // umoci still refuses a layer that was not what the config says.
  const changed = new Map(layers.map((layer) => [`sha256:${layer.originalSha256}`, `sha256:${layer.sha256}`]));
  const sums = config.rootfs?.diff_ids?.map((sum) => changed.get(sum) ?? sum);
  const manifest = {
    schemaVersion: 2,
    mediaType: "application/vnd.oci.image.manifest.v1+json",
    // umoci refuses an image that does not name its system.
    config: await store("config.v1+json", { ...config, os: "linux", rootfs: { ...config.rootfs, diff_ids: sums } }),
    layers: await Promise.all(layers.map(({ sha256 }) => describe("layer.v1.tar", sha256))),
  };
  const annotations = { "org.opencontainers.image.ref.name": NAME };
  const manifests = [{ ...(await store("manifest.v1+json", manifest)), annotations }];
  await writeFile(join(layout, "index.json"), JSON.stringify({ schemaVersion: 2, manifests }));
  await writeFile(join(layout, "oci-layout"), '{"imageLayoutVersion":"1.0.0"}');
}

/** The guest's first process runs this script: see images/demo/container. */
async function writeStart(directory: string, image: OciConfig): Promise<void> {
  await using bundle = await ForeignFolder.below(directory, "bundle");
  const program = planProgram(image);
  await using root = await bundle.openFolder("rootfs");
  await root.at(".blixard", mkdir).catch((cause: unknown) => {
    throw new BlixardError("IMAGE_INVALID", "the container image has a file /.blixard", {
      cause,
      hint: "Remove it: Blixard needs the name.",
    });
  });
  await using folder = await root.openFolder(".blixard");
  await folder.at("program", (path) => writeFile(path, program, { flag: "wx" }));
}

/**
 * The functions that images/demo/enter-container describes. Pure. umoci's own conversion of the config is not used: it
 * replaces the image's HOME, and adds TERM.
 * @throws BlixardError IMAGE_INVALID
 */
export function planProgram(image: OciConfig): string {
  const { config = {} } = image;
  const { Entrypoint = [], Cmd: command = [], Env = [], User = "", WorkingDir = "" } = config;
  // As in Docker, `ENTRYPOINT [""]` only removes that of the base image.
  const entrypoint = Entrypoint.length === 1 && Entrypoint[0] === "" ? [] : Entrypoint;
  const user = User === "" || User.startsWith(":") ? `0${User}` : User;
  const cwd = join("/", WorkingDir);
  // A base image may have no program. Its VMs then need a command.
  const withoutCommand =
    entrypoint.length + command.length > 0
      ? `set -- ${quoteWordsForShell(command)}`
      : "{ echo 'The image has no ENTRYPOINT or CMD. Give the VM a command.'; exit 125; }";
  const volumes = volumesOfImage(image);
  const check = healthCheckOf(image);
  return [
    `user=${quoteForShell(user)} stop_signal=${parseStopSignal(config.StopSignal)}`,
    `make_folders() { chroot "\${root:-/container}" /run/blixard/busybox mkdir -p ${quoteWordsForShell([cwd, ...volumes])}; }`,
    `enter_image() { enter_container ${quoteWordsForShell([cwd, ...Env])} "$@"; }`,
    `image_program() { [ $# -gt 0 ] || ${withoutCommand}; enter ${quoteWordsForShell(entrypoint)} "$@"; }`,
    ...(volumes.length === 0 ? [] : [`with_volumes() { "$@" ${quoteWordsForShell(volumes)}; }`]),
    ...(check === undefined
      ? []
      : [`with_health_check() { "$@" ${check.timeoutSeconds} ${quoteWordsForShell(check.command)}; }`]),
    "",
  ].join("\n");
}

/** Accepts what Docker accepts. @returns the number, because the guest's `kill` does not know all names */
function parseStopSignal(value = ""): number {
  const signal = signalNumberOf(value || "TERM");
  if (signal !== undefined) return signal;
  throw new BlixardError("IMAGE_INVALID", `the container image has the unknown stop signal "${value.slice(0, 40)}"`, {
    hint: "Use a name such as SIGTERM.",
  });
}
