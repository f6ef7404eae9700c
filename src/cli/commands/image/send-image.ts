/** Sends an image to the node: downloads files if necessary, then streams them, with progress on stderr. */
import type { CallOptions } from "@connectrpc/connect";
import { ImageFileRole, ImageService, type ImportImageResponse } from "#gen/api/blixard/v1/image_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { type ImageSource, withoutCredentials } from "#model/image/image-source.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../../context.ts";
import { createProgress, type Progress } from "../../output/progress.ts";
import type { FindStoredLayers } from "../../registry/container-archive.ts";
import { isContainerImageName, resolveSource } from "../../registry/image-name.ts";
import type { RegistryOptions } from "../../registry/registry-client.ts";
import { waitForAnswer } from "../../wait.ts";
import {
  digestOfFiles,
  findDisk,
  findKernel,
  type ImageToSend,
  type ImportFile,
  needsDownload,
} from "./image-source.ts";
import { findEarlierKernel } from "./earlier-kernel.ts";
import { findStoredFiles, type StoredFiles } from "./stored-files.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { CONTAINER_WORKLOAD } from "#model/image/image.ts";

export interface ImageToImport {
  readonly name: string;
  readonly operationId: string;
  readonly image: ImageToSend;
  /** Default: the usual credentials, and HTTPS. */
  readonly registry?: Pick<RegistryOptions, "authFile" | "plainHttp">;
  /** The expected digest of the source. Other content is refused before it is sent. */
  readonly digest?: string;
  readonly appliedFrom?: string;
  /** See `ImportImageHeader.isStaged`. */
  readonly isStaged?: boolean;
}

/** @throws BlixardError IMAGE_INVALID, DOWNLOAD_FAILED, DOWNLOAD_REFUSED, FILE_UNUSABLE; errors of the node */
export async function sendImage(context: CommandContext, request: ImageToImport): Promise<ImportImageResponse> {
  const { node, io, signal, trace } = context;
  const { name, image: given, digest: expected = "", registry = { authFile: undefined, plainHttp: false } } = request;
  await node.open();
  const images = node.client(ImageService);
  using progress = createProgress(io, name);
  const { isTerminal } = io.stderr;
  // A long download would be in vain if the node did not respond.
  if (needsDownload(given))
    await images.listImages({ pageSize: 1 }).catch((error: unknown) => {
      // The apply may have yet to create the project.
      if (request.isStaged !== true || fromRpcError(error).code !== "OBJECT_NOT_FOUND") throw error;
    });
  const startTimeMs = io.now();
  const onProgress = createByteProgress(progress, "downloading", isTerminal);
  const options = { io, signal, onProgress, ...registry };
  let stored: StoredFiles | undefined;
  const findStoredLayers: FindStoredLayers = async (container) => {
    stored = await findStoredFiles(context, { ...container, name, bootFiles: await findKernel(given, options) });
    return stored.diffIds;
  };
  const disk = await findDisk(pinned(given, expected), { ...options, findStoredLayers });
  await using closing = new AsyncDisposableStack();
  closing.defer(async () => disk?.close?.());
  const isContainer = disk?.isContainerImage === true && given.kernel === undefined;
  const earlier = isContainer ? forOlderPeers("nodeKernels", await findEarlierKernel(context)) : undefined;
  const files = [
    ...(earlier?.files ?? []),
    ...(stored?.files ?? (await findKernel(given, options))),
    ...(disk === undefined ? [] : [disk]),
  ];
  const own = given.kernel === undefined ? files.slice(-1) : files.filter(({ role }) => role !== ImageFileRole.LAYERS);
  const digest = await digestOfFiles(own, signal, expected);
  trace.recordStep("cli.fetch", startTimeMs);
  if (expected !== "" && digest !== expected) {
    await removeDownloads(files);
    throw new BlixardError("IMAGE_INVALID", `the source of ${name} has the digest ${digest}, not ${expected}`, {
      field: "digest",
      hint: "If you trust the source, write its digest into the file.",
    });
  }
  const source = given.isBuiltIn === true ? undefined : sourceOf(given, digest, registry.plainHttp);
  const header = {
    name,
    files: files.map((file) => ({ ...file, sizeBytes: BigInt(file.sizeBytes) })),
    commandLine: [earlier?.options, isContainer && CONTAINER_WORKLOAD, given.cmdline].filter(Boolean).join(" "),
    guestAgent: given.guestAgent || isContainer,
    operationId: request.operationId,
    source,
    appliedFrom: request.appliedFrom ?? "",
    isStaged: request.isStaged ?? false,
  };
  const send = (call: CallOptions) => images.importImage(readPieces(), call);

  async function* readPieces() {
    yield { message: { case: "header", value: header } } as const;
    const totalBytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    const report = createByteProgress(progress, "importing", isTerminal);
    let sentBytes = 0;
    for (const file of files) {
      for await (const value of file.read()) {
        yield { message: { case: "data", value } } as const;
        sentBytes += value.length;
        report(sentBytes, totalBytes);
      }
    }
    progress.update("importing", "the node verifies and stores it");
  }

  const response = await waitForAnswer(context, name, send).catch(async (error: unknown) => {
    // Downloading again only helps if the file itself was refused.
    if (fromRpcError(error).code === "IMAGE_INVALID") await removeDownloads(files);
    throw error;
  });
  await removeDownloads(files);
  return response;
}

/** A tag may have moved on. The registry still has the image by its digest. */
function pinned(image: ImageToSend, digest: string): ImageToSend {
  const { disk = "", kernel } = image;
  const isTag = isContainerImageName(disk) && !disk.includes("@") && kernel === undefined;
  return isTag && digest !== "" ? { ...image, disk: `${disk}@${digest}` } : image;
}

function sourceOf(image: ImageToSend, digest: string, plainHttp: boolean): ImageSource {
  const placeOf = (file: string | undefined): string =>
    file === undefined ? "" : withoutCredentials(resolveSource(".", file));
  const { cmdline: commandLine = "", firmware = "", guestAgent } = image;
  const places = { disk: placeOf(image.disk), kernel: placeOf(image.kernel), initrd: placeOf(image.initrd) };
  return { ...places, digest, commandLine, firmware, guestAgent, plainHttp };
}

async function removeDownloads(files: readonly ImportFile[]): Promise<void> {
  for (const file of files) await file.remove?.();
}

/** One line per 10 %; on a terminal, which redraws the line, one per 1 %. */
export function createByteProgress(progress: Progress, state: string, isTerminal: boolean) {
  const steps = isTerminal ? 100 : 10;
  let shown = "";
  return (bytes: number, totalBytes: number | undefined): void => {
    const step =
      totalBytes === undefined ? Math.floor(bytes / UNKNOWN_STEP_BYTES) : Math.floor((bytes / totalBytes) * steps);
    const key = `${totalBytes} ${step}`;
    if (key === shown) return;
    shown = key;
    const total = totalBytes === undefined ? "" : ` of ${approximateSize(totalBytes)}`;
    progress.update(state, `${approximateSize(bytes)}${total}`);
  };
}

const UNKNOWN_STEP_BYTES = 16 * 2 ** 20;
