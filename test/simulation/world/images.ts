/** Images without content. A node needs time to get one, and remembers its manifest like a real one. */
import { createHash } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { digestOfImage } from "#image/manifest.ts";
import { parseImageHeader } from "#image/image-header.ts";
import type { ImportedImage } from "#image/image-importer.ts";
import { type ImageStore, toMaterialized } from "#image/image-store.ts";
import { keyOfImage } from "#image/kept-manifests.ts";
import type { ImageFile, ImageManifest } from "#model/image/image.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";

/** @param kept the manifests on the node's disk, which outlive its daemon */
export function createSimulatedImages(
  kept: Map<string, ImageManifest>,
  clock: Clock,
  random: SeededRandom,
): ImageStore {
  async function fetch(manifest: ImageManifest, signal: AbortSignal): Promise<void> {
    await clock.delay(random.between(1, kept.has(keyOfImage(manifest)) ? 5 : 2000), signal);
    kept.set(keyOfImage(manifest), manifest);
  }

  async function receive(
    content: Omit<ImageManifest, "digest" | "createTimeMs">,
    data: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): Promise<ImportedImage> {
    await Array.fromAsync(data);
    const manifest = { ...content, digest: digestOfImage(content), createTimeMs: Math.round(clock.now()) };
    await fetch(manifest, signal);
    return { manifest, discard: async () => void kept.delete(keyOfImage(manifest)), [Symbol.dispose]() {} };
  }

  return {
    start: async () => {},
    canReuse: async () => false,
    async import(header, data, signal) {
      const { project, name, operationId, commandLine, guestAgent, files } = parseImageHeader(header);
      // Without content, only a word such as `declares=/data,/logs` can stand for an image's `VOLUME`.
      const volumes = /\bdeclares=(\S+)/.exec(commandLine)?.[1]?.split(",");
      const content = { project, name, operationId, commandLine, guestAgent, ...(volumes && { volumes }) };
      // The client has computed the digest of mounted files itself.
      const archive = files[0]?.role === "files" ? Buffer.concat(await Array.fromAsync(data)) : undefined;
      return receive({ ...content, files: files.map((file) => fileOf(file, archive)) }, data, signal);
    },
    importTemplate({ base, files, ...template }, data, signal) {
      const inherited = base.files.filter(({ role }) => role === "kernel" || role === "initrd");
      const { commandLine, guestAgent } = base;
      return receive(
        { ...template, commandLine, guestAgent, files: [...inherited, ...files.map((file) => fileOf(file))] },
        data,
        signal,
      );
    },
    async materialize(manifest, signal) {
      await fetch(manifest, signal);
      return toMaterialized(manifest, ({ sha256 }) => `/images/${sha256}`);
    },
    prefetch: fetch,
    dropPrefetched: async () => {},
    replicate: fetch,
    remove: async (image) => void kept.delete(keyOfImage(image)),
    keptManifests: async () => [...kept.values()],
    collectGarbage: async () => {},
    readChunk: () => Promise.reject(new BlixardError("IMAGE_CORRUPT", "simulated images have no chunks")),
    stop: async () => {},
  };
}

/** Without their content, files of the same role and size are equal. */
function fileOf({ role, sizeBytes }: Pick<ImageFile, "role" | "sizeBytes">, content?: Buffer): ImageFile {
  const sha256 = createHash("sha256")
    .update(content ?? `${role} ${sizeBytes}`)
    .digest("hex");
  const isDisk = role === "disk";
  return {
    role,
    sizeBytes,
    sha256,
    diskFormat: isDisk ? "raw" : undefined,
    firmware: isDisk ? "bios" : undefined,
    virtualSizeBytes: isDisk ? sizeBytes : undefined,
    chunkSizeBytes: 4 * 2 ** 20,
    chunkSha256: [sha256],
  };
}
