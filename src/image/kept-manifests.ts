/**
 * Copies of the manifests of images whose content this node has: `manifests/<digest>.<name>.json`. The store decides
 * which images exist, but it can be lost, or restored from an older backup. Images with a copy here are not removed
 * because the store does not know them, and can be registered again.
 *
 * An image that was fetched in advance has a copy in `spare/`. A VM that uses it adds one in `manifests/`, so the node can
 * drop the first at any time.
 */
import { readdir, readFile, rm } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { unlessMissing } from "#base/system-error.ts";
import type { ImageManifest, ImageReference } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";
import { createSharedFile, syncDirectory } from "#process/durable-file.ts";
import { type ImageFolder, type ManifestFolder, pathIn } from "./image-folder.ts";
import { digestOfImage } from "./manifest.ts";

export interface KeptList {
  readonly manifests: readonly ImageManifest[];
  /** Keys of the copies that are damaged. Nobody knows which content these images need. */
  readonly damaged: readonly string[];
}

/** Identifies an image by project, name and content. It is a valid name for a file. */
export function keyOfImage(image: ImageReference): string {
  return `${image.digest.replace("sha256:", "")}.${qualifiedName(image).replace("/", "~")}`;
}

/** Returns the names that a hold on the image must have: its copy here, its files and their chunks. */
export function namesOfImage(image: ImageManifest): readonly string[] {
  return [keyOfImage(image), ...image.files.flatMap(({ sha256, chunkSha256 }) => [sha256, ...chunkSha256])];
}

export async function listKeptManifests(folder: ImageFolder, part: ManifestFolder = "manifests"): Promise<KeptList> {
  const manifests: ImageManifest[] = [];
  const damaged: string[] = [];
  for (const name of await readdir(pathIn(folder, part))) {
    if (!name.endsWith(".json")) continue;
    // The image may have been deleted meanwhile.
    const text = await unlessMissing(readFile(pathIn(folder, part, name), "utf8"));
    if (text === undefined) continue;
    const manifest = parse(text);
    if (manifest === undefined) damaged.push(basename(name, ".json"));
    else manifests.push(manifest);
  }
  return { manifests, damaged };
}

/** Does nothing if an intact copy exists. @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export async function keepManifest(
  folder: ImageFolder,
  manifest: ImageManifest,
  part: ManifestFolder = "manifests",
): Promise<void> {
  const path = pathIn(folder, part, `${keyOfImage(manifest)}.json`);
  if (parse(await readFile(path, "utf8").catch(() => "")) !== undefined) return;
  await createSharedFile(folder, path, (file) => file.writeFile(JSON.stringify(manifest)));
  await syncDirectory(dirname(path));
}

/** The image was deleted, or was never registered. */
export function forgetManifest(folder: ImageFolder, image: ImageReference): Promise<void> {
  return rm(pathIn(folder, "manifests", `${keyOfImage(image)}.json`), { force: true });
}

/** Also forgets the damaged ones. Resolves with whether there were any. */
export async function forgetSpareManifests(folder: ImageFolder, isUnwanted: (image: ImageReference) => boolean) {
  const { manifests, damaged } = await listKeptManifests(folder, "spare");
  const keys = [...manifests.filter(isUnwanted).map(keyOfImage), ...damaged];
  for (const key of keys) await rm(pathIn(folder, "spare", `${key}.json`), { force: true });
  return keys.length > 0;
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
