/** Finds the files of an import on this machine, or downloads them to it. */
import { createHash } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { open, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { unescape } from "node:querystring";
import { DiskFirmware as DiskFirmwareEnum, ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { DiskFirmware } from "#model/image/image.ts";
import { withoutCredentials } from "#model/image/image-source.ts";
import { findChecksum } from "../../download/checksum-list.ts";
import { download } from "../../download/download.ts";
import { displayUrl, httpGetText } from "../../download/http-get.ts";
import { findKnownDigest, rememberDigest } from "../../download/known-digests.ts";
import { withRetries } from "../../download/retry.ts";
import { readUnchangingFile } from "../../registry/container-archive.ts";
import { isContainerImageName } from "../../registry/image-name.ts";
import { openLayoutDirectory } from "../../registry/layout-directory.ts";
import { findRegistryDigest, pullContainerImage, type PullOptions } from "../../registry/pull-image.ts";
import { openSavedImage, type SavedImageOptions, startsLikeContainerImage } from "../../registry/saved-image.ts";
import { usageError } from "../../usage-error.ts";

/** Content of a file, wherever it comes from. */
interface FoundFile {
  readonly sizeBytes: number;
  read(): AsyncIterable<Uint8Array>;
  readonly isContainerImage: boolean;
  /** The image that the node takes from an archive with several. */
  readonly containerImage?: string;
  /** Only a container image has a digest without being read: that in its registry, or else its ID. */
  readonly digest?: string;
  /** The file that it comes from. A part of an archive may be all that is sent. */
  readonly whole?: Pick<FoundFile, "read">;
  /** A download gets its digest, so that the next comparison can do without it. */
  readonly onDigest?: (digest: string) => Promise<void>;
  /** Deletes a download that is no longer needed. */
  readonly remove?: () => Promise<void>;
  readonly close?: () => Promise<void>;
}

export interface ImportFile extends FoundFile {
  readonly role: ImageFileRole;
  /** Expected checksum in hexadecimal, or empty. */
  readonly sha256?: string;
  readonly sha512?: string;
  readonly firmware?: DiskFirmwareEnum;
  /** The cluster has the file with this role and SHA-256. */
  readonly isStored?: boolean;
}

export interface ImageToSend {
  readonly kernel?: string | undefined;
  readonly initrd?: string | undefined;
  /** Checksum of the disk in hexadecimal, or the address of a list. */
  readonly sha256?: string | undefined;
  readonly sha512?: string | undefined;
  readonly disk?: string | undefined;
  /** The firmware that starts the disk. By default, the node detects it. */
  readonly firmware?: DiskFirmware | undefined;
  readonly cmdline?: string | undefined;
  readonly guestAgent: boolean;
  /** Its files are part of Blixard, so an export names no source. */
  readonly isBuiltIn?: boolean;
}

const firmwares = { bios: DiskFirmwareEnum.BIOS, uefi: DiskFirmwareEnum.UEFI } as const;

/** Returns whether any file or checksum of an image was given. */
export function hasSource({ kernel, initrd, disk, sha256, sha512 }: ImageToSend): boolean {
  return [kernel, initrd, disk, sha256, sha512].some((option) => option !== undefined);
}

/** @throws BlixardError USAGE if these files do not form an image */
export function requireImportable({ kernel, initrd, disk, sha256, sha512 }: ImageToSend): void {
  if (disk === undefined && kernel === undefined)
    usageError("there is nothing to import", "Give a disk, or --kernel (with --initrd, if it needs one), or both.");
  if (initrd !== undefined && kernel === undefined)
    usageError("--initrd needs --kernel", "Give the kernel that the initrd belongs to.");
  if (disk === undefined && (sha256 ?? sha512) !== undefined)
    usageError("the checksum belongs to a disk, and there is none", "Give the disk too, or leave the checksum out.");
}

/** Local files can be read, and addresses have a known form. @throws BlixardError IMAGE_INVALID, FILE_UNUSABLE */
export async function requireSources({ kernel, initrd, disk }: ImageToSend, options: SavedImageOptions): Promise<void> {
  for (const source of [kernel, initrd, disk]) {
    if (source === undefined || isContainerImageName(source) || parseWebAddress(source) !== undefined) continue;
    await (await findLocalFile(source, options)).close?.();
  }
}

/** @throws BlixardError IMAGE_INVALID, DOWNLOAD_FAILED, DOWNLOAD_REFUSED, FILE_UNUSABLE */
export async function findDisk(sources: ImageToSend, options: PullOptions): Promise<ImportFile | undefined> {
  const { disk, firmware } = sources;
  if (disk === undefined) return undefined;
  return {
    role: ImageFileRole.DISK,
    firmware: firmware === undefined ? DiskFirmwareEnum.UNSPECIFIED : firmwares[firmware],
    sha256: await findSum("sha256", sources.sha256, disk, options),
    sha512: await findSum("sha512", sources.sha512, disk, options),
    // The node can only compare a checksum with the whole file.
    ...(await findFile(
      disk,
      (sources.sha256 ?? sources.sha512) === undefined ? options : { ...options, findStoredLayers: undefined },
    )),
  };
}

/** @throws like `findDisk` */
export async function findKernel({ kernel, initrd }: ImageToSend, options: PullOptions): Promise<ImportFile[]> {
  const found: ImportFile[] = [];
  if (kernel !== undefined) found.push({ role: ImageFileRole.KERNEL, ...(await findFile(kernel, options)) });
  if (initrd !== undefined) found.push({ role: ImageFileRole.INITRD, ...(await findFile(initrd, options)) });
  return found;
}

/**
 * See `ImageSource.digest`.
 * @param expected a container image in a file is also known by the checksum of that file
 * @throws BlixardError FILE_UNUSABLE; the signal's reason
 */
export async function digestOfFiles(
  files: readonly (FoundFile & Pick<ImportFile, "isStored" | "sha256">)[],
  signal: AbortSignal,
  expected = "",
): Promise<string> {
  const digests: string[] = [];
  for (const file of files) {
    const own = file.digest ?? `sha256:${file.isStored === true ? file.sha256 : await sha256Of(file, signal)}`;
    await file.onDigest?.(own);
    digests.push(own);
  }
  const digest = joinDigests(digests);
  if (expected === "" || expected === digest || files.every(({ whole }) => whole === undefined)) return digest;
  const published = files.map(({ whole, digest: _id, onDigest: _onDigest, ...file }) => ({ ...file, ...whole }));
  return (await digestOfFiles(published, signal)) === expected ? expected : digest;
}

export function joinDigests(digests: readonly string[]): string {
  const text = digests.join(" ");
  return digests.length === 1 ? text : `sha256:${createHash("sha256").update(text).digest("hex")}`;
}

export interface Comparison {
  /** That of the cluster's version. */
  readonly digest: string;
  /** It may be the checksum of a container image's whole archive. */
  readonly mayBeOfArchive: boolean;
  readonly onDownload: (address: string) => Promise<void>;
}

/**
 * Returns the digest of the sources without importing them. A file on the web is downloaded, unless its server says that
 * it is still the one that the cluster has.
 * @param sources the kernel, the initrd and the disk, as far as the image has them
 * @throws like `findDisk`
 */
export async function findSourceDigest(
  sources: readonly string[],
  options: PullOptions,
  { digest: stored, mayBeOfArchive, onDownload }: Comparison,
): Promise<string> {
  const digestOf = (files: readonly FoundFile[]) => digestOfFiles(files, options.signal, mayBeOfArchive ? stored : "");
  const known = new Map<string, FoundFile>();
  for (const source of sources) {
    const url = isContainerImageName(source) ? undefined : parseWebAddress(source);
    if (url === undefined && !isContainerImageName(source)) known.set(source, await findLocalFile(source, options));
    else {
      const digest =
        url === undefined ? await findRegistryDigest(source, options) : await findKnownDigest(url, options);
      if (digest !== undefined) known.set(source, { ...NOT_DOWNLOADED, digest });
    }
  }
  const found = sources.flatMap((source) => known.get(source) ?? []);
  const quick = found.length === sources.length ? await digestOf(found) : undefined;
  if (quick !== undefined && (quick === stored || !sources.some(isWebAddress))) return quick;

  const files: FoundFile[] = [];
  for (const source of sources) {
    if (isWebAddress(source)) await onDownload(withoutCredentials(source));
    files.push((isWebAddress(source) ? undefined : known.get(source)) ?? (await findFile(source, options)));
  }
  const digest = await digestOf(files);
  // New content stays in the cache, where its import finds it.
  if (digest === stored) for (const file of files) await file.remove?.();
  return digest;
}

export function isWebAddress(source: string): boolean {
  return /^https?:\/\//i.test(source);
}

/**
 * A checkout need not have the files of an image that was imported elsewhere. Returns the missing ones, or none if another
 * source may have changed.
 * @param checksums of the files that the cluster has for the image
 */
export async function findDispensableFiles(
  sources: readonly string[],
  checksums: readonly string[],
  options: SavedImageOptions,
): Promise<readonly string[]> {
  if (sources.some((source) => source.includes("://"))) return [];
  const isMissing = (source: string): boolean => !statSync(parseLocalSource(source).path, { throwIfNoEntry: false });
  const missing = sources.filter(isMissing);
  if (missing.length === 0) return [];
  for (const source of sources.filter((each) => !missing.includes(each)))
    if (!checksums.includes(await sha256Of(await findLocalFile(source, options), options.signal))) return [];
  return missing;
}

const NOT_DOWNLOADED: FoundFile = { sizeBytes: 0, isContainerImage: true, async *read() {} };

/** @throws like `digestOfFiles` */
export async function sha256Of(file: Pick<FoundFile, "read">, signal: AbortSignal): Promise<string> {
  const hash = createHash("sha256");
  for await (const piece of file.read()) {
    signal.throwIfAborted();
    hash.update(piece);
  }
  return hash.digest("hex");
}

export function needsDownload({ kernel, initrd, disk }: ImageToSend): boolean {
  return [kernel, initrd, disk].some((source) => source !== undefined && /^(?:docker|https?):\/\//i.test(source));
}

function parseWebAddress(text: string): URL | undefined {
  if (!/^[a-z][a-z0-9+.-]*:\/\//i.test(text)) return undefined;
  const url = URL.parse(text);
  if (url !== null && /^https?:$/.test(url.protocol)) return url;
  throw new BlixardError("IMAGE_INVALID", `${text} is not an address that can be downloaded`, {
    hint: "Use http://…, https://…, docker://… for a container image, or the path of a file.",
  });
}

async function findFile(source: string, options: PullOptions): Promise<FoundFile> {
  if (isContainerImageName(source)) return { isContainerImage: true, ...(await pullContainerImage(source, options)) };
  const url = parseWebAddress(source);
  if (url === undefined) return findLocalFile(source, options);
  const downloaded = await download(url, options);
  const { version } = downloaded;
  return {
    ...(await describeFile(downloaded.path, downloaded.sizeBytes, undefined, options)),
    ...(version !== undefined && { onDigest: (digest) => rememberDigest(url, { version, digest }, options) }),
    remove: () => downloaded.remove(),
  };
}

async function findLocalFile(source: string, options: SavedImageOptions): Promise<FoundFile> {
  const { path, tag } = parseLocalSource(source);
  const status = await stat(path).catch((cause: unknown) => {
    throw new BlixardError("IMAGE_INVALID", `${path} cannot be read`, { cause, hint: hintForMissing(source) });
  });
  if (status.isDirectory() && existsSync(join(path, "index.json"))) {
    return { isContainerImage: true, ...(await openLayoutDirectory(path, tag, options.findStoredLayers)) };
  }
  if (status.isFile() && status.size > 0) return describeFile(path, status.size, tag, options);
  throw new BlixardError("IMAGE_INVALID", `${path} is empty, or neither a regular file nor a container image`, {
    hint: "Give a kernel, an initrd, a disk, or the directory of a container image (OCI layout).",
  });
}

/** A path, or a container image as skopeo and podman name it: `oci:DIRECTORY:TAG`, `docker-archive:FILE:NAME`. */
function parseLocalSource(source: string): { readonly path: string; readonly tag: string | undefined } {
  const [, transport, path = source, tag] =
    /^(oci|oci-archive|docker-archive|docker-daemon|containers-storage):((?:[A-Za-z]:[\\/])?[^:]+)(?::(.+))?$/.exec(
      source,
    ) ?? [];
  if (transport !== "docker-daemon" && transport !== "containers-storage") return { path, tag };
  const tool = transport === "docker-daemon" ? "docker" : "podman";
  throw new BlixardError("IMAGE_INVALID", `images of ${tool} on this machine cannot be read directly`, {
    hint: `Save it to a file and import that: \`${tool} save -o app.tar NAME\`.`,
  });
}

function hintForMissing(source: string): string {
  const mayBeContainerImage = /^[a-z0-9][a-z0-9/_-]*(?::[\w.-]+)?$/.test(source);
  return mayBeContainerImage
    ? `For a container image, write docker://${source}. For a file, check the path and its permissions.`
    : "Check the path and its permissions.";
}

/** @param tag selects one of several container images in the file */
async function describeFile(
  path: string,
  sizeBytes: number,
  tag: string | undefined,
  options: SavedImageOptions,
): Promise<FoundFile> {
  const whole = {
    sizeBytes,
    read: () => readUnchangingFile(path, () => open(path), sizeBytes),
    containerImage: tag ?? "",
  };
  if (!(await startsLikeContainerImage(path))) return { ...whole, isContainerImage: false };
  const saved = await openSavedImage(path, tag, options);
  return { ...(saved.rest ?? whole), isContainerImage: true, digest: saved.digest, whole, close: () => saved.close() };
}

const MAXIMUM_LIST_BYTES = 2 ** 20;

async function findSum(
  algorithm: "sha256" | "sha512",
  given: string | undefined,
  source: string,
  options: PullOptions,
): Promise<string> {
  const listUrl = given === undefined ? undefined : parseWebAddress(given);
  if (listUrl === undefined) return given ?? "";
  const list = await withRetries(options, () =>
    httpGetText(listUrl, MAXIMUM_LIST_BYTES, { environment: options.io.environment, signal: options.signal }),
  );
  const address = parseWebAddress(source);
  const name = address === undefined ? basename(source) : unescape(basename(address.pathname));
  const sum = findChecksum(list, name, algorithm);
  if (sum !== undefined) return sum;
  throw new BlixardError("IMAGE_INVALID", `${displayUrl(listUrl)} has no ${algorithm} checksum for ${name}`, {
    hint: "Check that the list belongs to this file, and that it has this kind of checksum.",
  });
}
