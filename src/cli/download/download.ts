/** Downloads a file. After an interruption, it continues, either at once or when the command is repeated. */
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { join } from "node:path";
import { findCacheDir } from "#config/paths.ts";
import { BlixardError } from "#base/errors.ts";
import { isDiskFull } from "#base/system-error.ts";
import type { CliIo } from "../io.ts";
import { displayUrl, followRedirects, readBody } from "./http-get.ts";
import { versionOf } from "./known-digests.ts";
import { openPartialDownload, type PartialDownload } from "./partial-download.ts";
import { RequestFailure, type RetryOptions, withRetries } from "./retry.ts";

export interface DownloadedFile {
  readonly path: string;
  readonly sizeBytes: number;
  /** See `versionOf`. A download that was continued has none. */
  readonly version: string | undefined;
  /** Deletes the file. Otherwise, the next download from the same address reuses it. */
  remove(): Promise<void>;
}

export interface DownloadOptions extends RetryOptions {
  readonly io: Pick<CliIo, "environment" | "processId" | "now">;
  /** Called for each chunk. `totalBytes` is undefined if the server does not report it. */
  readonly onProgress: (receivedBytes: number, totalBytes: number | undefined) => void;
  /** The content never changes, and has its own way to be requested. */
  readonly unchanging?: {
    readonly sizeBytes: number;
    readonly get: (headers: Readonly<Record<string, string>>) => Promise<IncomingMessage>;
  };
}

/** @throws BlixardError DOWNLOAD_FAILED, DOWNLOAD_REFUSED; file system errors; the signal's reason */
export async function download(url: URL, options: DownloadOptions): Promise<DownloadedFile> {
  const { io, unchanging } = options;
  const directory = join(findCacheDir(io.environment), "downloads");
  const partial = await openPartialDownload(directory, url, { processId: io.processId, nowMs: io.now() });
  try {
    const progress = { hasAnswered: unchanging !== undefined, receivedBytes: () => partial.sizeBytes };
    const version = await withRetries(options, () => receiveRest(url, partial, options), progress);
    return { path: partial.path, sizeBytes: partial.sizeBytes, version, remove: () => partial.remove() };
  } catch (error) {
    if (error instanceof RequestFailure && partial.sizeBytes > 0) throw interrupted(url, error);
    // A user who frees space would not look for it in the cache.
    if (isDiskFull(error)) await partial.restart(undefined).catch(() => undefined);
    throw error;
  } finally {
    await partial.close();
    if (partial.sizeBytes === 0) await partial.remove();
  }
}

/** Resolves with the version of the file. */
async function receiveRest(url: URL, partial: PartialDownload, options: DownloadOptions): Promise<string | undefined> {
  const { io, signal, onProgress, unchanging } = options;
  if (unchanging !== undefined && partial.sizeBytes === unchanging.sizeBytes) return undefined;
  const headers = rangeOf(partial, unchanging !== undefined);
  const { response, url: answering } =
    unchanging === undefined
      ? await followRedirects(url, { headers, environment: io.environment, signal })
      : { response: await unchanging.get(headers), url };
  const { headers: answer, statusCode } = response;
  if (statusCode === 416) {
    response.destroy();
    if (answer["content-range"] === `bytes */${partial.sizeBytes}`) return undefined;
    await partial.restart(undefined);
    return receiveRest(url, partial, options);
  }
  const continues = statusCode === 206 && answer["content-range"]?.startsWith(`bytes ${partial.sizeBytes}-`) === true;
  if (!continues) await partial.restart(validatorOf(answer));
  const length = answer["content-length"];
  const totalBytes = length === undefined ? undefined : partial.sizeBytes + Number(length);
  for await (const piece of readBody(url, response, signal)) {
    if (partial.sizeBytes + piece.length > (unchanging?.sizeBytes ?? Number.POSITIVE_INFINITY)) {
      await partial.restart(undefined);
      throw new BlixardError("DOWNLOAD_REFUSED", `${displayUrl(url)} has more bytes than announced`, {
        hint: "Try again. If it happens again, tell the operator of the server.",
      });
    }
    await partial.append(piece);
    onProgress(partial.sizeBytes, totalBytes);
  }
  return versionOf(answering, response);
}

function rangeOf({ sizeBytes, validator }: PartialDownload, isUnchanging: boolean): Readonly<Record<string, string>> {
  if (sizeBytes === 0) return {};
  const range = `bytes=${sizeBytes}-`;
  if (isUnchanging) return { range };
  return validator === undefined ? {} : { range, "if-range": validator };
}

/** If-Range does not allow weak ETags. */
function validatorOf(headers: IncomingHttpHeaders): string | undefined {
  return headers.etag?.startsWith('"') === true ? headers.etag : headers["last-modified"];
}

function interrupted(url: URL, cause: BlixardError): BlixardError {
  return new BlixardError("DOWNLOAD_FAILED", `the download of ${displayUrl(url)} was interrupted`, {
    cause,
    hint: "Run the same command again: it continues where the download ended.",
  });
}
