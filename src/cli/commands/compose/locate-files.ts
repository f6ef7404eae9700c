/** Finds the Compose files of a command, and the variables around them. It does not load the reader of YAML. */
import { dirname, relative, resolve } from "node:path";
import type { Environment } from "#config/paths.ts";
import { findEnvFiles } from "../../compose/find-env-files.ts";
import { expandComposeFiles, type FoundComposeFiles } from "../../compose/find-files.ts";
import { readEnvFiles } from "../../vm/env-file.ts";
import type { GlobalOptions } from "./options.ts";

export interface LocatedFiles extends FoundComposeFiles {
  /** The folder of the project. */
  readonly directory: string;
  /** Those of the shell and of `.env`. */
  readonly variables: Environment;
}

/** The result has no file if none was found. @throws BlixardError USAGE */
export function locateFiles(options: GlobalOptions, environment: Environment): LocatedFiles {
  const found = search(options, environment);
  const directory = resolve(options.projectDirectory ?? dirname(found.file[0] ?? "."));
  const groups = findEnvFiles({ environment, envFiles: options.envFile }, [
    found.searchedFolder ?? directory,
    directory,
  ]);
  // The reader of the project reads these files too, and prints their warnings.
  const variables = groups.reduce(
    (outer, paths) => ({
      ...readEnvFiles(paths, { directory: ".", environment: outer, warn: () => undefined }),
      ...outer,
    }),
    environment,
  );
  return { ...found, directory, variables };
}

/** Unlike `blixard apply`, Compose also looks in the folders above. */
function search({ file, envFile, projectDirectory = "." }: GlobalOptions, environment: Environment): FoundComposeFiles {
  if (file.length > 0 || environment["COMPOSE_FILE"] !== undefined)
    return expandComposeFiles({ file, envFile }, environment);
  for (let folder = resolve(projectDirectory); ; folder = dirname(folder)) {
    const found = expandComposeFiles({ file: [relative(".", folder) || "."], envFile }, environment);
    if (found.file.length > 0) return found;
    if (folder === dirname(folder)) return { file: [] };
  }
}
