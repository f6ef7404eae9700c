/**
 * Converts a container image to a disk. The layers become an ext4 file system, together with a script that starts the
 * image's program. umoci applies the layers with their deletions, and does not follow paths and links to the outside.
 */
import { createHash } from "node:crypto";
import { mkdir, mkdtemp, open, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { type OciDescriptor, parseOciJson, requireOciPlatform } from "#model/image/oci-image.ts";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { type DiskUsage, measureDiskUsage } from "#process/disk-usage.ts";
import { messageOf } from "#process/tool-failure.ts";
import type { ByteReader } from "../formats/byte-reader.ts";
import { confineAsRoot, MAXIMUM_WRITTEN_BYTES } from "./confine.ts";
import { storeContainerArchive } from "./container-archive.ts";
import { type PreparedLayer, prepareLayers } from "./container-layers.ts";
import { type ConvertOptions, toQcow2 } from "./convert-disk.ts";
import { runTool } from "./run-tool.ts";

const NAME = "image";
const TIMEOUT_MS = 1_800_000;
const MEBIBYTE = 2 ** 20;
const MINIMUM_DISK_BYTES = 1024 * MEBIBYTE;
/** The same as mkfs.ext4 chooses for a disk of this size. */
const DISK_BYTES_PER_INODE = 16_384;
/** As C libraries number them on Linux. */
const FIRST_REAL_TIME_SIGNAL = 34;
const UNKNOWN_USER = "Its USER is not in its /etc/passwd or /etc/group. Create the user in the image, or use a number.";
const AGAIN = "Save it again, and compare its checksum with that of its source.";

/** @throws BlixardError IMAGE_INVALID; errors of `source` and `runTool`; the signal's reason */
export async function* convertOciArchive(
  source: ByteReader,
  options: ConvertOptions,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  if (!options.isRoot) {
    throw new BlixardError("UNIMPLEMENTED", "only a node that runs as root can convert container images", {
      hint: "Import the image through such a node: its files keep their owners.",
    });
  }
  const directory = await mkdtemp(join(options.temporaryDirectory, "oci-"));
  try {
    const disk = join(directory, "disk.raw");
    await makeDisk(source, directory, disk, options, signal);
    await using file = await open(disk, "r+");
    yield* toQcow2("raw", file, options, signal);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function makeDisk(
  source: ByteReader,
  directory: string,
  disk: string,
  options: ConvertOptions,
  signal: AbortSignal,
): Promise<void> {
  const run = async (tool: string, args: readonly string[], hint: string, output?: string): Promise<void> => {
    const call = { tool, args, confine: confineAsRoot, cwd: directory, timeoutMs: TIMEOUT_MS };
    const rejection = await runTool(output === undefined ? call : { ...call, output }, options, signal);
    if (rejection === undefined) return;
    const cause = new BlixardError("INTERNAL", messageOf(tool, rejection));
    const lacksUser = /unable to find (?:user|group)/.test(cause.message);
    const advice = lacksUser ? UNKNOWN_USER : hint;
    throw new BlixardError("IMAGE_INVALID", "the container image cannot be unpacked", { cause, hint: advice });
  };
  const blobs = join(directory, "layout", "blobs", "sha256");
  await mkdir(blobs, { recursive: true });
  const image = await storeContainerArchive(source, blobs, options.maximumBytes);
  const config = parseOciJson(await readFile(join(blobs, image.config), "utf8"));
  requireOciPlatform(config);
  await writeLayout(directory, image.config, await prepareLayers(blobs, image.layers, options, signal));
  await run("umoci", ["unpack", "--image", `layout:${NAME}`, "bundle"], AGAIN, join(directory, "bundle"));
  await rm(join(directory, "layout"), { recursive: true });
  const root = join(directory, "bundle", "rootfs");
  await writeStart(join(directory, "bundle", "config.json"), root, config);
  const { mebibytes, inodes } = planRootDisk(await measureDiskUsage(root));
  const layOut = ["-q", "-m", "0", "-N", String(inodes), "-d", root, disk, `${mebibytes}M`];
  await run("mkfs.ext4", layOut, "Check the disk space of the node.", disk);
  await rm(join(directory, "bundle"), { recursive: true });
}

/** Half of the disk remains free for files of the program, or less if the tools could not write such a disk. Pure. */
export function planRootDisk({ bytes, entries }: DiskUsage): { readonly mebibytes: number; readonly inodes: number } {
  const diskBytes = Math.min(Math.max(MINIMUM_DISK_BYTES, 2 * bytes), MAXIMUM_WRITTEN_BYTES);
  const mebibytes = Math.ceil(diskBytes / MEBIBYTE);
  return { mebibytes, inodes: Math.max(2 * entries, Math.floor((mebibytes * MEBIBYTE) / DISK_BYTES_PER_INODE)) };
}

/** umoci needs a directory with one image. */
async function writeLayout(directory: string, config: string, layers: readonly PreparedLayer[]): Promise<void> {
  const layout = join(directory, "layout");
  const describe = async (kind: string, sha256: string): Promise<OciDescriptor> => {
    const { size } = await stat(join(layout, "blobs", "sha256", sha256));
    return { mediaType: `application/vnd.oci.image.${kind}`, digest: `sha256:${sha256}`, size };
  };
  const manifest = {
    schemaVersion: 2,
    mediaType: "application/vnd.oci.image.manifest.v1+json",
    config: await describe("config.v1+json", config),
    layers: await Promise.all(layers.map(({ sha256 }) => describe("layer.v1.tar", sha256))),
  };
  const text = JSON.stringify(manifest);
  const sha256 = createHash("sha256").update(text).digest("hex");
  await writeFile(join(layout, "blobs", "sha256", sha256), text);
  const annotations = { "org.opencontainers.image.ref.name": NAME };
  const manifests = [{ ...(await describe("manifest.v1+json", sha256)), annotations }];
  await writeFile(join(layout, "index.json"), JSON.stringify({ schemaVersion: 2, manifests }));
  await writeFile(join(layout, "oci-layout"), '{"imageLayoutVersion":"1.0.0"}');
}

interface ProcessConfig {
  readonly user?: { readonly uid?: number; readonly gid?: number };
  readonly args?: readonly string[];
  readonly env?: readonly string[];
  readonly cwd?: string;
}

/** What umoci does not pass on: see the OCI image specification. */
interface ImageConfig {
  readonly config?: { readonly StopSignal?: unknown; readonly Volumes?: unknown; readonly Entrypoint?: unknown };
}

/** The guest's first process runs this script: see images/demo/container. */
async function writeStart(configPath: string, root: string, image: ImageConfig): Promise<void> {
  const { process = {} } = JSON.parse(await readFile(configPath, "utf8")) as { process?: ProcessConfig };
  const program = planProgram(process, image);
  // An existing file with this name is not followed, because a link could lead out of the image.
  const folder = join(root, ".blixard");
  await mkdir(folder).catch((cause: unknown) => {
    throw new BlixardError("IMAGE_INVALID", "the container image has a file /.blixard", {
      cause,
      hint: "Remove it: Blixard needs the name.",
    });
  });
  await writeFile(join(folder, "program"), program);
}

/** The functions that images/demo/enter-container describes. Pure. @throws BlixardError IMAGE_INVALID */
export function planProgram(
  { args = [], env = [], cwd = "/", user = {} }: ProcessConfig,
  { config = {} }: ImageConfig,
): string {
  if (args.length === 0) {
    throw new BlixardError("IMAGE_INVALID", "the container image does not say which program to start", {
      hint: "Give it an ENTRYPOINT or a CMD.",
    });
  }
  // umoci joins it with the command.
  const entrypoint = args.slice(0, Array.isArray(config.Entrypoint) ? config.Entrypoint.length : 0);
  const volumes = typeof config.Volumes === "object" ? Object.keys(config.Volumes ?? {}) : [];
  return [
    `user=${user.uid ?? 0}:${user.gid ?? 0} stop_signal=${parseStopSignal(config.StopSignal)}`,
    `make_folders() { chroot /container /run/blixard/busybox mkdir -p ${quoteWordsForShell([cwd, ...volumes])}; }`,
    `enter_image() { enter_container ${quoteWordsForShell([cwd, "HOME=/", ...env])} "$@"; }`,
    `image_program() { [ $# -gt 0 ] || set -- ${quoteWordsForShell(args.slice(entrypoint.length))}; enter ${quoteWordsForShell(entrypoint)} "$@"; }`,
    "",
  ].join("\n");
}

/** @returns a name or number that busybox's `kill` accepts */
function parseStopSignal(value: unknown): string {
  const text = typeof value === "string" && value !== "" ? value.replace(/^SIG/i, "").toUpperCase() : "TERM";
  const realTime = /^RTMIN(?:\+(\d{1,2}))?$/.exec(text);
  if (realTime !== null) return String(FIRST_REAL_TIME_SIGNAL + Number(realTime[1] ?? 0));
  if (/^(?:[A-Z][A-Z0-9]{1,9}|[1-9]\d?)$/.test(text)) return text;
  throw new BlixardError("IMAGE_INVALID", `the container image has the unknown stop signal "${text.slice(0, 40)}"`, {
    hint: "Use a name such as SIGTERM.",
  });
}
