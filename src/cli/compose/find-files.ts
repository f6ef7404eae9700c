/**
 * Finds out whether a command is meant for Compose files, and for which. It does not load the reader.
 *
 *   files of -f ─► else COMPOSE_FILE of the shell ─► else that of .env ─► else compose.yaml and its override file
 */
import { existsSync, readdirSync, statSync } from "node:fs";
import { basename, delimiter, isAbsolute, join, resolve, sep } from "node:path";
import { unlessThrown } from "#base/errors.ts";
import type { Environment } from "#config/paths.ts";
import { anyText, repeated, textOption } from "../command.ts";
import { usageError } from "../usage-error.ts";
import { readEnvFiles } from "../vm/env-file.ts";
import { findEnvFiles } from "./find-env-files.ts";

export const composeOptions = {
  projectName: textOption(
    "NAME",
    "Name of the stack, instead of the one that a Compose file or its folder gives. A second name runs the file a second time.",
    { short: "p" },
  ),
  profile: repeated("NAME", "Also use the services of this profile of a Compose file.", anyText),
  envFile: repeated("FILE", "Read the variables of a Compose file from this file, instead of from .env.", anyText, {
    complete: "file",
  }),
};

interface FileOptions {
  /** Files, one folder, or none for the working directory. */
  readonly file: readonly string[];
  readonly envFile: readonly string[];
}

export interface FoundComposeFiles {
  readonly file: readonly string[];
  /** The files were looked for here, because the command names none. */
  readonly searchedFolder?: string;
}

/** Compose takes the first that exists. */
const USUAL_NAMES = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES = ["compose", "docker-compose"].flatMap((stem) => [
  `${stem}.override.yml`,
  `${stem}.override.yaml`,
]);
const FILE_VARIABLE = "COMPOSE_FILE";

function isFolder(path: string): boolean {
  return unlessThrown(() => statSync(path))?.isDirectory() === true;
}

/** As in Compose, the override file counts only if no file is named. */
function usualFilesIn(folder: string): readonly string[] {
  const [main, override] = [USUAL_NAMES, OVERRIDE_NAMES].map((names) =>
    names.map((name) => join(folder, name)).find(existsSync),
  );
  return main === undefined ? [] : override === undefined ? [main] : [main, override];
}

/** Returns undefined if the variable is not set. It never falls back to the usual files, which are for development. */
function listedFilesIn(folder: string, variables: Environment): readonly string[] | undefined {
  const names = variables[FILE_VARIABLE]?.split(variables["COMPOSE_PATH_SEPARATOR"] || delimiter).filter(Boolean);
  if (names?.length === 0) usageError(`${FILE_VARIABLE} is empty`, "Name the Compose files in it, or remove it.");
  return names?.map((name) => {
    const path = name === "-" || isAbsolute(name) ? name : join(folder, name);
    if (path === "-" || existsSync(path)) return path;
    return usageError(
      `${FILE_VARIABLE} names ${path}, which does not exist`,
      `Correct it in the shell or in .env. It separates files with "${delimiter}", or with COMPOSE_PATH_SEPARATOR.`,
    );
  });
}

/** Takes every file for a Compose file. A folder is read as if the command ran in it. @throws BlixardError USAGE */
export function expandComposeFiles({ file, envFile }: FileOptions, environment: Environment): FoundComposeFiles {
  const [folder = ".", second] = file;
  if (second !== undefined || !isFolder(folder)) return { file };
  const envFiles = findEnvFiles({ environment, envFiles: envFile }, [folder]).flat();
  // The reader of the project reads these files too, and prints their warnings.
  const variables = readEnvFiles(envFiles, { directory: ".", environment, warn: () => undefined });
  const listed = listedFilesIn(folder, { ...variables, ...environment });
  const isElsewhere = listed?.every((path) => !resolve(path).startsWith(join(resolve(folder), sep))) === true;
  if (file.length > 0 && environment[FILE_VARIABLE] !== undefined && isElsewhere)
    usageError(`${FILE_VARIABLE} of the shell names no file of ${folder}`, "Unset it, or name the files with -f.");
  return { file: listed ?? usualFilesIn(folder), searchedFolder: folder };
}

/** Returns none if the paths mean TOML. @throws BlixardError USAGE */
export function findComposeFiles(options: FileOptions, environment: Environment): FoundComposeFiles {
  const isYaml = (path: string): boolean => /\.(?:ya?ml|json)(?!.*\.toml$)(?:\.|$)/i.test(basename(path));
  const [first, second] = options.file;
  if (second !== undefined && !options.file.every(isYaml))
    usageError("only Compose files can be given several times", "Put TOML files into one folder, and give that.");
  const isToml =
    first !== undefined &&
    (isFolder(first) ? readdirSync(first).some((name) => /\.toml$/i.test(name)) : !isYaml(first));
  return isToml ? { file: [] } : expandComposeFiles(options, environment);
}
