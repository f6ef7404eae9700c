/** Reads the Compose files that a command names. */
import type { ApplyProblem } from "#gen/api/blixard/v1/apply_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { readTextFile } from "#config/text-files.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";
import { moveToProject } from "../file/move-to-project.ts";
import { type LoadedFiles, STANDARD_INPUT, type Table } from "../file/read-file.ts";
import { usageError } from "../usage-error.ts";
import { readVmFileInput } from "../vm/vm-input.ts";
import { convertCompose } from "./convert.ts";
import type { FoundComposeFiles } from "./find-files.ts";
import type { ProjectRequest, SourceFile } from "./read/load-project.ts";

export interface ComposeChoice extends FoundComposeFiles {
  readonly profile: readonly string[];
  readonly envFile: readonly string[];
  /** The caller has read the files already, so the other fields do not count. */
  readonly sources?: ProjectRequest | undefined;
}

type ImageVolumes = ReadonlyMap<string, readonly string[]>;

const NO_LAN =
  "unlike in Compose, the services cannot reach private addresses outside the cluster, because you lack the right private-ranges";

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
  const { envFile: envFiles, profile: profiles, searchedFolder } = choice;
  return { files: [first, ...others], environment: io.environment, envFiles, profiles, searchedFolder };
}

/** Variables and override files choose what is deployed, so each command says what they have chosen. */
export function readFilesLine(paths: readonly string[]): string {
  return `Files read: ${paths.join(", ")}`;
}

/**
 * Prints the notes.
 * @param validate returns what the cluster has against some of the tables
 * @throws BlixardError USAGE, CONFIG_UNREADABLE; ConfigError
 */
export async function loadCompose(
  context: CommandContext,
  choice: ComposeChoice & { readonly project?: string | undefined; readonly prune: boolean },
  validate: (tables: readonly Table[]) => Promise<readonly ApplyProblem[]>,
): Promise<LoadedFiles> {
  const request = await readComposeFiles(context, choice);
  const { path } = request.files[0];
  let keptGroups: ReadonlySet<string> = new Set();
  function convert(reachesLan: boolean, imageVolumes?: ImageVolumes) {
    const options = { isPrinted: false, reachesLan, imageVolumes, keptGroups };
    const { file, notes, paths, serviceNames, optionalVms } = convertCompose(request, options);
    if (file.variantProjects.length > 0)
      usageError("`in` and `only_in` are for TOML files", "Put what differs into a second Compose file.");
    const { files, movedTo } = moveToProject(path, [file], choice.project, context.io.environment);
    return { notes, paths, serviceNames, optionalVms, files, movedTo, tables: files.flatMap(({ tables }) => tables) };
  }
  const withLan = convert(true);
  // Only --prune can replace a group, and a file that was applied without that option must not begin to need it.
  if (!choice.prune) keptGroups = await findGroups(context, withLan.tables, withLan.optionalVms);
  // The right is only needed to add ranges. So a colleague who lacks it does not take them from a network that has them.
  const networks = withLan.tables.filter(({ format, values }) => format.kind === "network" && values["egress_ranges"]);
  const problems = networks.length === 0 ? [] : await validate(networks);
  const isDenied = problems.some(({ code, field }) => code === "PERMISSION_DENIED" && field.includes("egressRanges"));
  const { notes, paths, optionalVms: _vms, ...loaded } = isDenied || keptGroups.size > 0 ? convert(!isDenied) : withLan;
  await context.printer.note(readFilesLine(paths));
  await context.printer.warn(...notes, ...(isDenied ? [NO_LAN] : []));
  async function withImageVolumes(imageVolumes: ImageVolumes) {
    const { notes: all, ...next } = convert(!isDenied, imageVolumes);
    await context.printer.warn(...all.filter((note) => !notes.includes(note)));
    return next;
  }
  return { path, isFolder: false, impliesRestart: true, withImageVolumes, ...loaded };
}

/** Returns those of the names that the cluster has as groups. */
async function findGroups(
  { node }: CommandContext,
  tables: readonly Table[],
  names: ReadonlySet<string>,
): Promise<ReadonlySet<string>> {
  const found = new Set<string>();
  for (const {
    format,
    declaration: { name, project },
  } of tables) {
    if (format.kind !== "vm" || !names.has(name)) continue;
    try {
      await node.client(GroupService).getGroup({ name, project });
      found.add(name);
    } catch (error) {
      // The group or its project does not exist, or else the apply says what is wrong.
      if (fromRpcError(error).fault !== "user") throw error;
    }
  }
  return found;
}
