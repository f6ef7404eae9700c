/**
 * Makes the TOML of Compose files, and reads it like any other file. So `apply` does exactly what `convert` prints, and
 * problems of the TOML or of the cluster name the lines of the Compose file.
 */
import { basename, join } from "node:path";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { byPlace, formatProblem, type Problem } from "#config/problem.ts";
import { MAXIMUM_CONFIG_BYTES } from "#config/text-files.ts";
import type { Position } from "#config/toml-document.ts";
import { fileError, type ParsedFile, parseFile } from "../file/read-file.ts";
import { loadProject, type ProjectRequest } from "./read/load-project.ts";
import { Report } from "./read/value.ts";
import type { Line } from "./translate/tables.ts";
import { translate } from "./translate/translate.ts";
import { Translation, type TranslationOptions } from "./translate/translation.ts";

export interface Conversion {
  /** Its paths begin in the folder of the first Compose file. */
  readonly toml: string;
  readonly file: ParsedFile;
  readonly notes: readonly string[];
  /** See `Project`. */
  readonly paths: readonly string[];
  /** Has the notes that an apply shows only once, each with a text that stays the same when its line moves. */
  readonly explanations: ReadonlyMap<string, string>;
  readonly services: readonly StackService[];
  /** See `Translation` for these three. */
  readonly prefix: string;
  readonly addresses: ReadonlySet<string>;
  readonly needsImageVolumes: boolean;
}

/** @throws ConfigError with all problems */
export function convertCompose(request: ProjectRequest, options: TranslationOptions): Conversion {
  const [{ path }] = request.files;
  const report = new Report();
  const project = loadProject(request, report);
  // After a mistake in the YAML, everything would be missing.
  if (project.root.entries?.size === 0 && report.problems.length > 0) throw fileError(path, report.problems);
  const translation = new Translation(project, report, options);
  const translated = translate(translation);
  const lines: Line[] = [];
  let length = 0;
  for (const line of translated.lines) {
    length += line.text.length + 1;
    if (length > MAXIMUM_CONFIG_BYTES) {
      report.refuse(line.origin, "the project needs more than 1 MiB as TOML. Use several projects.");
      throw fileError(path, report.problems);
    }
    lines.push(line);
  }
  const toml = lines.map(({ text }) => `${text}\n`).join("");
  const originAt = ({ line }: Position) => lines[line - 1]?.origin ?? project.root;
  // The paths in the TOML begin in the folder of its file.
  const tomlPath = request.projectDirectory === undefined ? path : join(request.projectDirectory, basename(path));
  const file = parseFile(tomlPath, toml, { ...project.variables, ...Object.fromEntries(translation.madeVariables) });
  const relocated = (problem: Problem): Problem => {
    const { place, key } = problem.place.kind === "file" ? originAt(problem.place) : project.root;
    return { ...problem, place, ...(key !== "" && { key }) };
  };
  const problems = [...report.problems, ...file.problems.map(relocated)];
  if (problems.length > 0) throw fileError(path, problems);
  const innerFolders = Map.groupBy(translation.innerFolders, ({ volume }) => volume);
  const tables = file.tables.map((table) => ({
    ...table,
    placeAt: (position: Position) => originAt(position).place,
    ...(table.format.kind === "volume" && { innerFolders: innerFolders.get(table.declaration.name) ?? [] }),
  }));
  // The others advise on the TOML, which the user has not written.
  const warnings = file.warnings.filter((warning) => !warning.startsWith(`${tomlPath}:`));
  const explanations = report.notes.filter((note) => !report.isLasting(note));
  return {
    toml,
    file: { ...file, tables },
    paths: project.paths,
    prefix: translation.prefix,
    addresses: translation.addresses,
    needsImageVolumes: translation.needsImageVolumes,
    services: translated.services,
    explanations: new Map(explanations.map((note) => [formatProblem(note), `${note.key} ${note.message}`])),
    notes: [...report.notes.toSorted(byPlace).map(formatProblem), ...warnings],
  };
}
