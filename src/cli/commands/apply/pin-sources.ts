/**
 * Gives each declared image that exists the digest that its source has now, so that the node sees new content under an
 * old name. A source that cannot be asked ends the command, because the old image would pass for the declared one.
 */
import { ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import type { CommandContext } from "../../context.ts";
import type { LoadedFiles } from "../../file/read-file.ts";
import { findDispensableFiles, findSourceDigest, isWebAddress } from "../image/image-source.ts";
import {
  CONCURRENT_IMAGES,
  type DeclaredSource,
  listDeclaredSources,
  lookUpOptions,
  needsChoice,
  notCompared,
} from "./declared-sources.ts";
import { inFile } from "./provide-images.ts";

/** Builds images first. It changes the declarations. @throws BlixardError with the place in the file; the signal's reason */
export async function pinSources(context: CommandContext, files: LoadedFiles): Promise<void> {
  const images = await listDeclaredSources(context, files);
  const open = images.filter(needsChoice);
  if (open.length > 0) await (await import("./choose-sources.ts")).chooseSources(context, files, open);
  async function pin(image: DeclaredSource): Promise<void> {
    image.source.digest = await readDigest(context, image).catch((error: unknown) => {
      context.signal.throwIfAborted();
      throw inFile(files, image.index, notCompared(image, error));
    });
  }
  const unpinned = images.filter(({ source, stored }) => source.digest === "" && stored?.source !== undefined);
  const { web = [], others = [] } = Object.groupBy(unpinned, (image) =>
    sourcesOf(image).some(isWebAddress) ? "web" : "others",
  );
  await forEachConcurrently(others, CONCURRENT_IMAGES, pin);
  // Two images may have the same kernel, and two downloads of one address would write to the same file.
  for (const image of web) await pin(image);
}

function sourcesOf({ source: { kernel, initrd, disk } }: DeclaredSource): readonly string[] {
  return [kernel, initrd, disk].filter((source) => source !== "");
}

/** Returns an empty text if there is nothing to compare. */
async function readDigest(context: CommandContext, image: DeclaredSource): Promise<string> {
  const { name } = image.table.declaration;
  const sources = sourcesOf(image);
  if (sources.length === 0) return "";
  const options = lookUpOptions(context, image.source);
  const missing = await findDispensableFiles(sources, image.stored?.files.map(({ sha256 }) => sha256) ?? [], options);
  if (missing.length > 0) {
    await context.printer.warn(`image ${name} stays as it is, because this machine lacks ${missing.join(" and ")}`);
    return "";
  }
  return findSourceDigest(sources, options, {
    digest: image.stored?.source?.digest ?? "",
    // Blixard 0.1.0 has recorded the checksum of a container image's whole archive.
    mayBeOfArchive: image.stored?.files.every(({ role }) => role !== ImageFileRole.LAYERS) === true,
    onDownload: (address) => context.printer.note(`Downloading ${address} to compare it with image ${name}.`),
  });
}
