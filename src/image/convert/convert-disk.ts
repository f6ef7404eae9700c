/**
 * Converts disks of other hypervisors to qcow2 with qemu-img. It runs in the jail and gets two open files
 * without names. It can access nothing else, and a crash leaves nothing behind.
 */
import { randomUUID } from "node:crypto";
import { open, rm } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import type { LayerContent } from "#model/image/layer-files.ts";
import type { OciConfig } from "#model/image/oci-image.ts";
import type { TemporaryFiles } from "#process/durable-file.ts";
import { throwStorageError, toStorageError } from "#process/storage-error.ts";
import { messageOf } from "#process/tool-failure.ts";
import { type ByteReader, remainingOf } from "../formats/byte-reader.ts";
import { hasMagic } from "../formats/file-signatures.ts";
import { runTool, type ToolOptions } from "./run-tool.ts";
import { TooMuchData } from "../formats/too-much-data.ts";
import { type DiskRefusal, needsParent, refuseVmdk } from "../formats/vmdk-header.ts";

/** `format`: as qemu-img calls it. */
const FORMATS = [
  { format: "vmdk", name: "vmdk", offset: 0, magic: "KDMV", refuse: refuseVmdk },
  { format: "vhdx", name: "vhdx", offset: 0, magic: "vhdxfile", refuse: () => undefined },
  { format: "vpc", name: "vhd", offset: 0, magic: "conectix", refuse: refuseVhd },
  { format: "vdi", name: "vdi", offset: 64, magic: "\x7f\x10\xda\xbe", refuse: refuseVdi },
] as const;

function refuseVhd(start: Buffer): DiskRefusal | undefined {
  return hasMagic(start, 60, "\0\0\0\x04") ? needsParent("vpc") : undefined;
}

function refuseVdi(start: Buffer): DiskRefusal | undefined {
  return hasMagic(start, 76, "\x03") || hasMagic(start, 76, "\x04") ? needsParent("vdi") : undefined;
}

type ForeignFormat = (typeof FORMATS)[number];

/** Number of bytes that `recognizeForeignDisk` needs. */
export const FOREIGN_HEADER_BYTES = 65_536;

/** @throws BlixardError IMAGE_INVALID if the disk consists of several files */
export function recognizeForeignDisk(start: Buffer): ForeignFormat["format"] | undefined {
  const found = FORMATS.find(({ offset, magic }) => hasMagic(start, offset, magic));
  const refusal = found?.refuse(start);
  if (refusal === undefined) return found?.format;
  throw new BlixardError("IMAGE_INVALID", `the disk is a ${found?.name} disk, but ${refusal.message}`, {
    hint: refusal.hint,
  });
}

export interface ConvertOptions extends ToolOptions, TemporaryFiles {
  /** It gets the number of extended attributes in a container image that the converter may not set. */
  readonly onDroppedAttributes?: ((count: number) => void) | undefined;
  /** The import has a kernel, and so perhaps the runtime of an earlier release. */
  readonly hasKernel?: boolean | undefined;
  /** It gets the settings of a container image. */
  readonly onContainerConfig?: ((config: OciConfig) => void) | undefined;
  /** Maximum size of the source, and of what each step makes of it. */
  readonly maximumBytes: number;
  /** Selects one of several images in a container archive. */
  readonly containerImage?: string | undefined;
  readonly layerFiles: LayerFiles;
}

export interface LayerFiles {
  /** The image gets these files. Its archive may lack their layers. */
  readonly stored: readonly { readonly layers: LayerContent; readIndex(): Promise<Buffer> }[];
  add(content: AsyncIterable<Uint8Array>, layers: LayerContent): Promise<void>;
}

const TIMEOUT_MS = 3_600_000;
const SIZE_CHECK_MS = 50;

/** @throws BlixardError IMAGE_INVALID; errors of `source` and `runTool`; the signal's reason */
export async function* convertDisk(
  format: ForeignFormat["format"],
  source: ByteReader,
  options: ConvertOptions,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  await using original = await openNameless(options);
  let bytes = 0;
  for await (const piece of remainingOf(source)) {
    bytes += piece.length;
    if (bytes > options.maximumBytes) throw new TooMuchData("disk");
    await original.writeFile(piece).catch(throwStorageError);
  }
  const { user } = options;
  if (user !== undefined) await original.chown(user.uid, user.gid);
  await using converted = await openNameless(options);
  await whileSmall(converted, options, signal, (until) => runQemuImg(format, [original, converted], options, until));
  yield* converted.createReadStream({ start: 0, autoClose: false }) as AsyncIterable<Buffer>;
}

/** Ends the work when its file is too large. A compressed disk can grow a thousandfold, which no header shows. */
async function whileSmall(
  file: FileHandle,
  { clock, maximumBytes }: ConvertOptions,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const ended = new AbortController();
  const watch = async (): Promise<void> => {
    while (await pause(clock, SIZE_CHECK_MS, ended.signal)) {
      if ((await file.stat()).size > maximumBytes) throw new TooMuchData("disk");
    }
  };
  const watching = watch().catch((error: unknown) => ended.abort(error));
  try {
    await work(AbortSignal.any([signal, ended.signal]));
  } catch (error) {
    throw ended.signal.aborted ? ended.signal.reason : error;
  } finally {
    ended.abort();
    await watching;
  }
}

async function openNameless(options: ConvertOptions): Promise<FileHandle> {
  const path = join(options.temporaryDirectory, randomUUID());
  let file: FileHandle | undefined;
  try {
    file = await (options.open ?? open)(path, "wx+", 0o600);
    await rm(path);
    const { user } = options;
    if (user !== undefined) await file.chown(user.uid, user.gid);
    return file;
  } catch (error) {
    await file?.close();
    throw toStorageError(error);
  }
}

/** @param files the disk and the result */
async function runQemuImg(
  format: string,
  files: readonly FileHandle[],
  options: ConvertOptions,
  signal: AbortSignal,
): Promise<void> {
  const file = { driver: "file", filename: "/proc/self/fd/3" };
  // The formats are explicit, so that qemu-img does not guess them from the content or open a backing file.
  const source = `json:${JSON.stringify({ driver: format, file, ...(format === "vmdk" && { backing: null }) })}`;
  const args = ["convert", "-O", "qcow2", source, "/proc/self/fd/4"];
  const run = { tool: "qemu-img", args, extra: files.map(({ fd }) => fd), timeoutMs: TIMEOUT_MS };
  const rejection = await runTool(run, options, signal);
  if (rejection.code === 0) return;
  if (rejection.signal === "SIGXFSZ" || /File too large/.test(rejection.stderr)) throw new TooMuchData("disk");
  const cause = new BlixardError("INTERNAL", messageOf("qemu-img", rejection));
  throw new BlixardError("IMAGE_INVALID", `the ${format} disk cannot be read`, {
    cause,
    hint: `Download or copy it again. \`qemu-img check -f ${format} FILE\` says whether it is whole.`,
  });
}
