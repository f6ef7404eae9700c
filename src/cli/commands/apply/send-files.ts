/** `diff` and `apply` share this code: their options, the request, and its problems as places in the files. */
import { hash } from "node:crypto";
import { hostname } from "node:os";
import { basename, dirname, resolve } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  ApplyHeaderSchema,
  type ApplyPlan,
  type ApplyProblem,
  ApplyService,
  type Declaration,
  DeclarationSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { formatPlace, MAXIMUM_SHOWN_PROBLEMS } from "#config/problem.ts";
import { countText } from "#view/counts.ts";
import { anyText, flag, type OptionValues, repeated } from "../../command.ts";
import { composeOptions, findComposeFiles } from "../../compose/find-files.ts";
import type { ComposeChoice } from "../../compose/load-compose.ts";
import type { CommandContext } from "../../context.ts";
import {
  fileError,
  keyOf,
  type LoadedFiles,
  loadFiles,
  placeOf,
  STANDARD_INPUT,
  withHint,
} from "../../file/read-file.ts";
import { findRepositoryPath } from "../../file/repository-path.ts";
import { nodeOptions } from "../../node-options.ts";
import { usageError } from "../../usage-error.ts";

export const fileOptions = {
  file: repeated(
    "PATH",
    "A TOML file, a Compose file, their folder, or `-` for TOML on standard input. Compose files can be repeated (default: the Compose file of this folder).",
    anyText,
    { short: "f", complete: "file" },
  ),
  ...composeOptions,
  prune: flag("Delete what an earlier apply of this file or folder created, and what it no longer declares."),
  ...nodeOptions,
};

export type FileChoice = OptionValues<typeof fileOptions> & Pick<ComposeChoice, "sources">;

export interface FileRequest extends LoadedFiles {
  readonly header: ApplyHeader;
}

/** A message may have 10,000 elements, and each takes at least two bytes. */
const BATCH_BYTES = 16_000;

/** @throws BlixardError USAGE, CONFIG_UNREADABLE; ConfigError */
export async function readRequest(context: CommandContext, options: FileChoice): Promise<FileRequest> {
  const { prune } = options;
  const loaded = await loadAnyFiles(context, options);
  const { path, files, tables, isFolder } = loaded;
  const nameless = tables.filter(({ declaration }) => declaration.name === "");
  if (nameless.length > 0) {
    throw fileError(
      path,
      nameless.map((table) => ({ place: placeOf(table, ""), message: `this [[${table.format.kind}]] needs "name"` })),
    );
  }
  const [set = "", otherSet] = new Set(files.flatMap((each) => each.set ?? []));
  if (otherSet !== undefined) usageError(`${path} has the sets "${set}" and "${otherSet}"`, "Give a folder one set.");
  const isInput = path === STANDARD_INPUT && options.file[0] === "-";
  if (isInput && prune && set === "") {
    usageError("--prune cannot know what the standard input has created before", 'Begin it with `set = "NAME"`.');
  }
  const name = isInput ? path : `${basename(resolve(path))}${isFolder ? "/" : ""}`;
  // In another project, the file counts as another one, so that neither prunes what the other has created.
  const origin = loaded.movedTo === undefined ? hostname() : `${hostname()}:${loaded.movedTo}`;
  const locate = (place: string): string => (isInput ? "" : shortHash(`${origin}:${place}`));
  const location = locate(resolve(path));
  const folderLocation = isFolder ? "" : locate(dirname(resolve(path)));
  const inRepository = isInput ? undefined : await findRepositoryPath(resolve(path), isFolder);
  const repositoryLocation = inRepository === undefined ? "" : shortHash(inRepository);
  const header = create(ApplyHeaderSchema, { name, set, location, folderLocation, repositoryLocation, prune });
  return { ...loaded, header };
}

async function loadAnyFiles(context: CommandContext, options: FileChoice): Promise<LoadedFiles> {
  const { file, profile, envFile, project } = options;
  const composeFiles = options.sources === undefined ? findComposeFiles(options, context.io.environment) : { file };
  if (options.sources !== undefined || composeFiles.file.length > 0) {
    const { loadCompose } = await import("../../compose/load-compose.ts");
    return loadCompose(context, { ...options, ...composeFiles }, async (tables) => {
      const header = create(ApplyHeaderSchema);
      return (await context.node.client(ApplyService).diff(messagesOf({ tables }, header))).plan?.problems ?? [];
    });
  }
  if (profile.length + envFile.length > 0)
    usageError(
      "--profile and --env-file are for Compose files",
      "Leave them out, or give a file such as compose.yaml.",
    );
  return loadFiles(file[0] ?? usageError("there is no file", "Give a file or a folder with -f."), context, project);
}

function shortHash(text: string): string {
  return hash("sha256", text).slice(0, 12);
}

/** The messages of a request. */
export async function* messagesOf({ tables }: Pick<LoadedFiles, "tables">, header: ApplyHeader) {
  yield { message: { case: "header", value: header } } as const;
  const batchOf = (items: Declaration[]) => ({ message: { case: "declarations", value: { items } } }) as const;
  let items: Declaration[] = [];
  let bytes = 0;
  for (const { declaration } of tables) {
    const { length } = toBinary(DeclarationSchema, declaration);
    if (bytes + length > BATCH_BYTES && items.length > 0) {
      yield batchOf(items);
      items = [];
      bytes = 0;
    }
    items.push(declaration);
    bytes += length;
  }
  if (items.length > 0) yield batchOf(items);
}

/** @throws BlixardError with the code of the first problem */
export function throwProblems(files: LoadedFiles, { problems, warnings }: ApplyPlan, hint: string): void {
  const [first] = problems;
  if (first === undefined) return;
  const count = countText(problems.length, "problem");
  const lines = problems.slice(0, MAXIMUM_SHOWN_PROBLEMS).map((problem) => `  ${problemText(files, problem)}`);
  const more = problems.length > lines.length ? ["  … and more"] : [];
  const code = Object.hasOwn(errorCodes, first.code) ? (first.code as ErrorCode) : "INVALID_ARGUMENT";
  throw new BlixardError(code, [`${files.path} has ${count}:`, ...lines, ...more].join("\n"), {
    hint: [hint, ...warnings].join(" "),
  });
}

/** `shop.toml:12:1: vm web: memory: …` */
export function problemText(
  { path, tables }: LoadedFiles,
  problem: Pick<ApplyProblem, "declaration" | "field" | "message"> & { readonly hint?: string },
): string {
  const { declaration, field, message, hint } = problem;
  const table = tables[declaration ?? -1];
  const text = withHint(message, hint);
  if (table === undefined) return `${path}: ${text}`;
  const subject = `${table.format.kind} ${table.declaration.name}`;
  return [formatPlace(placeOf(table, field)), subject, keyOf(table, field)?.name, text].filter(Boolean).join(": ");
}
