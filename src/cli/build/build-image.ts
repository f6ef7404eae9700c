/** Builds a container image with the user's builder. The builder's own cache decides whether anything has changed. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { Environment } from "#config/paths.ts";
import type { CommandContext } from "../context.ts";
import type { BuildSettings } from "../file/file-build.ts";
import { type Builder, isRemote, locateContext, planBuildArguments, recognizeBuilder } from "./builder-arguments.ts";
import { type DeclaredImage, findImageId, keyOf, saveImage } from "./local-images.ts";
import { askBuilder, builderFailed, runBuilder } from "./run-builder.ts";

export interface ImageBuild extends DeclaredImage {
  readonly settings: BuildSettings;
  /** Those of the shell, and of the file's `env_file` or `.env`. */
  readonly variables: Environment;
}

/** @throws BlixardError FILE_UNUSABLE, USAGE */
export function requireInputs({ directory, settings, variables }: ImageBuild): void {
  const { context = ".", secretVariables = {} } = settings;
  if (!isRemote(context) && !existsSync(locateContext(directory, context))) {
    throw new BlixardError("FILE_UNUSABLE", `there is no folder ${context}`, {
      field: "build",
      hint: "Give the folder with the Dockerfile, as a path from the folder of this file.",
    });
  }
  // A builder would take it for an empty secret, and keep the result in its cache.
  const [id, unset] = Object.entries(secretVariables).find(([, name]) => typeof variables[name] !== "string") ?? [];
  if (unset === undefined) return;
  throw new BlixardError("USAGE", `the secret ${id} needs the variable ${unset}, which is not set`, {
    field: "build",
    hint: "Set it in the shell, or in the file with the project's variables, such as .env.",
  });
}

/** Resolves with the path of the saved image. @throws BlixardError IMAGE_INVALID; errors of the file system */
export async function buildImage(context: CommandContext, builder: Builder, build: ImageBuild): Promise<string> {
  const { name, directory, settings } = build;
  const { dockerfileInline, secretVariables = {} } = settings;
  const traits = recognizeBuilder(builder, (await askBuilder(context, builder, ["build", "--help"])).text);
  // Ubuntu's snap of Docker cannot read our temporary files, and Podman cannot read the standard input that Node.js gives it.
  const input = traits.isDocker ? dockerfileInline : undefined;
  await using work = await mkdtempDisposable(join(tmpdir(), "blixard-build-"));
  const inlineFile = traits.isDocker ? "-" : join(work.path, "Dockerfile");
  if (dockerfileInline !== undefined && !traits.isDocker) await writeFile(inlineFile, dockerfileInline);
  // The first tag keeps the layers for the next build. Another apply of the same folder may move it at any time.
  const lastingTag = `localhost/blixard-build:${keyOf(build)}`;
  const ownTag = `${lastingTag}-${randomBytes(6).toString("hex")}`;
  const place = { directory, tags: [lastingTag, ownTag], inlineFile, isOtherPlatform: process.arch !== "x64" };
  const variables = Object.fromEntries(Object.values(secretVariables).map((each) => [each, build.variables[each]]));
  await context.printer.note(`Building image ${name} with ${builder}.`);
  await runBuilder(context, builder, planBuildArguments(traits, settings, place), { input, variables });
  try {
    const imageId = await findImageId(context, builder, ownTag);
    if (imageId === undefined) throw builderFailed(`${builder} has not kept the image`, "Use a builder that loads it.");
    return await saveImage(context, builder, imageId, build);
  } finally {
    await askBuilder(context, builder, ["rmi", ownTag]);
  }
}
