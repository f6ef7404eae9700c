/** Reads the texts of the Compose files that a command names. */
import { readTextFile } from "#config/text-files.ts";
import type { CommandContext } from "../context.ts";
import { STANDARD_INPUT } from "../file/file-place.ts";
import { usageError } from "../usage-error.ts";
import { readVmFileInput } from "../vm/vm-input.ts";
import type { FoundComposeFiles } from "./find-files.ts";
import type { ProjectRequest, SourceFile } from "./read/load-project.ts";

export interface ComposeChoice extends FoundComposeFiles {
  readonly profile: readonly string[];
  readonly envFile: readonly string[];
  readonly projectName?: string | undefined;
  /** The caller has read the files already, so the fields above do not count. */
  readonly sources?: ProjectRequest | undefined;
  /** The project of the cluster that `--project` names. */
  readonly project?: string | undefined;
}

/** @throws BlixardError USAGE, CONFIG_UNREADABLE */
export async function readComposeFiles({ io, signal }: CommandContext, choice: ComposeChoice): Promise<ProjectRequest> {
  if (choice.sources !== undefined) return choice.sources;
  const files: SourceFile[] = [];
  for (const path of choice.file) {
    files.push(
      path === "-"
        ? { path: STANDARD_INPUT, text: await readVmFileInput(io.stdin, signal) }
        : { path, text: await readTextFile(path, { expected: "a Compose file", signal }) },
    );
  }
  const [first = usageError("there is no compose.yaml", "Give a Compose file with -f."), ...others] = files;
  const { envFile: envFiles, profile: profiles, searchedFolder, projectName } = choice;
  return { files: [first, ...others], environment: io.environment, envFiles, profiles, searchedFolder, projectName };
}

/** Variables and override files choose what is deployed, so each command says what they have chosen. */
export function readFilesLine(paths: readonly string[]): string {
  return `Files read: ${paths.join(", ")}`;
}
