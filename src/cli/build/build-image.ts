/**
 * Builds a container image with the user's builder, and saves it to a file in the cache, which is then the source of the
 * image. The builder's own cache decides whether anything has changed. The file stays until the image has another ID, so
 * an apply without a change saves nothing.
 */
import { hash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, mkdtempDisposable, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { findCacheDir } from "#config/paths.ts";
import { runUserProgram } from "#process/user-program.ts";
import type { CommandContext } from "../context.ts";
import type { BuildSettings } from "../file/file-build.ts";
import { type Builder, isRemote, locateContext, planBuildArguments, planSaveArguments } from "./builder-arguments.ts";

export interface ImageBuild {
  readonly name: string;
  /** The folder of the file that declares it. */
  readonly directory: string;
  readonly settings: BuildSettings;
}

/** @throws BlixardError FILE_UNUSABLE */
export function requireContext({ directory, settings: { context = "." } }: ImageBuild): void {
  if (isRemote(context) || existsSync(locateContext(directory, context))) return;
  throw new BlixardError("FILE_UNUSABLE", `there is no folder ${context}`, {
    field: "build",
    hint: "Give the folder with the Dockerfile, as a path from the folder of this file.",
  });
}

/** Resolves with the path of the saved image. @throws BlixardError IMAGE_INVALID; errors of the file system */
export async function buildImage(context: CommandContext, builder: Builder, build: ImageBuild): Promise<string> {
  const { name, directory, settings } = build;
  const key = hash("sha256", JSON.stringify([directory, name])).slice(0, 16);
  const folder = join(findCacheDir(context.io.environment), "builds", key);
  await mkdir(folder, { recursive: true, mode: 0o700 });
  await using work = await mkdtempDisposable(join(folder, "work-"));
  const [idFile, inlineFile, partial] = ["id", "Dockerfile", "image"].map((each) => join(work.path, each)) as [
    string,
    string,
    string,
  ];
  if (settings.dockerfileInline !== undefined) await writeFile(inlineFile, settings.dockerfileInline);
  await context.printer.note(`Building image ${name} with ${builder}.`);
  const tag = `localhost/blixard-build:${key}`;
  const place = { directory, tag, idFile, inlineFile, isOtherPlatform: process.arch !== "x64" };
  await run(context, builder, planBuildArguments(builder, settings, place));
  const imageId = /[0-9a-f]{64}/.exec(await readFile(idFile, "utf8").catch(() => ""))?.[0];
  if (imageId === undefined) throw buildFailed(`${builder} has not kept the image`, "Use a builder that loads it.");
  const saved = `${imageId}.tar`;
  if (!existsSync(join(folder, saved))) {
    for (const file of await readdir(folder)) if (file.endsWith(".tar")) await rm(join(folder, file), { force: true });
    await run(context, builder, planSaveArguments(builder, imageId, partial));
    await rename(partial, join(folder, saved));
  }
  return join(folder, saved);
}

/** Its output goes to stderr, because stdout may be JSON. */
async function run({ io, signal }: CommandContext, builder: Builder, args: readonly string[]): Promise<void> {
  // An attestation has the time of its build, so each build would have another ID.
  const environment = { BUILDX_NO_DEFAULT_ATTESTATIONS: "1", ...io.environment };
  const onOutput = (data: Buffer): void => void io.stderr.write(data).catch(() => undefined);
  if ((await runUserProgram(builder, args, { environment, signal, onOutput })) === "succeeded") return;
  throw buildFailed(`\`${builder} ${args[0]}\` has failed`, "Its output above says why. Nothing was changed.");
}

function buildFailed(message: string, hint: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", message, { field: "build", hint });
}
