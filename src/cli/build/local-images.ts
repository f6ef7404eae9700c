/**
 * Finds an image in the store of the user's builder, and saves it to a file in the cache, which is then the source of the
 * image. The file stays until the image has another ID, so an apply without a change saves nothing.
 */
import { hash } from "node:crypto";
import { createWriteStream, existsSync } from "node:fs";
import { mkdir, mkdtempDisposable, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { findCacheDir } from "#config/paths.ts";
import type { CommandContext } from "../context.ts";
import { type Builder, planInspectArguments } from "./builder-arguments.ts";
import { askBuilder, runBuilder } from "./run-builder.ts";

export interface DeclaredImage {
  readonly name: string;
  /** The folder of the file that declares it. */
  readonly directory: string;
  /** Its `docker://` name, or empty if it only has a build. */
  readonly source: string;
}

/** It is the same for all versions of the image. */
export function keyOf({ directory, name }: DeclaredImage): string {
  return hash("sha256", JSON.stringify([directory, name])).slice(0, 16);
}

/**
 * The ID in the file of `--iidfile` cannot be used. Before 0.36, buildx writes the digest of the config there, but Docker's
 * containerd store knows an image by the digest of its manifest.
 */
export async function findImageId(context: CommandContext, builder: Builder, tag: string): Promise<string | undefined> {
  return /[0-9a-f]{64}/.exec((await askBuilder(context, builder, planInspectArguments(builder, tag, "id"))).text)?.[0];
}

/** Returns the digests under which a registry may know the image. Some builders list one that was never pushed. */
export async function findRepositoryDigests(
  context: CommandContext,
  builder: Builder,
  tag: string,
): Promise<ReadonlySet<string>> {
  const { text } = await askBuilder(context, builder, planInspectArguments(builder, tag, "digests"));
  return new Set(text.match(/sha256:[0-9a-f]{64}/g));
}

/** The cluster records the path of a source. Through this ending, it also records the name that the image has stood for. */
function endingOf(source: string): string {
  return source === "" ? ".tar" : `.${hash("sha256", source).slice(0, 12)}.tar`;
}

/** An image that had no name of a registry counts for each. */
export function wasSavedFor(path: string, source: string): boolean {
  return /[\\/][0-9a-f]{64}\.tar$/.test(path) || path.endsWith(endingOf(source));
}

/** Resolves with the path of the file. @throws BlixardError IMAGE_INVALID; errors of the file system */
export async function saveImage(
  context: CommandContext,
  builder: Builder,
  imageId: string,
  image: DeclaredImage,
): Promise<string> {
  const folder = join(findCacheDir(context.io.environment), "builds", keyOf(image));
  const saved = join(folder, `${imageId}${endingOf(image.source)}`);
  if (existsSync(saved)) return saved;
  await mkdir(folder, { recursive: true, mode: 0o700 });
  for (const file of await readdir(folder)) if (file.endsWith(".tar")) await rm(join(folder, file), { force: true });
  await using work = await mkdtempDisposable(join(folder, "work-"));
  const partial = join(work.path, "image");
  if (builder === "buildah")
    await runBuilder(context, builder, ["push", "--quiet", imageId, `docker-archive:${partial}`]);
  else {
    // Ubuntu's snap of Docker may not open files in hidden folders, such as the cache.
    await runBuilder(context, builder, ["save", imageId], {
      readResult: (archive) => pipeline(archive, createWriteStream(partial)),
    });
  }
  await rename(partial, saved);
  return saved;
}
