/** Sends an image to the node: downloads files if necessary, then streams them, with progress on stderr. */
import { create } from "@bufbuild/protobuf";
import type { CallOptions } from "@connectrpc/connect";
import {
  ImageService,
  type ImportImageRequest,
  ImportImageRequestSchema,
  type ImportImageResponse,
} from "#gen/api/blixard/v1/image_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { BlixardError } from "#base/errors.ts";
import { type ImageSource, withoutCredentials } from "#model/image/image-source.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../../context.ts";
import { createProgress, type Progress } from "../../output/progress.ts";
import { waitForAnswer } from "../../wait.ts";
import { isContainerImageName, resolveSource } from "../../registry/image-name.ts";
import type { RegistryOptions } from "../../registry/registry-client.ts";
import { hasImage } from "./has-image.ts";
import {
  digestOfFiles,
  findDisk,
  findKernel,
  type ImportFile,
  needsDownload,
  type ImageToSend,
} from "./image-source.ts";
import { withContainerKernel } from "./known-image.ts";

export interface ImageToImport {
  readonly name: string;
  readonly operationId: string;
  readonly image: ImageToSend;
  /** Default: the usual credentials, and HTTPS. */
  readonly registry?: Pick<RegistryOptions, "authFile" | "plainHttp">;
  /** The expected digest of the source. Other content is refused before it is sent. */
  readonly digest?: string;
  readonly appliedFrom?: string;
}

/** @throws BlixardError IMAGE_INVALID, DOWNLOAD_FAILED, DOWNLOAD_REFUSED, FILE_UNUSABLE; errors of the node */
export async function sendImage(
  { node, io, signal, trace }: Pick<CommandContext, "node" | "io" | "signal" | "trace">,
  request: ImageToImport,
): Promise<ImportImageResponse> {
  const { name, image: given, digest: expected = "", registry = { authFile: undefined, plainHttp: false } } = request;
  const images = await node.client(ImageService);
  using progress = createProgress(io, name);
  const { isTerminal } = io.stderr;
  // This also checks that the node responds before a long download.
  if (needsDownload(given) && (await hasImage({ node, signal }, name))) {
    await io.stderr.write(`warning: ${name} exists already, so the import fails unless the content is the same\n`);
  }
  const startTimeMs = io.now();
  const onProgress = createByteProgress(progress, "downloading", isTerminal);
  const options = { io, signal, onProgress, ...registry };
  const disk = await findDisk(pinned(given, expected), options);
  const image = disk?.isContainerImage === true ? withContainerKernel(given) : given;
  const files = [...(await findKernel(image, options)), ...(disk === undefined ? [] : [disk])];
  const own = given.kernel === undefined ? files.slice(-1) : files;
  const digest = await digestOfFiles(own, signal);
  trace.recordStep("cli.fetch", startTimeMs);
  if (expected !== "" && digest !== expected) {
    await removeDownloads(files);
    throw new BlixardError("IMAGE_INVALID", `the source of ${name} has the digest ${digest}, not ${expected}`, {
      field: "digest",
      hint: "If you trust the source, write its digest into the file.",
    });
  }
  const source = given.isBuiltIn === true ? undefined : sourceOf(given, digest, registry.plainHttp);
  const header = headerOf({ ...request, image }, files, source);
  const send = (call: CallOptions) => images.importImage(readPieces(header, files, progress, isTerminal), call);
  const response = await waitForAnswer({ node, io, signal }, name, send).catch(async (error: unknown) => {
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

function headerOf(
  { name, operationId, appliedFrom = "", image: { cmdline = "", guestAgent } }: ImageToImport,
  files: readonly ImportFile[],
  source: ImageSource | undefined,
): ImportImageRequest {
  return create(ImportImageRequestSchema, {
    message: {
      case: "header",
      value: {
        name,
        files: files.map(({ role, sizeBytes, sha256, sha512, firmware, containerImage = "" }) => ({
          role,
          sizeBytes: BigInt(sizeBytes),
          sha256,
          sha512,
          firmware,
          containerImage,
        })),
        commandLine: cmdline,
        guestAgent,
        operationId,
        source,
        appliedFrom,
      },
    },
  });
}

/** One line per 10 %; on a terminal, which redraws the line, one per 1 %. */
function createByteProgress(
  progress: Progress,
  state: string,
  isTerminal: boolean,
): (bytes: number, totalBytes: number | undefined) => void {
  const steps = isTerminal ? 100 : 10;
  let shown = "";
  return (bytes, totalBytes) => {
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

async function* readPieces(
  header: ImportImageRequest,
  files: readonly ImportFile[],
  progress: Progress,
  isTerminal: boolean,
): AsyncIterable<ImportImageRequest> {
  yield header;
  const totalBytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  const report = createByteProgress(progress, "importing", isTerminal);
  let sentBytes = 0;
  for (const file of files) {
    for await (const piece of file.read()) {
      const value = piece as Uint8Array<ArrayBuffer>;
      yield create(ImportImageRequestSchema, { message: { case: "data", value } });
      sentBytes += value.length;
      report(sentBytes, totalBytes);
    }
  }
  progress.update("importing", "the node verifies and stores it");
}
