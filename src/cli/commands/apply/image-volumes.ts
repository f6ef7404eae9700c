/**
 * Finds out which folders the images of a Compose file declare with `VOLUME`. Without that, a service that keeps data there
 * would become a group, and lose it at each start. So an apply never guesses. It also learns which images have a
 * `HEALTHCHECK`, which must not fail a service that only inherits it.
 *
 * The price is that `convert`, which needs no registry, prints less than an apply makes.
 */
import type { Image, ImageSource } from "#gen/api/blixard/v1/image_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { toBlixardError } from "#base/errors.ts";
import { declaresHealthCheck, mayDeclareVolumes } from "#model/image/container-traits.ts";
import { healthCheckOf, volumesOfImage } from "#model/image/image-config.ts";
import type { CommandContext } from "../../context.ts";
import type { LoadedFiles } from "../../file/read-file.ts";
import { isContainerImageName } from "../../registry/image-name.ts";
import { readRegistryConfig } from "../../registry/pull-image.ts";
import { openSavedImage } from "../../registry/saved-image.ts";
import { CONCURRENT_IMAGES, listDeclaredSources, lookUpOptions, needsChoice } from "./declared-sources.ts";
import { inFile } from "./provide-images.ts";

/** It comes after `pinSources`. @throws ConfigError; BlixardError with the place in the file */
export async function addImageVolumes<Files extends LoadedFiles>(
  context: CommandContext,
  files: Files,
  verb: "apply" | "diff",
): Promise<Files> {
  const images = await listDeclaredSources(context, files);
  // `x-blixard` may declare other images, which no service can use.
  const ofServices = images.filter((image) => needsChoice(image) || isContainerImageName(image.source.disk));
  const folders = new Map<string, readonly string[]>();
  const checkedImages = new Set<string>();
  await forEachConcurrently(ofServices, CONCURRENT_IMAGES, async ({ table, source, index, stored }) => {
    const { name } = table.declaration;
    try {
      const { volumes, hasCheck } = knownTraitsOf(stored, source) ?? (await readTraits(context, source));
      folders.set(name, volumes);
      if (hasCheck) checkedImages.add(name);
    } catch (error) {
      context.signal.throwIfAborted();
      if (verb === "apply") throw inFile(files, index, error);
      const { message } = toBlixardError(error);
      await context.printer.warn(
        `image ${name} was not read, so the plan lacks volumes that it may declare: ${message}`,
      );
    }
  });
  const next = await files.withImageVolumes?.(folders, checkedImages);
  if (next === undefined) return files;
  // The images are the same, and by now they are built and have their digests.
  const pinned = new Map(images.map(({ table: { declaration } }) => [declaration.name, declaration]));
  const tables = next.tables.map((table) => {
    const { content, name } = table.declaration;
    return content.case === "image" ? { ...table, declaration: pinned.get(name) ?? table.declaration } : table;
  });
  return { ...files, ...next, tables };
}

interface Traits {
  readonly volumes: readonly string[];
  readonly hasCheck: boolean;
}

/** So the registry is not asked again, and a pinned image can be applied while its registry is away. */
function knownTraitsOf(image: Image | undefined, { digest, disk }: ImageSource): Traits | undefined {
  if (image === undefined || (digest === "" ? image.source?.disk !== disk : image.source?.digest !== digest))
    return undefined;
  const { volumes } = image;
  return volumes.length > 0 || !mayDeclareVolumes(image)
    ? { volumes, hasCheck: declaresHealthCheck(image) }
    : undefined;
}

/** Gives the source its digest, because a tag may move before the import. */
async function readTraits(context: CommandContext, source: ImageSource): Promise<Traits> {
  const options = lookUpOptions(context, source);
  const { config, digest } = isContainerImageName(source.disk)
    ? await readRegistryConfig(source.disk, options)
    : await openSavedImage(source.disk, undefined, options);
  source.digest = digest;
  return { volumes: volumesOfImage(config), hasCheck: healthCheckOf(config) !== undefined };
}
