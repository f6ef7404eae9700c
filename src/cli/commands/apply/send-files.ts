/** `diff` and `apply` share this code: their options, the request, and its problems as places in the files. */
import { create, type DescMessage, type MessageShape, toBinary } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  ApplyHeaderSchema,
  type ApplyPlan,
  type ApplyProblem,
  ApplyService,
  DeclarationSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { StackServiceSchema } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { formatPlace, MAXIMUM_SHOWN_PROBLEMS } from "#config/problem.ts";
import { countText } from "#view/counts.ts";
import { anyText, flag, type OptionValues, repeated } from "../../command.ts";
import { composeOptions, findComposeFiles } from "../../compose/find-files.ts";
import type { LoadChoice } from "../../compose/load-compose.ts";
import type { CommandContext } from "../../context.ts";
import { fileError, keyOf, type LoadedFiles, loadFiles, placeOf, withHint } from "../../file/read-file.ts";
import { findPlace, placeOfInput, STANDARD_INPUT } from "../../file/file-place.ts";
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

export type FileChoice = Omit<OptionValues<typeof fileOptions>, "projectName"> &
  Pick<LoadChoice, "sources" | "projectName" | "only" | "repeatsNotes">;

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
  if (loaded.header !== undefined) return { ...loaded, header: { ...loaded.header, prune } };
  const [set = "", otherSet] = new Set(files.flatMap((each) => each.set ?? []));
  if (otherSet !== undefined) usageError(`${path} has the sets "${set}" and "${otherSet}"`, "Give a folder one set.");
  const isInput = path === STANDARD_INPUT && options.file[0] === "-";
  if (isInput && prune && set === "") {
    usageError("--prune cannot know what the standard input has created before", 'Begin it with `set = "NAME"`.');
  }
  const place = isInput ? placeOfInput : await findPlace(path, isFolder, loaded.movedTo);
  return { ...loaded, header: create(ApplyHeaderSchema, { ...place, set, prune }) };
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
  if (profile.length + envFile.length > 0 || options.projectName !== undefined)
    usageError(
      "--profile, --env-file and --project-name are for Compose files",
      "Leave them out, or give a file such as compose.yaml.",
    );
  return loadFiles(file[0] ?? usageError("there is no file", "Give a file or a folder with -f."), context, project);
}

/** The messages of a request. */
export async function* messagesOf(
  { tables, services = [] }: Pick<LoadedFiles, "tables" | "services">,
  header: ApplyHeader,
) {
  yield { message: { case: "header", value: header } } as const;
  for (const items of inBatches(
    DeclarationSchema,
    tables.map(({ declaration }) => declaration),
  ))
    yield { message: { case: "declarations", value: { items } } } as const;
  for (const some of inBatches(StackServiceSchema, services))
    yield { message: { case: "declarations", value: { services: some } } } as const;
}

function* inBatches<Schema extends DescMessage>(schema: Schema, all: readonly MessageShape<Schema>[]) {
  let batch: MessageShape<Schema>[] = [];
  let bytes = 0;
  for (const item of all) {
    const { length } = toBinary(schema, item);
    if (bytes + length > BATCH_BYTES && batch.length > 0) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(item);
    bytes += length;
  }
  if (batch.length > 0) yield batch;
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
