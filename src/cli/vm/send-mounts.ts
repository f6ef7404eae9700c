/** Sends the archives of mounted files that the cluster lacks. Call it before a request with their settings. */
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { type FileMount, MAXIMUM_MOUNTS } from "#model/vm/vm-files.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";
import { waitForAnswer } from "../wait.ts";
import { packArchive } from "./read-mount.ts";

/** The node takes at most this much in a message. */
const PIECE_BYTES = 2 ** 20;

interface Table {
  readonly declaration: { readonly project: string };
  readonly values: Readonly<Record<string, unknown>>;
}

/** @throws as `sendMounts` */
export async function sendDeclaredMounts(context: CommandContext, tables: readonly Table[]): Promise<void> {
  for (const [project, own] of Map.groupBy(tables, ({ declaration }) => declaration.project)) {
    await using node = project === "" ? undefined : context.node.inProject(project);
    const mounts = own.flatMap(({ values }) => (values["files"] ?? []) as readonly FileMount[]);
    await sendMounts({ ...context, node: node ?? context.node }, mounts);
  }
}

/** @throws BlixardError FILE_UNUSABLE; errors of the node */
export async function sendMounts(context: CommandContext, mounts: readonly FileMount[] = []): Promise<void> {
  const byDigest = new Map(mounts.flatMap((mount) => (mount.archive ? [[mount.archive.digest, mount] as const] : [])));
  if (byDigest.size === 0) return;
  const images = context.node.client(ImageService);
  const digests = [...byDigest.keys()];
  const stored = new Set<string>();
  while (digests.length > 0) {
    const found = await images.listReusableFiles({ archiveDigests: digests.splice(0, MAXIMUM_MOUNTS) });
    for (const digest of found.archiveDigests) stored.add(digest);
  }
  for (const [digest, mount] of byDigest) {
    if (stored.has(digest)) continue;
    const operationId = context.io.randomHex(16);
    const { image } = await waitForAnswer(context, mount.path, (call) =>
      images.importImage(archiveMessagesOf(mount, operationId), call),
    ).catch((error: unknown) => {
      // The node has got another number of bytes than were announced.
      throw fromRpcError(error).code === "IMAGE_INVALID" ? hasChanged(mount, error) : error;
    });
    if (image?.digest !== digest) throw hasChanged(mount);
  }
}

function hasChanged({ source }: FileMount, cause?: unknown): BlixardError {
  return new BlixardError("FILE_UNUSABLE", `${source} has changed while it was sent`, {
    cause,
    hint: "Run the command again when nothing writes to it. For data, use a volume.",
  });
}

export async function* archiveMessagesOf(
  { source = "", archive, sender, entries: [whole] }: FileMount,
  operationId: string,
) {
  if (archive === undefined || whole === undefined) return;
  const files = [{ role: ImageFileRole.FILES, sizeBytes: BigInt(archive.sizeBytes) }];
  yield { message: { case: "header", value: { files, operationId } } } as const;
  for await (const value of inEqualPieces(packArchive(source, whole, sender)))
    yield { message: { case: "data", value } } as const;
}

export async function* inEqualPieces(pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  let [full, length] = [Buffer.alloc(PIECE_BYTES), 0];
  for await (const piece of pieces) {
    for (let start = 0; start < piece.length;) {
      const part = piece.subarray(start, start + PIECE_BYTES - length);
      full.set(part, length);
      start += part.length;
      length += part.length;
      if (length < PIECE_BYTES) continue;
      yield full;
      [full, length] = [Buffer.alloc(PIECE_BYTES), 0];
    }
  }
  if (length > 0) yield full.subarray(0, length);
}
