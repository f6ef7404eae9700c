/**
 * Copies of the manifests of images whose content this node has: `manifests/<digest>.<name>.json`. The store decides
 * which images exist, but it can be lost, or restored from an older backup. Images with a copy here are not removed
 * because the store does not know them, and can be registered again.
 */
import { access, mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import type { ImageManifest, ImageReference } from "#model/image/image.ts";
import { succeeds } from "#base/waiting.ts";
import { qualifiedName } from "#model/project.ts";
import { type DurableFiles, syncDirectory } from "#process/durable-file.ts";
import { digestOfImage } from "./manifest.ts";

export interface KeptManifests {
  start(): Promise<void>;
  list(): Promise<KeptList>;
  /** Does nothing if the copy exists. @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
  keep(manifest: ImageManifest): Promise<void>;
  /** The image was deleted, or was never registered. */
  forget(image: ImageReference): Promise<void>;
}

export interface KeptList {
  readonly manifests: readonly ImageManifest[];
  /** Keys of the copies that are damaged. Nobody knows which content these images need. */
  readonly damaged: readonly string[];
}

/** Identifies an image by project, name and content. It is a valid name for a file. */
export function keyOfImage(image: ImageReference): string {
  return `${image.digest.replace("sha256:", "")}.${qualifiedName(image).replace("/", "~")}`;
}

/** What a hold on the image must name: its copy here, its files and their chunks. */
export function namesOfImage(image: ImageManifest): readonly string[] {
  return [keyOfImage(image), ...image.files.flatMap(({ sha256, chunkSha256 }) => [sha256, ...chunkSha256])];
}

export function createKeptManifests(directory: string, files: DurableFiles): KeptManifests {
  const pathOf = (image: ImageReference): string => join(directory, `${keyOfImage(image)}.json`);

  return {
    async start() {
      await mkdir(directory, { recursive: true, mode: 0o700 });
    },
    async list() {
      const names = (await readdir(directory)).filter((name) => name.endsWith(".json"));
      const read = async (name: string) => ({
        key: name.slice(0, -5),
        manifest: parse(await readFile(join(directory, name), "utf8")),
      });
      const copies = await Promise.all(names.map(read));
      return {
        manifests: copies.flatMap(({ manifest }) => manifest ?? []),
        damaged: copies.filter(({ manifest }) => manifest === undefined).map(({ key }) => key),
      };
    },
    async keep(manifest) {
      if (await succeeds(access(pathOf(manifest)))) return;
      await files.create(pathOf(manifest), (file) => file.writeFile(JSON.stringify(manifest)));
      await syncDirectory(directory);
    },
    forget: (image) => rm(pathOf(image), { force: true }),
  };
}

/** Undefined if it is damaged. The digest covers the description of the files. */
function parse(text: string): ImageManifest | undefined {
  try {
    const manifest = JSON.parse(text) as ImageManifest;
    return digestOfImage(manifest) === manifest.digest ? manifest : undefined;
  } catch {
    return undefined;
  }
}
