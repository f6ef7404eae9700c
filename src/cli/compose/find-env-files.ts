/** Chooses the files from which a Compose project takes its variables. Source: cmd/compose/compose.go of docker/compose. */
import { statSync } from "node:fs";
import { homedir } from "node:os";
import { resolve } from "node:path";
import { unlessThrown } from "#base/errors.ts";
import type { Environment } from "#config/paths.ts";
import { usageError } from "../usage-error.ts";

export interface EnvFileChoice {
  /** Those of the shell. */
  readonly environment: Environment;
  /** Those of `--env-file`. */
  readonly envFiles: readonly string[];
}

const DISABLE_VARIABLE = "COMPOSE_DISABLE_ENV_FILE";

/**
 * Returns groups of absolute paths. Within a group, a later file overrides an earlier one. A later group only adds what is
 * still unset.
 * @param folders each may have a `.env`
 * @throws BlixardError USAGE
 */
export function findEnvFiles(choice: EnvFileChoice, folders: readonly string[]): readonly (readonly string[])[] {
  const { environment, envFiles } = choice;
  const named = envFiles.length > 0 ? envFiles : (environment["COMPOSE_ENV_FILES"] ?? "").split(",").filter(Boolean);
  if (named.length > 0) return [named.map((path) => resolve(path.replace(/^~(?=[\\/])/, () => homedir())))];
  if (isDefaultDisabled(environment)) return [];
  return Array.from(new Set(folders.map((folder) => resolve(folder))), defaultEnvFileIn);
}

/** A folder with this name is usually a virtual environment of Python. */
export function defaultEnvFileIn(folder: string): readonly string[] {
  const path = resolve(folder, ".env");
  return unlessThrown(() => statSync(path))?.isDirectory() === false ? [path] : [];
}

function isDefaultDisabled(environment: Environment): boolean {
  const given = environment[DISABLE_VARIABLE] ?? "";
  if (!/^(?:[01tf]|true|false|)$/i.test(given))
    usageError(`${DISABLE_VARIABLE} is neither true nor false`, "Set it to true, false, 1 or 0.");
  return /^[1t]/i.test(given);
}
