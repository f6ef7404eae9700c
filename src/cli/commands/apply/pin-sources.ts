/**
 * Gives each declared image that exists the digest that its source has now, so that the node sees new content under an
 * old name. A file on the web would have to be downloaded for that, so only another address counts there.
 */
import { type Image, ImageFileRole, ImageService, type ImageSource } from "#gen/api/blixard/v1/image_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { toBlixardError } from "#base/errors.ts";
import { pagesOf } from "../../client/node-connection.ts";
import type { CommandContext } from "../../context.ts";
import type { LoadedFiles } from "../../file/read-file.ts";
import { findSourceDigest } from "../image/image-source.ts";

/** A question to a registry takes three round trips with its login, and every diff and apply asks for each image. */
export const CONCURRENT_IMAGES = 8;

/** Builds images first. It changes the declarations. @throws as `buildImages`; the signal's reason */
export async function pinSources(context: CommandContext, files: LoadedFiles): Promise<void> {
  const { tables } = files;
  if (tables.some(({ values }) => values["build"] !== undefined)) {
    // A long build would be in vain if no node answered.
    await context.node.open();
    await (await import("./build-images.ts")).buildImages(context, files);
  }
  const lists = new Map<string, Promise<readonly Image[]>>();
  await forEachConcurrently(tables, CONCURRENT_IMAGES, async ({ declaration: { content, name, project } }) => {
    if (content.case !== "image" || content.value.digest !== "") return;
    const images = await lists.getOrInsertComputed(project, () => listImages(context, project));
    const image = images.find((each) => each.name === name);
    if (image?.source !== undefined) content.value.digest = await readDigest(context, content.value, image);
  });
}

/** The apply says why a project cannot be read, or creates it. */
export async function listImages({ node }: CommandContext, project: string): Promise<readonly Image[]> {
  const pages = await pagesOf(node.client(ImageService).listImages, { project }).catch(() => []);
  return pages.flatMap(({ images }) => images);
}

/** Returns an empty text if it is unknown. A checkout need not have the files of an image that was imported elsewhere. */
async function readDigest(context: CommandContext, source: ImageSource, image: Image): Promise<string> {
  const { io, signal, printer } = context;
  const sources = {
    disk: source.disk || undefined,
    kernel: source.kernel || undefined,
    initrd: source.initrd || undefined,
  };
  // Blixard 0.1.0 has recorded the checksum of a container image's whole archive.
  const recorded = image.files.some(({ role }) => role === ImageFileRole.LAYERS) ? "" : image.source?.digest;
  const options = { io, signal, authFile: undefined, plainHttp: source.plainHttp, onProgress: () => undefined };
  try {
    return (await findSourceDigest(sources, options, recorded)) ?? "";
  } catch (error) {
    signal.throwIfAborted();
    await printer.warn(`the source of image ${image.name} was not compared with it: ${toBlixardError(error).message}`);
    return "";
  }
}
