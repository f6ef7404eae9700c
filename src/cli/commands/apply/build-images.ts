/** Builds the images of an apply that have `build`. Afterwards, each is declared like one with a file as its source. */
import { dirname, resolve } from "node:path";
import { buildImage, requireContext } from "../../build/build-image.ts";
import type { Builder } from "../../build/builder-arguments.ts";
import { findBuilder } from "../../build/find-builder.ts";
import type { CommandContext } from "../../context.ts";
import type { BuildSettings } from "../../file/file-build.ts";
import type { LoadedFiles } from "../../file/read-file.ts";
import { inFile } from "./provide-images.ts";

/** Changes the declarations. @throws BlixardError with the place in the file */
export async function buildImages(context: CommandContext, files: LoadedFiles): Promise<void> {
  let builder: Builder | undefined;
  /** A web server and its worker often have the same build. */
  const paths = new Map<string, string>();
  for (const [index, { file, values, declaration }] of files.tables.entries()) {
    const { name, content } = declaration;
    const settings = values["build"] as BuildSettings | undefined;
    if (content.case !== "image" || settings === undefined) continue;
    const build = { name, directory: dirname(resolve(file)), settings };
    const key = JSON.stringify([build.directory, settings]);
    try {
      requireContext(build);
      builder ??= await findBuilder(context);
      content.value.disk = paths.get(key) ?? (await buildImage(context, builder, build));
      paths.set(key, content.value.disk);
    } catch (error) {
      context.signal.throwIfAborted();
      throw inFile(files, index, error);
    }
  }
}
