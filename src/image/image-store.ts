/**
 * The images of this node: content-addressed chunks, and complete files for hypervisors. The API imports images and
 * removes unused ones, the agent requests files, and other nodes read chunks. It does not use the store. Others pass it
 * the manifests and decide whether an image is in use.
 *
 *   <directory>/chunks/<sha256>       content of imports, 0700
 *   <directory>/files/<sha256>        complete files, readable by an unprivileged QEMU
 *   <directory>/manifests/            copies of manifests, in case the store is lost
 *   <directory>/temporary/            files that are being written; emptied at startup
 *
 * Files are synced before they get their final name, so they are always complete.
 */
import { randomUUID } from "node:crypto";
import { chmod, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { imageDelete, imageMaterialize } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { withContext } from "#base/errors.ts";
import type { ImageFile, ImageManifest, ImageReference, MaterializedImage } from "#model/image/image.ts";
import type { Metrics, Telemetry } from "#telemetry/port.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { createDurableFiles, type OpenFile } from "#process/durable-file.ts";
import { removeTree } from "#process/foreign-folder.ts";
import { toStorageError } from "#process/storage-error.ts";
import { imageStorageUsage } from "#gen/telemetry/metrics.ts";
import { type ChunkStore, createChunkStore } from "./chunk-store.ts";
import { createFileStore, type FileStore } from "./file-store.ts";
import { createGarbageCollector, type Sweep } from "./garbage-collector.ts";
import { type ImageHeaderInput, parseImageHeader } from "./image-header.ts";
import { createImageAssembler } from "./image-assembler.ts";
import { createImageImporter, type ImportedImage, sizeOf, type TemplateInput } from "./image-importer.ts";
import { createImageReceiver } from "./image-receiver.ts";
import { createKeptManifests, type KeptManifests, keyOfImage, namesOfImage } from "./kept-manifests.ts";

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
  /** Keeps a saved guest as an image, and makes it whole on this node. @throws BlixardError as `import` */
  importTemplate(template: TemplateInput, data: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<ImportedImage>;
  /**
   * The image as complete files on this node. Concurrent calls share the work.
   * @throws BlixardError IMAGE_CORRUPT with the name of the chunk, DISK_FULL; the reason of `signal`
   */
  materialize(manifest: ImageManifest, signal: AbortSignal): Promise<MaterializedImage>;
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

export interface ImageStoreOptions extends StoredImages {
  /** `<data directory>/images`. */
  readonly directory: string;
  /**
   * Gets a missing chunk from another node and checks it. Undefined: there are no other nodes.
   * @throws BlixardError IMAGE_CORRUPT if no node has it, NODE_UNREACHABLE
   */
  readonly fetchChunk?: (sha256: string, signal: AbortSignal) => Promise<Uint8Array>;
  /** Finds programs that decompress and convert disks, when they are needed. */
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly telemetry: Telemetry;
  readonly clock: Clock;
  /** The limit on concurrent imports of all projects together. Default 8. */
  readonly maximumImports?: number;
  /** Tests replace how files are opened for writing. */
  readonly open?: OpenFile;
}

export const DEFAULT_MAXIMUM_IMPORTS = 8;

export function createImageStore(options: ImageStoreOptions): ImageStore {
  const { directory, telemetry, clock } = options;
  const temporaryDirectory = join(directory, "temporary");
  const durableFiles = createDurableFiles({
    temporaryDirectory,
    randomId: randomUUID,
    ...(options.open === undefined ? {} : { open: options.open }),
  });
  const chunks = createChunkStore(join(directory, "chunks"), durableFiles);
  const files = createFileStore({ directory: join(directory, "files"), chunks, files: durableFiles });
  const { tools, isRoot, open } = options;
  const receiver = createImageReceiver({ chunks, files, temporaryDirectory, tools, isRoot, clock, open });
  const kept = createKeptManifests(join(directory, "manifests"), durableFiles);
  const { fetchChunk } = options;
  const assembler = createImageAssembler({ makeDirectories, chunks, files, fetchChunk, telemetry, clock });
  const sweep: Sweep = (isHeld) => removeUnneeded({ ...options, kept, chunks, files }, isHeld);
  const collector = createGarbageCollector(sweep, telemetry.tasks);
  const maximumImports = options.maximumImports ?? DEFAULT_MAXIMUM_IMPORTS;
  const importer = createImageImporter({ receiver, assembler, collector, kept, telemetry, clock, maximumImports });
  let usage: Disposable | undefined;

  async function inDirectory(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      throw withContext(toStorageError(error), `cannot use the image directory ${directory}`);
    }
  }

  /** This also runs before images are written, because somebody may have deleted the folders since the start. */
  function makeDirectories(): Promise<void> {
    return inDirectory(async () => {
      await mkdir(temporaryDirectory, { recursive: true, mode: 0o700 });
      await chmod(directory, 0o711);
      await chunks.start();
      await files.start();
      await kept.start();
    });
  }

  return {
    async start() {
      await inDirectory(() => removeTree(temporaryDirectory));
      await makeDirectories();
      usage = observeStorage(telemetry.metrics, { chunks, files });
    },

    async import(header, data, signal) {
      const parsed = parseImageHeader(header);
      await makeDirectories();
      return importer.import(parsed, data, signal);
    },
    importTemplate: importer.importTemplate,

    async materialize(manifest, signal) {
      using hold = collector.hold();
      await hold.add(namesOfImage(manifest));
      const attributes = {
        "blixard.image.digest": manifest.digest,
        "blixard.image.name": manifest.name,
        "blixard.image.size": sizeOf(manifest),
      };
      await telemetry.tracing.span(imageMaterialize, { attributes }, async (span) => {
        const result = await assembler.assemble(manifest, signal);
        await kept.keep(manifest);
        span.setAttributes({ "blixard.image.cache_result": result });
      });
      return toMaterialized(manifest, (file) => files.pathOf(file));
    },

    async replicate(manifest, signal) {
      using hold = collector.hold();
      await hold.add(namesOfImage(manifest));
      await assembler.fetchMissing(manifest, signal);
      await kept.keep(manifest);
    },

    async remove(image) {
      const attributes = { "blixard.image.name": image.name, "blixard.image.digest": image.digest };
      await telemetry.tracing.span(imageDelete, { attributes }, async () => {
        await kept.forget(image);
        await collector.request().ended;
      });
    },

    keptManifests: async () => (await kept.list()).manifests,

    collectGarbage: () => collector.request().ended,
    readChunk: (sha256) => chunks.read(sha256),

    async stop() {
      usage?.[Symbol.dispose]();
      await collector.stop();
    },
  };
}

export function toMaterialized(manifest: ImageManifest, pathOf: (file: ImageFile) => string): MaterializedImage {
  const byRole = new Map(manifest.files.map((file) => [file.role, file]));
  const pathOfRole = (role: "kernel" | "initrd"): string | undefined => {
    const file = byRole.get(role);
    return file === undefined ? undefined : pathOf(file);
  };
  const disk = byRole.get("disk");
  const memory = byRole.get("memory");
  const devices = byRole.get("devices");
  const isTemplate = manifest.guest !== undefined && memory !== undefined && devices !== undefined;
  return {
    digest: manifest.digest,
    kernelPath: pathOfRole("kernel"),
    initrdPath: pathOfRole("initrd"),
    disk:
      disk === undefined
        ? undefined
        : { path: pathOf(disk), format: disk.diskFormat ?? "raw", firmware: disk.firmware ?? "bios" },
    commandLine: manifest.commandLine,
    guestAgent: manifest.guestAgent,
    ...(isTemplate ? { guest: { ...manifest.guest, memoryPath: pathOf(memory), devicesPath: pathOf(devices) } } : {}),
  };
}

// --- Removes chunks and files that no image needs.

/** What the store knows about images. */
interface StoredImages {
  /** All manifests, read from the store and not from a cache. */
  readonly listManifests: () => Promise<readonly ImageManifest[]>;
  /** Deleted images. Their content is removed. Images that are only missing in the store are kept. */
  readonly listDeletions: () => Promise<readonly ImageReference[]>;
}

interface RemoveUnneededOptions extends StoredImages {
  readonly kept: KeptManifests;
  readonly chunks: Pick<ChunkStore, "removeUnless">;
  readonly files: Pick<FileStore, "removeUnless">;
  readonly telemetry: Pick<Telemetry, "logger">;
}

async function removeUnneeded(options: RemoveUnneededOptions, isHeld: (name: string) => boolean): Promise<void> {
  const { kept, chunks, files } = options;
  const { logger } = options.telemetry;
  // The order matters: an image that is imported again in between is in the second list.
  const deleted = new Set((await options.listDeletions()).map(keyOfImage));
  const stored = await options.listManifests();
  const storedKeys = new Set(stored.map(keyOfImage));
  for (const image of (await kept.list()).manifests) {
    const key = keyOfImage(image);
    if (deleted.has(key) && !storedKeys.has(key) && !isHeld(key)) await kept.forget(image);
  }
  const { manifests, damaged } = await kept.list();
  const unknown = damaged.find((key) => !storedKeys.has(key) && !deleted.has(key));
  if (unknown !== undefined) {
    logger.warn(
      `no image data is removed, because the description of an image that the cluster does not know is damaged: images/manifests/${unknown}.json. Import the image again, or delete this file.`,
    );
    return;
  }
  const referenced = [...stored, ...manifests].flatMap((manifest) => manifest.files);
  const fileSums = new Set(referenced.map((file) => file.sha256));
  const chunkSums = new Set(referenced.flatMap((file) => file.chunkSha256));
  const removed = await files.removeUnless((sha256) => fileSums.has(sha256) || isHeld(sha256));
  const removedChunks = await chunks.removeUnless((sha256) => chunkSums.has(sha256) || isHeld(sha256));
  if (removed + removedChunks === 0) return;
  logger.info(`removed ${removedChunks} chunks and ${removed} files that no image needs`);
}

// --- Measures the disk space of this node's images in the background.

const USAGE_INTERVAL_MS = 60_000;
const USAGE_TIMEOUT_MS = 10_000;

function observeStorage(
  metrics: Metrics,
  { chunks, files }: { readonly chunks: ChunkStore; readonly files: FileStore },
): Disposable {
  return metrics.observeGroup({
    name: "image_storage",
    metrics: [imageStorageUsage],
    intervalMs: USAGE_INTERVAL_MS,
    timeoutMs: USAGE_TIMEOUT_MS,
    async collect(observer) {
      const [chunkBytes, fileBytes] = await Promise.all([chunks.usedBytes(), files.usedBytes()]);
      observer.observe(imageStorageUsage, chunkBytes, { "blixard.image.storage_kind": "chunks" });
      observer.observe(imageStorageUsage, fileBytes, { "blixard.image.storage_kind": "files" });
    },
  });
}
