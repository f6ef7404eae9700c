/**
 * The images of this node: content-addressed chunks, and complete files for hypervisors. The API imports images and
 * removes unused ones, the agent requests files, and other nodes read chunks. It does not use the store. Others pass it
 * the manifests and decide whether an image is in use.
 *
 *   <directory>/chunks/<sha256>       content of imports, 0700
 *   <directory>/files/<sha256>        complete files, readable by an unprivileged QEMU
 *   <directory>/manifests/            copies of manifests, in case the store is lost
 *   <directory>/spare/                copies of the manifests of images that were fetched in advance
 *   <directory>/temporary/            files that are being written; emptied at startup
 *
 * Files are synced before they get their final name, so they are always complete.
 */
import { join } from "node:path";
import { createShares } from "#base/shares.ts";
import { imageDelete, imageMaterialize } from "#gen/telemetry/spans.ts";
import {
  type ImageFile,
  type ImageManifest,
  type ImageReference,
  isContainerImage,
  type MaterializedImage,
} from "#model/image/image.ts";
import { removeTree } from "#process/foreign-folder.ts";
import { imageImportIo, imageStorageUsage } from "#gen/telemetry/metrics.ts";
import { succeeds } from "#base/waiting.ts";
import { hasChunk, readChunk } from "./chunk-store.ts";
import { readDiskConfig } from "./disk-config.ts";
import { createGarbageCollector } from "./garbage-collector.ts";
import {
  type ImageFolder,
  makeFolders,
  type ManifestFolder,
  measureUsedBytes,
  pathIn,
  refuseFolder,
  removeUnless,
} from "./image-folder.ts";
import type { ImageHeaderInput } from "./image-header.ts";
import { createImageAssembler, fetchChunks, isChunkIntact, requireChunks } from "./image-assembler.ts";
import { type ImportedImage, importImage, importTemplate, sizeOf, type TemplateInput } from "./image-importer.ts";
import {
  forgetManifest,
  forgetSpareManifests,
  keepManifest,
  keyOfImage,
  listKeptManifests,
  namesOfImage,
} from "./kept-manifests.ts";
import { usesNodeKernel } from "#model/image/guest-runtime.ts";

export interface ImageStore {
  /** Creates the directories and removes incomplete files. Call this first. */
  start(): Promise<void>;
  /**
   * Stores the files of an image, which follow each other in the order of the header. Dispose of the result when the
   * manifest is in the store, or will not be; until then, nothing of it is removed.
   * @throws BlixardError INVALID_ARGUMENT (the header), IMAGE_INVALID (the content), DISK_FULL, TOO_MANY_REQUESTS,
   * QUOTA_EXCEEDED, CANCELLED; then nothing is kept
   */
  import(header: ImageHeaderInput, data: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<ImportedImage>;
  /** Returns whether an import can use this file of another image. @param verifies reads all of its content */
  canReuse(file: ImageFile, verifies: boolean, signal: AbortSignal): Promise<boolean>;
  /** Keeps a saved guest as an image, and makes it whole on this node. @throws BlixardError as `import` */
  importTemplate(template: TemplateInput, data: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<ImportedImage>;
  /**
   * The image as complete files on this node. Concurrent calls share the work.
   * @throws BlixardError IMAGE_CORRUPT with the name of the chunk, DISK_FULL; the reason of `signal`
   */
  materialize(manifest: ImageManifest, signal: AbortSignal): Promise<MaterializedImage>;
  /** Does the work of `materialize` in advance, so that `dropPrefetched` can undo it. @throws as `materialize` */
  prefetch(manifest: ImageManifest, signal: AbortSignal): Promise<void>;
  /** Frees the space of these prefetched images, unless this node has them for another reason too. */
  dropPrefetched(isUnwanted: (image: ImageReference) => boolean): Promise<void>;
  /**
   * Downloads missing chunks of an image, so that this node can provide it to others. @throws BlixardError
   * IMAGE_CORRUPT, DISK_FULL
   */
  replicate(manifest: ImageManifest, signal: AbortSignal): Promise<void>;
  /**
   * Call this after the manifest was deleted from the store. Removes everything that no other image or import needs.
   */
  remove(image: ImageReference): Promise<void>;
  /** Manifests of the images whose content is here, including those that the store does not know. */
  keptManifests(): Promise<readonly ImageManifest[]>;
  /** Removes everything that no manifest needs, for example after a crash. The store must be readable. */
  collectGarbage(): Promise<void>;
  /** @throws BlixardError IMAGE_CORRUPT */
  readChunk(sha256: string): Promise<Uint8Array>;
  stop(): Promise<void>;
}

export interface ImageStoreOptions extends Omit<ImageFolder, "temporaryDirectory"> {
  /** All manifests, read from the store and not from a cache. */
  readonly listManifests: () => Promise<readonly ImageManifest[]>;
  /** Deleted images. Their content is removed. Images that are only missing in the store are kept. */
  readonly listDeletions: () => Promise<readonly ImageReference[]>;
  /** The images that root disks on this node are made from. Default: none. */
  readonly listRootDigests?: () => Promise<ReadonlySet<string>>;
  /** The limit on concurrent imports of all projects together. Default 8. */
  readonly maximumImports?: number;
}

export const DEFAULT_MAXIMUM_IMPORTS = 8;

export function createImageStore(options: ImageStoreOptions): ImageStore {
  const { directory, telemetry, maximumImports = DEFAULT_MAXIMUM_IMPORTS } = options;
  const folder = { ...options, temporaryDirectory: join(directory, "temporary") };
  const assemble = createImageAssembler(folder);
  const collector = createGarbageCollector((isHeld) => removeUnneeded(folder, isHeld), telemetry.tasks);
  const importedBytes = telemetry.metrics.bind(imageImportIo, {});
  const importer = { ...folder, assemble, collector, importedBytes, imports: createShares(maximumImports) };
  let usage: Disposable | undefined;

  async function makeWhole(manifest: ImageManifest, part: ManifestFolder, signal: AbortSignal): Promise<void> {
    using hold = collector.hold();
    await hold.add(namesOfImage(manifest));
    const attributes = {
      "blixard.image.digest": manifest.digest,
      "blixard.image.name": manifest.name,
      "blixard.image.size": sizeOf(manifest),
    };
    await telemetry.tracing.span(imageMaterialize, { attributes }, async (span) => {
      const result = await assemble(manifest, signal);
      await keepManifest(folder, manifest, part);
      span.setAttributes({ "blixard.image.cache_result": result });
    });
  }

  return {
    async start() {
      await removeTree(folder.temporaryDirectory).catch((error: unknown) => refuseFolder(folder, error));
      await makeFolders(folder);
      usage = observeStorage(folder);
    },
    import: (header, data, signal) => importImage(importer, header, data, signal),
    canReuse: (file, verifies, signal) =>
      succeeds(requireChunks(folder, file, signal, verifies ? isChunkIntact : hasChunk)),
    importTemplate: (template, data, signal) => importTemplate(importer, template, data, signal),

    async materialize(manifest, signal) {
      await makeWhole(manifest, "manifests", signal);
      const image = toMaterialized(manifest, (file) => pathIn(folder, "files", file.sha256));
      if (!isContainerImage(manifest) || image.disk === undefined) return image;
      return { ...image, config: await readDiskConfig(image.disk) };
    },
    prefetch: (manifest, signal) => makeWhole(manifest, "spare", signal),
    async dropPrefetched(isUnwanted) {
      if (await forgetSpareManifests(folder, isUnwanted)) await collector.request().ended;
    },

    async replicate(manifest, signal) {
      using hold = collector.hold();
      await hold.add(namesOfImage(manifest));
      await makeFolders(folder);
      for (const file of manifest.files) await fetchChunks(folder, file, signal);
      await keepManifest(folder, manifest);
    },

    async remove(image) {
      const attributes = { "blixard.image.name": image.name, "blixard.image.digest": image.digest };
      await telemetry.tracing.span(imageDelete, { attributes }, async () => {
        if (!(await listVolumeBases(folder)).has(image.digest)) await forgetManifest(folder, image);
        await collector.request().ended;
      });
    },

    keptManifests: async () => (await listKeptManifests(folder)).manifests,

    collectGarbage: () => collector.request().ended,
    readChunk: (sha256) => readChunk(folder, sha256),

    async stop() {
      usage?.[Symbol.dispose]();
      await collector.stop();
    },
  };
}

export function toMaterialized(manifest: ImageManifest, pathOf: (file: ImageFile) => string): MaterializedImage {
  const { kernel, initrd, disk, memory, devices, files } = Object.fromEntries(
    manifest.files.map((file) => [file.role, file]),
  );
  const isTemplate = manifest.guest !== undefined && memory !== undefined && devices !== undefined;
  const layerPaths = manifest.files
    .filter(({ role }) => role === "layers")
    .map((file) => pathOf(file))
    .toReversed();
  return {
    digest: manifest.digest,
    kernelPath: kernel && pathOf(kernel),
    initrdPath: initrd && pathOf(initrd),
    ...(usesNodeKernel(manifest) && { usesNodeKernel: true }),
    disk: disk && {
      path: pathOf(disk),
      format: disk.diskFormat ?? "raw",
      firmware: disk.firmware ?? "bios",
      ...(layerPaths.length > 0 && { layerPaths }),
    },
    ...(files && { archivePaths: new Map([[manifest.digest, pathOf(files)]]) }),
    commandLine: manifest.commandLine,
    guestAgent: manifest.guestAgent,
    ...(isTemplate ? { guest: { ...manifest.guest, memoryPath: pathOf(memory), devicesPath: pathOf(devices) } } : {}),
  };
}

/** A stopped VM may have got another image. Its next start still reads the volumes of this one from its root disk. */
async function listVolumeBases(folder: ImageFolder & ImageStoreOptions): Promise<ReadonlySet<string>> {
  const { manifests } = await listKeptManifests(folder);
  const digests = new Set(manifests.filter(isContainerImage).map(({ digest }) => digest));
  return digests.size === 0 ? digests : digests.intersection((await folder.listRootDigests?.()) ?? new Set());
}

/** Removes chunks and files that no image needs. */
async function removeUnneeded(folder: ImageFolder & ImageStoreOptions, isHeld: (name: string) => boolean) {
  const { logger } = folder.telemetry;
  // The order matters: an image that is imported again in between is in the second list.
  const deleted = new Set((await folder.listDeletions()).map(keyOfImage));
  const stored = await folder.listManifests();
  const storedKeys = new Set(stored.map(keyOfImage));
  const volumeBases = await listVolumeBases(folder);
  function isDeleted(image: ImageReference): boolean {
    const key = keyOfImage(image);
    return deleted.has(key) && !storedKeys.has(key) && !isHeld(key);
  }
  for (const image of (await listKeptManifests(folder)).manifests)
    if (!volumeBases.has(image.digest) && isDeleted(image)) await forgetManifest(folder, image);
  await forgetSpareManifests(folder, isDeleted);
  const { manifests, damaged } = await listKeptManifests(folder);
  const unknown = damaged.find((key) => !storedKeys.has(key) && !deleted.has(key));
  if (unknown !== undefined) {
    logger.warn(
      `no image data is removed, because the description of an image that the cluster does not know is damaged: images/manifests/${unknown}.json. Import the image again, or delete this file.`,
    );
    return;
  }
  const spare = await listKeptManifests(folder, "spare");
  const referenced = [...stored, ...manifests, ...spare.manifests].flatMap((manifest) => manifest.files);
  const fileSums = new Set(referenced.map((file) => file.sha256));
  const chunkSums = new Set(referenced.flatMap((file) => file.chunkSha256));
  const removed = await removeUnless(folder, "files", (sha256) => fileSums.has(sha256) || isHeld(sha256));
  const removedChunks = await removeUnless(folder, "chunks", (sha256) => chunkSums.has(sha256) || isHeld(sha256));
  if (removed + removedChunks === 0) return;
  logger.info(`removed ${removedChunks} chunks and ${removed} files that no image needs`);
}

// --- Measures the disk space of this node's images in the background.

const USAGE_INTERVAL_MS = 60_000;
const USAGE_TIMEOUT_MS = 10_000;

function observeStorage(folder: ImageFolder): Disposable {
  return folder.telemetry.metrics.observeGroup({
    name: "image_storage",
    metrics: [imageStorageUsage],
    intervalMs: USAGE_INTERVAL_MS,
    timeoutMs: USAGE_TIMEOUT_MS,
    async collect(observer) {
      for (const part of ["chunks", "files"] as const) {
        const bytes = await measureUsedBytes(folder, part);
        observer.observe(imageStorageUsage, bytes, { "blixard.image.storage_kind": part });
      }
    },
  });
}
