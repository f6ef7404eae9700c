/**
 * The configuration of a container image is a file on the image's disk. So the image's digest covers it, backups and
 * templates have it, and the store never sees its variables. A node reads it there before a launch.
 */
import { open } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import type { DiskBase } from "#model/image/image.ts";
import { type ImageConfig, imageConfigOf } from "#model/image/image-config.ts";
import { MAXIMUM_OCI_JSON_BYTES, type OciConfig, parseOciConfig } from "#model/image/oci-image.ts";
import { throwStorageError } from "#process/storage-error.ts";
import { openExt4 } from "./formats/ext4-file.ts";
import { createGuestReader } from "./formats/guest-reader.ts";
import { parseProgramScript } from "./formats/program-script.ts";

/** The import has checked the header of a qcow2 file. Its fields are in the first sector. */
const HEADER_BYTES = 512;
const FOLDER = ".blixard";

/**
 * Reads only the disk's own file, because the layer files below it hold no folder, and none of Blixard's files.
 * Undefined: the disk has no configuration, or a damaged one.
 */
export async function readDiskConfig({ path, format }: DiskBase): Promise<ImageConfig | undefined> {
  await using file = await open(path, "r").catch(throwStorageError);
  async function readAt(offset: number, length: number): Promise<Buffer> {
    if (!Number.isSafeInteger(offset)) return Buffer.alloc(0);
    const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, offset).catch(throwStorageError);
    return buffer.subarray(0, bytesRead);
  }
  const header = format === "qcow2" ? await readAt(0, HEADER_BYTES) : undefined;
  try {
    const readFile = await openExt4(createGuestReader(header, readAt), MAXIMUM_OCI_JSON_BYTES);
    const json = await readFile?.([FOLDER, "config.json"]);
    const config: OciConfig | undefined =
      json === undefined
        ? parseProgramScript(String((await readFile?.([FOLDER, "program"])) ?? ""))
        : parseOciConfig(String(json));
    return config && imageConfigOf(config);
  } catch (error) {
    // A node that only keeps a copy of the VM's disks needs the image too. So only a boot fails.
    if (error instanceof BlixardError && error.code === "IMAGE_INVALID") return undefined;
    throw error;
  }
}
