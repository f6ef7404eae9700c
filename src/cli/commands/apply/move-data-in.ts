/**
 * Sends the folder in `source` for each volume that has no data yet, and declares the volume with that archive. The cluster
 * decides again when a VM takes the volume, so nothing that this file gets wrong can replace data.
 */
import { dirname, join, resolve } from "node:path";
import { fromJson, type JsonObject, toJson } from "@bufbuild/protobuf";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { type Volume, VolumeService, type VolumeSpec, VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError, messageOf } from "#base/errors.ts";
import { approximateSize, formatSize } from "#base/quantity.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { MAXIMUM_VOLUME_ARCHIVE_BYTES } from "#model/image/file-archives.ts";
import { diskSizeLimits } from "#model/vm/vm-disk.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../../context.ts";
import type { LoadedFiles, Table } from "../../file/read-file.ts";
import { createProgress } from "../../output/progress.ts";
import { printable } from "../../output/text.ts";
import { inEqualPieces } from "../../vm/send-mounts.ts";
import { type DataFolder, hasFiles, openDataFolder } from "../../volume/data-folder.ts";
import { waitForAnswer } from "../../wait.ts";
import { createByteProgress } from "../image/send-image.ts";
import { inFile } from "./provide-images.ts";

/** The file system takes the rest. */
const USABLE_SHARE = 0.8;

/** Changes the declarations. A diff sends nothing. @throws BlixardError with the place in the file */
export async function moveDataIn(command: CommandContext, files: LoadedFiles, verb: "apply" | "diff"): Promise<void> {
  for (const [index, table] of files.tables.entries()) {
    const { project, content } = table.declaration;
    if (content.case !== "object" || table.values["source"] === undefined) continue;
    await using own = project === "" ? undefined : command.node.inProject(project);
    const spec = fromJson(VolumeSpecSchema, content.value.spec ?? {});
    try {
      const next = await withSource({ ...command, node: own ?? command.node }, table, spec, verb);
      content.value.spec = toJson(VolumeSpecSchema, next) as JsonObject;
    } catch (error) {
      command.signal.throwIfAborted();
      throw inFile(files, index, explain(error));
    }
  }
}

async function withSource(context: CommandContext, table: Table, spec: VolumeSpec, verb: "apply" | "diff") {
  const { name } = table.declaration;
  const source = table.values["source"] as string;
  const folder = resolve(dirname(table.file), source);
  const volume = await findVolume(context, name);
  if (volume?.assigned?.hasData === true) {
    // After the move, the folder may be anything, also unreadable.
    if (volume.spec?.archive === "" && (await hasFiles(folder).catch(() => false)))
      await context.printer.warn(
        printable(`volume ${name} has data of its own, so that of ${source} does not move in`),
      );
    return spec;
  }
  if (!(await hasFiles(folder))) return spec;
  await refuseMissingFolders(folder, table);
  const data = await openDataFolder(folder, context.signal);
  const sizeBytes = sizeFor(data, spec);
  await context.printer.note(
    printable(`Volume ${name} begins with the files of ${source}, ${approximateSize(data.archiveBytes)}.`),
  );
  const archive = verb === "diff" ? "" : await send(context, name, data);
  return { ...spec, sizeBytes, archive };
}

/** A database would find an empty folder, and begin with no rows. @throws BlixardError FILE_UNUSABLE */
async function refuseMissingFolders(source: string, { innerFolders = [] }: Table): Promise<void> {
  for (const { folder, service, path } of innerFolders) {
    if (await hasFiles(join(source, folder))) continue;
    const message = `it has nothing in ${folder}, although the image of service ${service} declares ${path} with VOLUME. Docker keeps that data in an anonymous volume`;
    throw new BlixardError("FILE_UNUSABLE", message, {
      hint: `\`docker inspect\` shows the folder of that volume under "Mounts". Mount a volume at ${path}, with that folder in its x-blixard.source. If it may begin empty, add "${path}" to the volumes of the service.`,
    });
  }
}

/** Its project may be missing too. */
function findVolume({ node }: CommandContext, name: string): Promise<Volume | undefined> {
  return node
    .client(VolumeService)
    .getVolume({ name })
    .catch((error: unknown) => {
      if (fromRpcError(error).code === "OBJECT_NOT_FOUND") return undefined;
      throw error;
    });
}

/** A volume that may grow begins as large as its files need. @throws BlixardError FILE_UNUSABLE */
function sizeFor({ archiveBytes, neededBytes }: DataFolder, { sizeBytes, maxSizeBytes }: VolumeSpec): bigint {
  if (archiveBytes > MAXIMUM_VOLUME_ARCHIVE_BYTES) {
    const hint = "Begin with an empty volume, and load the data through `blixard forward` or `blixard vm cp`.";
    throw new BlixardError("FILE_UNUSABLE", `it has more than ${formatSize(MAXIMUM_VOLUME_ARCHIVE_BYTES)}`, { hint });
  }
  const { multipleOf } = diskSizeLimits;
  const leastBytes = Math.ceil(neededBytes / USABLE_SHARE / multipleOf) * multipleOf;
  if (leastBytes <= sizeBytes) return sizeBytes;
  if (leastBytes <= maxSizeBytes) return BigInt(leastBytes);
  throw new BlixardError("FILE_UNUSABLE", "its files do not fit into the volume", {
    hint: `Write size = "${formatSize(leastBytes)}" or more.`,
  });
}

/** Resolves with the digest of the archive. */
async function send(context: CommandContext, name: string, data: DataFolder): Promise<string> {
  const { node, io } = context;
  using progress = createProgress(io, name);
  const report = createByteProgress(progress, "sending", io.stderr.isTerminal);
  /** The call would only say that it was cancelled. */
  let failure: unknown;
  async function* messages() {
    const files = [{ role: ImageFileRole.FILES, sizeBytes: BigInt(data.archiveBytes) }];
    yield { message: { case: "header", value: { files, operationId: io.randomHex(16) } } } as const;
    let sentBytes = 0;
    try {
      for await (const value of inEqualPieces(data.read())) {
        yield { message: { case: "data", value } } as const;
        report((sentBytes += value.length), data.archiveBytes);
      }
    } catch (error) {
      failure = error;
      throw error;
    }
  }
  const { image } = await waitForAnswer(context, name, (call) =>
    node.client(ImageService).importImage(messages(), call),
  ).catch((error: unknown) => {
    throw failure ?? error;
  });
  if (image === undefined) throw new BlixardError("INTERNAL", "the node's response has no digest");
  return image.digest;
}

function explain(error: unknown): BlixardError {
  if (error instanceof BlixardError || !/^E[A-Z]+$/.test(systemCodeOf(error) ?? "")) {
    const { code, message, hint, cause } = fromRpcError(error);
    return new BlixardError(code, message, { hint, cause, field: "source" });
  }
  return new BlixardError("FILE_UNUSABLE", `it cannot be read as a folder: ${messageOf(error)}`, {
    field: "source",
    hint: "The files of a container often belong to another user. Then run this command once with `sudo -E`.",
  });
}
