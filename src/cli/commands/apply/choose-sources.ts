/**
 * Builds the images of an apply that have `build`, and follows their `pull_policy`. Afterwards, each is declared like one
 * whose source is a registry or a file.
 */
import { dirname, resolve } from "node:path";
import type { Image, ImageSource } from "#gen/api/blixard/v1/image_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, messageOf } from "#base/errors.ts";
import { buildImage, requireInputs } from "../../build/build-image.ts";
import { type BuilderSearch, missingBuilder, searchBuilder } from "../../build/find-builder.ts";
import { findImageId, findRepositoryDigests, saveImage, wasSavedFor } from "../../build/local-images.ts";
import type { CommandContext } from "../../context.ts";
import type { BuildSettings, PullPolicy } from "../../file/file-build.ts";
import type { LoadedFiles } from "../../file/read-file.ts";
import { isContainerImageName, parseContainerImageName, withoutScheme } from "../../registry/image-name.ts";
import { findRegistryDigest, registryHas } from "../../registry/pull-image.ts";
import { MissingInRegistry } from "../../registry/registry-client.ts";
import { CONCURRENT_IMAGES, type DeclaredSource, lookUpOptions, notCompared } from "./declared-sources.ts";
import { inFile } from "./provide-images.ts";
import { chooseSource, type LocalImage, type PullQuestion, type SourceChoice } from "./pull-rules.ts";

type FindBuilder = () => Promise<BuilderSearch>;

const NOT_LOOKED_UP = "the image cannot be looked up on this machine";

/** Changes the declarations. @throws BlixardError with the place in the file */
export async function chooseSources(
  context: CommandContext,
  files: LoadedFiles,
  images: readonly DeclaredSource[],
): Promise<void> {
  let search: Promise<BuilderSearch> | undefined;
  const findBuilder: FindBuilder = () => (search ??= searchBuilder(context));
  const failAt = ({ index }: DeclaredSource, error: unknown): never => {
    context.signal.throwIfAborted();
    throw inFile(files, index, error);
  };
  const choices = new Map<DeclaredSource, SourceChoice>();
  await forEachConcurrently(images, CONCURRENT_IMAGES, async (image) => {
    choices.set(image, await followPolicy(context, image, findBuilder).catch((error: unknown) => failAt(image, error)));
  });
  /** A web server and its worker often have the same build. */
  const paths = new Map<string, Promise<string>>();
  for (const image of images) {
    const { table, source } = image;
    const choice = choices.get(image);
    if (choice !== "build" && choice !== "local") continue;
    const key = JSON.stringify([dirname(resolve(table.file)), table.values["build"], source.disk]);
    const path = paths.getOrInsertComputed(key, async () =>
      takeFromBuilder(context, files, image, await findBuilder()),
    );
    source.disk = await path.catch((error: unknown) => failAt(image, error));
  }
}

/** Gives the source its digest if that has become known. */
async function followPolicy(
  context: CommandContext,
  image: DeclaredSource,
  findBuilder: FindBuilder,
): Promise<SourceChoice> {
  const { table, source, stored } = image;
  const policy = table.values["pull_policy"] as PullPolicy | undefined;
  const canBuild = table.values["build"] !== undefined;
  if (policy === undefined) return "build";
  const origin = originOf(stored, source);
  let failure: unknown;
  const choice = await chooseSource({
    policy,
    canBuild,
    reference: parseContainerImageName(source.disk).reference,
    stored: origin,
    findLocal: async () => findLocal(context, source, await findBuilder(), origin),
    async askRegistry() {
      try {
        source.digest = await findRegistryDigest(source.disk, lookUpOptions(context, source));
        return "found";
      } catch (error) {
        context.signal.throwIfAborted();
        failure = error;
        return error instanceof MissingInRegistry ? "absent" : "failed";
      }
    },
  });
  const name = withoutScheme(source.disk);
  if (choice === "cluster") source.digest = stored?.source?.digest ?? "";
  if (failure !== undefined && choice === "registry") throw notCompared(image, failure);
  if (failure !== undefined) await context.printer.note(`${name} is not pulled: ${messageOf(failure)}`);
  if (canBuild && (choice === "registry" || choice === "cluster"))
    await context.printer.note(`${name} comes from its registry. To build it instead, set pull_policy to build.`);
  return choice;
}

function originOf(stored: Image | undefined, { disk }: ImageSource): PullQuestion["stored"] {
  const earlier = stored?.source?.disk ?? "";
  if (!isContainerImageName(earlier)) return wasSavedFor(earlier, disk) ? "builder" : "elsewhere";
  const [had, wanted] = [parseContainerImageName(earlier), parseContainerImageName(disk)];
  if (had.registry !== wanted.registry || had.repository !== wanted.repository) return "elsewhere";
  return had.reference === wanted.reference ? "this tag" : "this repository";
}

async function findLocal(
  context: CommandContext,
  source: ImageSource,
  search: BuilderSearch,
  origin: PullQuestion["stored"],
): Promise<LocalImage> {
  const { builder, failures } = search;
  const name = withoutScheme(source.disk);
  if (builder === undefined || (await findImageId(context, builder, name)) === undefined) {
    // The image is probably in the builder that is stopped, and a registry may have a stranger's image with its name.
    if (origin === "builder" && failures.length > 0) throw missingBuilder(search, NOT_LOOKED_UP, "disk");
    return "none";
  }
  const digests = await findRepositoryDigests(context, builder, name);
  try {
    return (await registryHas(source.disk, digests, lookUpOptions(context, source))) ? "copy" : "own";
  } catch {
    context.signal.throwIfAborted();
    return "unknown";
  }
}

/** Builds the image if it has a build. Resolves with the path of the saved image. */
async function takeFromBuilder(
  context: CommandContext,
  { files }: LoadedFiles,
  { table, source }: DeclaredSource,
  search: BuilderSearch,
): Promise<string> {
  const { builder } = search;
  const declared = { name: table.declaration.name, directory: dirname(resolve(table.file)), source: source.disk };
  const settings = table.values["build"] as BuildSettings | undefined;
  if (settings !== undefined) {
    const { variables = {} } = files.find(({ tables }) => tables.includes(table)) ?? {};
    const build = { ...declared, settings, variables };
    requireInputs(build);
    if (builder === undefined) throw missingBuilder(search, "it cannot be built", "build");
    return buildImage(context, builder, build);
  }
  if (builder === undefined) throw missingBuilder(search, NOT_LOOKED_UP, "disk");
  const name = withoutScheme(source.disk);
  const imageId = await findImageId(context, builder, name);
  if (imageId === undefined) {
    throw new BlixardError("IMAGE_NOT_FOUND", `${builder} has no image ${name}, and pull_policy forbids pulling it`, {
      field: "disk",
      hint: "Build or load the image on this machine, or remove pull_policy.",
    });
  }
  await context.printer.note(`${name} comes from ${builder} on this machine.`);
  return saveImage(context, builder, imageId, declared);
}
