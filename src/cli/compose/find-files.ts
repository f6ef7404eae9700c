/** Finds out whether a command is meant for Compose files, and for which. It does not load the reader. */
import { existsSync, readdirSync, statSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { unlessThrown } from "#base/errors.ts";
import type { Environment } from "#config/paths.ts";
import { anyText, repeated } from "../command.ts";
import { usageError } from "../usage-error.ts";

export const composeOptions = {
  profile: repeated("NAME", "Also use the services of this profile of a Compose file.", anyText),
  envFile: repeated("FILE", "Read the variables of a Compose file from this file, instead of from .env.", anyText, {
    complete: "file",
  }),
};

/** Compose takes the first that exists. */
const USUAL_NAMES = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES = USUAL_NAMES.map((name) => name.replace(".", ".override."));

function isFolder(path: string): boolean {
  return unlessThrown(() => statSync(path))?.isDirectory() === true;
}

/** As in Compose, the override file counts only if no file is named. */
function composeFilesIn(folder: string): readonly string[] {
  const [main, override] = [USUAL_NAMES, OVERRIDE_NAMES].map((names) =>
    names.map((name) => join(folder, name)).find(existsSync),
  );
  return main === undefined ? [] : override === undefined ? [main] : [main, override];
}

/** Takes every file for a Compose file. @param paths files, one folder, or none for the working directory */
export function expandComposeFiles(paths: readonly string[], environment: Environment): readonly string[] {
  const [first, second] = paths;
  if (first === undefined) return environment["COMPOSE_FILE"]?.split(delimiter).filter(Boolean) ?? composeFilesIn(".");
  return second === undefined && isFolder(first) ? composeFilesIn(first) : paths;
}

/** Returns none if the paths mean TOML. @throws BlixardError USAGE */
export function findComposeFiles(paths: readonly string[], environment: Environment): readonly string[] {
  const isYaml = (path: string): boolean => /\.(?:ya?ml|json)(?!.*\.toml$)(?:\.|$)/i.test(basename(path));
  const [first, second] = paths;
  if (second !== undefined && !paths.every(isYaml))
    usageError("only Compose files can be given several times", "Put TOML files into one folder, and give that.");
  const isToml =
    first !== undefined &&
    (isFolder(first) ? readdirSync(first).some((name) => /\.toml$/i.test(name)) : !isYaml(first));
  return isToml ? [] : expandComposeFiles(paths, environment);
}
