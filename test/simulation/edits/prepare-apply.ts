/**
 * Does for a simulated cluster what `blixard apply` does before it sends its request. It stands in for the parts that ask
 * a registry or Git, because those would make a seed unrepeatable. No data moves into a volume.
 */
import assert from "node:assert/strict";
import type { DescService } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import { loadCompose } from "#cli/compose/load-compose.ts";
import type { ProjectRequest } from "#cli/compose/read/load-project.ts";
import type { CommandContext } from "#cli/context.ts";
import type { FileRequest } from "#cli/commands/apply/send-files.ts";
import { STANDARD_INPUT } from "#cli/file/file-place.ts";
import type { Table } from "#cli/file/read-file.ts";
import { archiveMessagesOf } from "#cli/vm/send-mounts.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { CONTAINER_WORKLOAD, WITH_PROGRAMS } from "#model/image/image.ts";
import type { FileMount } from "#model/vm/vm-files.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { dirname } from "node:path";
import { importRequests } from "../workload/object-operations.ts";
import { IMAGES } from "./compose-file.ts";

type ClientOf = <S extends DescService>(service: S) => Client<S>;

/** Returns what `prepareApply` has made an image from: `docker://NAME`, or `build`. */
export function sourceOfImage({ commandLine }: { readonly commandLine: string }): string {
  return /\bfrom=(\S+)/.exec(commandLine)?.[1] ?? "";
}

function sourceOf({ values }: Table): string {
  return values["build"] === undefined ? String(values["source"]) : "build";
}

function foldersOf(image: Table): readonly string[] {
  return Object.entries(IMAGES).find(([name]) => sourceOf(image).startsWith(`docker://${name}:`))?.[1] ?? [];
}

/** @throws ConfigError */
export async function prepareApply(
  client: ClientOf,
  view: StoreView,
  given: ProjectRequest,
): Promise<FileRequest & { readonly notes: readonly string[] }> {
  const notes: string[] = [];
  const print = async (...lines: readonly string[]): Promise<void> => void notes.push(...lines);
  const context = { node: { client }, printer: { note: print, warn: print }, io: { environment: given.environment } };
  // Only for standard input, the command does not look for a Git repository.
  const [{ path, text }] = given.files;
  const sources = { ...given, files: [{ path: STANDARD_INPUT, text }], projectDirectory: dirname(path) } as const;
  const choice = { file: [], profile: [], envFile: [], prune: false, repeatsNotes: true, sources };
  const loaded = await loadCompose(context as unknown as CommandContext, choice, async () => []);
  const images = loaded.tables.filter(({ format }) => format.kind === "image");
  const folders = new Map(images.map((image) => [image.declaration.name, foldersOf(image)]));
  const request = { ...loaded, ...(await loaded.withImageVolumes?.(folders, new Set())) };
  const header = loaded.header ?? assert.fail("Compose files have a header");
  for (const table of request.tables) {
    const { content } = table.declaration;
    if (content.case === "image") await stageImage(client, view, table);
    // Each simulated second costs processor time.
    if (content.case === "object" && content.value.kind === "group")
      Object.assign(content.value.spec ?? {}, { canary: "0s" });
    for (const mount of (table.values["files"] ?? []) as readonly FileMount[])
      if (mount.archive !== undefined) await client(ImageService).importImage(archiveMessagesOf(mount, ""));
  }
  return { ...request, notes, header: { ...header, restart: true, stagesImages: true } };
}

/** A simulated image has no content, so its command line stands for that. */
async function stageImage(client: ClientOf, view: StoreView, table: Table): Promise<void> {
  const { declaration } = table;
  const { name } = declaration;
  Object.assign(declaration.content.value ?? {}, { disk: "" });
  const stored = view.images.get(name)?.value;
  if (stored !== undefined && sourceOfImage(stored) === sourceOf(table)) return;
  const [request = {}] = importRequests("app", "default");
  const declared = foldersOf(table).join();
  const commandLine = `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS} from=${sourceOf(table)}${declared && ` declares=${declared}`}`;
  Object.assign(request.message?.value ?? {}, { name, commandLine, source: { disk: sourceOf(table) }, isStaged: true });
  const { image } = await client(ImageService).importImage(ReadableStream.from([request]));
  declaration.importedDigest = image?.digest ?? "";
}
