/** Reads files like the configuration: all problems at once, with line and column. */
import { readdir, stat } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { create } from "@bufbuild/protobuf";
import { type ApplyHeader, type Declaration, DeclarationSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError, messageWithHint, toBlixardError } from "#base/errors.ts";
import type { Environment } from "#config/paths.ts";
import { ConfigError, formatProblem, type Place, type Problem } from "#config/problem.ts";
import { expandText, readTable } from "#config/read-section.ts";
import { optional, type SectionKeys } from "#config/schema-types.ts";
import { readSubstituteOrGzip, readTextFile } from "#config/text-files.ts";
import { parseTomlDocument, type Position, type TomlNode, type TomlTable } from "#config/toml-document.ts";
import { escapeReferences, isSecretReference } from "#model/applied.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { keyOfPair } from "#model/names.ts";
import { withFittingMounts } from "#model/vm/vm-files.ts";
import type { CommandContext } from "../context.ts";
import { usageError } from "../usage-error.ts";
import { readVmFileInput } from "../vm/vm-input.ts";
import { type EnvFileContext, readEnvFiles, withEnvFiles } from "../vm/env-file.ts";
import { fileKeys, type TableFormat, tableFormats, type TableValues, vmDraftOf } from "./file-format.ts";
import { STANDARD_INPUT } from "./file-place.ts";
import type { FileKey } from "./file-keys.ts";
import { writtenVariables } from "./file-variables.ts";
import { moveToProject } from "./move-to-project.ts";
import { createVariantReader } from "./project-variants.ts";
import type { ProgramValues } from "./file-programs.ts";
import { withPrograms } from "../vm/vm-draft.ts";
import { forProgram } from "#model/program-names.ts";
import { findHiddenTexts } from "./hidden-texts.ts";
import { markCredentials } from "../vm/mark-credentials.ts";

/** One `[[table]]`. */
export interface Table {
  readonly file: string;
  readonly format: TableFormat;
  readonly node: TomlTable;
  readonly values: TableValues;
  /** Its name is empty if the table has none. */
  readonly declaration: Declaration;
  /** A table that was made from a Compose file has its places there. */
  readonly placeAt?: (position: Position) => Place;
  /** Only a volume of a Compose file has these. */
  readonly innerFolders?: readonly InnerFolder[];
}

/** An image declares this folder, and its service mounts a volume above it. */
export interface InnerFolder {
  readonly volume: string;
  /** It is relative to the top of the volume. */
  readonly folder: string;
  readonly service: string;
  /** The service has it at this path. */
  readonly path: string;
}

export interface ParsedFile {
  readonly set: string | undefined;
  readonly defaultProject: string | undefined;
  /** `in` and `only_in` name these. */
  readonly variantProjects: readonly string[];
  /** Those of the shell and of `env_file`. */
  readonly variables: Environment;
  readonly tables: readonly Table[];
  readonly problems: readonly Problem[];
  readonly warnings: readonly string[];
}

export interface LoadedFiles {
  /** The path as the user wrote it. */
  readonly path: string;
  readonly isFolder: boolean;
  /** As `docker compose up` does, an apply of Compose files restarts what has changed. */
  readonly impliesRestart?: boolean;
  /** Only Compose files have these two. The header names their stack, and has no flags. */
  readonly services?: readonly StackService[];
  readonly header?: ApplyHeader;
  /** The VMs, groups and jobs of the services that the apply prepares. See `ServiceSelection`. */
  readonly preparedTables?: readonly Table[];
  /**
   * Translates Compose files again, with the folders that each image declares with `VOLUME`, and the images that have a
   * `HEALTHCHECK`. Undefined: nothing changes.
   * @throws ConfigError
   */
  readonly withImageVolumes?: (
    folders: ReadonlyMap<string, readonly string[]>,
    checkedImages: ReadonlySet<string>,
  ) => Promise<Pick<LoadedFiles, "files" | "tables" | "services" | "preparedTables"> | undefined>;
  /** It is set if the files were written for another project. */
  readonly movedTo?: string | undefined;
  readonly files: readonly ParsedFile[];
  readonly tables: readonly Table[];
}

export const MAXIMUM_FILES = 1000;
const USE_A_SECRET =
  'a variable from a reference is not shown, but it is not protected like a secret. A password belongs in one: secrets = { NAME = "name-of-the-secret" }';

const sectionOf = (keys: readonly FileKey[]): SectionKeys =>
  Object.fromEntries(keys.map((key) => [key.name, optional(key.kind, key.description)]));
const sections = new Map(tableFormats.map((format) => [format, sectionOf(format.keys)]));

/**
 * Reads a file, the `.toml` files directly in a folder, or the standard input (`-`). Prints warnings.
 * @param project that of `--project`
 * @throws BlixardError CONFIG_UNREADABLE, USAGE; ConfigError
 */
export async function loadFiles(
  path: string,
  { io, printer, signal }: CommandContext,
  project?: string,
): Promise<LoadedFiles> {
  const isFolder = path !== "-" && (await stat(path).catch(() => undefined))?.isDirectory() === true;
  const parsed: ParsedFile[] = [];
  const parse = (file: string, text: string): void => void parsed.push(parseFile(file, text, io.environment, project));
  if (path === "-") parse(STANDARD_INPUT, await readVmFileInput(io.stdin, signal));
  else {
    for (const file of isFolder ? await listFolder(path) : [path]) {
      parse(file, await readTextFile(file, { expected: "a TOML file", signal }));
    }
  }
  const shown = path === "-" ? STANDARD_INPUT : path;
  const problems = parsed.flatMap((file) => file.problems);
  if (problems.length > 0) throw fileError(shown, problems);
  const { files, movedTo, warnings } = moveToProject(shown, parsed, project, io.environment);
  await printer.warn(...files.flatMap((file) => file.warnings), ...warnings);
  return { path: shown, isFolder, movedTo, files, tables: files.flatMap((file) => file.tables) };
}

export function fileError(path: string, problems: readonly Problem[]): ConfigError {
  return new ConfigError(path, problems, "Fix the problems above. Nothing was changed.");
}

/** Skips hidden files, which editors leave behind. */
async function listFolder(path: string): Promise<readonly string[]> {
  const names = (await readdir(path)).filter((name) => /^[^.].*\.toml$/is.test(name));
  if (names.length === 0)
    usageError(
      `the folder ${path} has no TOML file`,
      "Only files that end in .toml are read, and not those in its subfolders.",
    );
  if (names.length > MAXIMUM_FILES) usageError(`${path} has ${names.length} files`, `Use at most ${MAXIMUM_FILES}.`);
  return names.toSorted().map((name) => join(path, name));
}

/** Never throws because of the text's content. @param chosenProject that of `--project` */
export function parseFile(file: string, text: string, shell: Environment, chosenProject?: string): ParsedFile {
  const document = parseTomlDocument(file, text);
  const problems = [...document.problems];
  const warnings = document.warnings.map(formatProblem);
  const baseDirectory = dirname(resolve(file));
  const warn = (warning: string): void => void (warnings.includes(warning) || warnings.push(warning));
  let environment = shell;
  const reading = { file, baseDirectory, readSubstitute: readSubstituteOrGzip, subject: "", problems };
  const read = (node: TomlTable, keys: SectionKeys, where: string): TableValues => {
    const values = readTable(node, keys, { ...reading, environment, where, warnings: [] });
    return Object.fromEntries(values.entries().map(([key, { value }]) => [key, value]));
  };
  const entries = document.structureKnown ? [...document.root.entries] : [];
  const formatOf = (name: string): TableFormat | undefined => tableFormats.find(({ kind }) => kind === name);
  const top = { ...document.root, entries: new Map(entries.filter(([name]) => formatOf(name) === undefined)) };
  const kinds = tableFormats.map(({ kind }) => `[[${kind}]]`).join(", ");
  const topValues = read(top, sectionOf(fileKeys), `outside of ${kinds}`);
  const { set, default_project: defaultProject } = topValues as Partial<Record<string, string>>;
  const envFiles = topValues["env_file"] as readonly string[] | undefined;
  try {
    environment = { ...readEnvFiles(envFiles ?? [], { directory: baseDirectory, environment, warn }), ...shell };
  } catch (error) {
    problems.push({ place: at(file, top.entries.get("env_file")?.keyAt ?? top.at), message: messageWithHint(error) });
  }

  function readObject(format: TableFormat, node: TomlTable): readonly Table[] {
    const count = format.kind === "vm" ? node.entries.get("count") : undefined;
    if (count !== undefined) {
      problems.push({
        place: at(file, count.keyAt),
        message: "a [[vm]] is one VM. For a count, write [[group]] in its place",
      });
      return [];
    }
    const known = problems.length;
    const own = read(node, sections.get(format) ?? {}, `in [[${format.kind}]]`);
    if (problems.length > known) return [];
    try {
      const unmarked = withFittingMounts(withAllVariables(own, { directory: baseDirectory, environment, warn }));
      const variables = [...variablesOf(node, own), ...variablesOfPrograms(node, own)];
      const hiddenTexts = findHiddenTexts(node, format.keys);
      const texts = writtenTextsOf(node, variables, hiddenTexts);
      const expand = (text: string): string => expandText(text, { ...reading, environment }).text;
      const marks = format.keys.some(({ name }) => name === "environment")
        ? markCredentials(vmDraftOf(unmarked), { environment, expand, written: texts })
        : {};
      const values = { ...unmarked, ...marks };
      const { name = "", project = defaultProject ?? "", after = {} } = values as Partial<Declaration>;
      const content = format.toContent(values, baseDirectory);
      const declaration = create(DeclarationSchema, {
        name,
        project,
        content,
        after,
        file: basename(file),
        secretReferences: secretReferencesOf(texts),
        hiddenTexts: [...hiddenTexts.keys()],
        credentialMarks:
          content.case === "object" ? [...forOlderPeers("hiddenCredentials", marks.credentialMarks ?? [])] : [],
        literalVariables: variables.filter(({ isLiteral }) => isLiteral).map((variable) => variable.name),
      });
      if (envFiles === undefined && variables.some(({ isLiteral }) => !isLiteral))
        warnings.push(formatProblem({ place: placeOf({ file, format, node }, "environment"), message: USE_A_SECRET }));
      return [{ file, format, node, values, declaration }];
    } catch (error) {
      const { message, hint, field = "network" } = toBlixardError(error);
      problems.push({ place: placeOf({ file, format, node }, field), message: withHint(message, hint) });
      return [];
    }
  }

  const variants = createVariantReader(chosenProject ?? defaultProject ?? shell["BLIXARD_PROJECT"], file, problems);
  const tables = entries.flatMap(([name, { keyAt, node }]) => {
    const format = formatOf(name);
    if (format === undefined) return [];
    const items = node.kind === "array" ? node.items : undefined;
    if (items?.every((item) => item.kind === "table"))
      return variants.choose(items, format.keys).flatMap((item) => readObject(format, item));
    const other =
      name === "project" && node.kind === "string" ? ". For the project of all objects, write default_project" : "";
    problems.push({ place: at(file, keyAt), message: `expected [[${name}]], one table for each ${name}${other}` });
    return [];
  });
  return {
    set,
    defaultProject,
    variantProjects: [...variants.projects],
    variables: environment,
    tables,
    problems,
    warnings,
  };
}

function programsOf(values: TableValues): readonly (readonly [string, ProgramValues])[] {
  return Object.entries((values["programs"] ?? {}) as Record<string, ProgramValues>);
}

/** Adds those of env files and of further programs. @throws BlixardError USAGE, INVALID_ARGUMENT */
function withAllVariables(values: TableValues, context: EnvFileContext): TableValues {
  const programs = programsOf(values).map(([name, program]) => ({
    ...withVariablesOfFiles({ ...program, env_file: program.envFile }, context),
    name,
  }));
  return withPrograms({ ...withVariablesOfFiles(values, context), programs: undefined }, programs);
}

/** Their variables do not count as literal, so plans and exports hide them. @throws BlixardError USAGE */
function withVariablesOfFiles(values: TableValues, context: EnvFileContext): TableValues {
  const { environment = [], env_file: paths } = values as Partial<Record<string, readonly string[]>>;
  try {
    return paths === undefined ? values : { ...values, environment: withEnvFiles(environment, paths, context) };
  } catch (error) {
    const { code, message, hint } = toBlixardError(error);
    throw new BlixardError(code, message, { hint, field: "environment.env_file" });
  }
}

export function withHint(message: string, hint: string | undefined): string {
  return hint === undefined || hint === "" ? message : `${message}. ${hint}`;
}

/** The key that a field of the request comes from, if the table has it. @param field for example `spec.disks[0].name` */
export function keyOf({ format, node }: Pick<Table, "format" | "node">, field: string): FileKey | undefined {
  const [name] = field.replace(/^spec\.(?:vm\.)?/, "").split(/[.[]/, 1);
  const given = format.keys.filter((key) => key.field === name && node.entries.has(key.name));
  const part = field.includes(".ports") ? "publish" : field.split(".").at(-1);
  return given.find((key) => key.name === part) ?? given[0];
}

/** Returns the place of the field's key, or else that of the table. */
export function placeOf(table: Pick<Table, "file" | "format" | "node" | "placeAt">, field: string): Place {
  const { file, node, placeAt = (position) => at(file, position) } = table;
  return placeAt(node.entries.get(keyOf(table, field)?.name ?? "")?.keyAt ?? node.at);
}

function at(file: string, position: Position): Place {
  return { kind: "file", file, ...position };
}

/** Returns only values that are one whole reference, because text around a reference may be a secret too. */
function secretReferencesOf(texts: ReadonlyMap<string, string>): Record<string, string> {
  return Object.fromEntries(texts.entries().filter(([, value]) => isSecretReference(value)));
}

/** Returns the user data, the variables and the commands with references, as the table has them. */
function writtenTextsOf(
  table: TomlTable,
  variables: readonly Variable[],
  hiddenTexts: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> {
  const named = variables.filter(({ name, text }) => text.startsWith(`${name}=`));
  return new Map([
    ["userData", written(table.entries.get("user_data")?.node)] as const,
    ...named.map(({ name, text }) => [`environment.${name}`, text.slice(name.length + 1)] as const),
    ...hiddenTexts,
  ]);
}

interface Variable {
  readonly name: string;
  /** `NAME=value` as the file has it, with its references. */
  readonly text: string;
  readonly isLiteral: boolean;
}

function variablesOf({ entries }: TomlTable, values: TableValues): readonly Variable[] {
  const texts = writtenVariables(entries.get("environment")?.node);
  return ((values["environment"] ?? []) as readonly string[]).map((variable, index) => {
    const text = texts[index] ?? "";
    return { name: keyOfPair(variable), text, isLiteral: text === escapeReferences(variable) };
  });
}

function variablesOfPrograms({ entries }: TomlTable, values: TableValues): readonly Variable[] {
  const tables = entries.get("programs")?.node;
  return programsOf(values).flatMap(([program, own]) => {
    const table = tables?.kind === "table" ? tables.entries.get(program)?.node : undefined;
    return (table?.kind === "table" ? variablesOf(table, own) : []).map(({ name, text, isLiteral }) => ({
      name: forProgram(program, name),
      text: forProgram(program, text),
      isLiteral,
    }));
  });
}

function written(node: TomlNode | undefined): string {
  return node?.kind === "string" ? node.value : "";
}
