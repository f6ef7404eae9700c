/**
 * Sends one small HTTP request, with limits on time and size and without redirects. Used to query backends, not for
 * telemetry.
 */
import { request as httpRequest, type IncomingMessage } from "node:http";
import { systemCodeOf } from "#base/system-error.ts";
import { type Proxy, targetOfUrl } from "#config/proxy.ts";
import { addressRequest, openHttp } from "../otlp/connection.ts";
import { readBounded } from "../otlp/http-transport.ts";

export interface SmallRequest {
  readonly url: string;
  /** Default GET. */
  readonly method?: "GET" | "POST";
  readonly headers?: Readonly<Record<string, string>>;
  /** Trusted certificate authorities in PEM. Default: those of the system. */
  readonly certificateAuthorities?: string | undefined;
  /** Set it only for servers that are certainly ours. */
  readonly trustAnyCertificate?: boolean;
  /** Default: none. */
  readonly proxy?: Proxy | undefined;
  /** Further bytes are not read. Default 1 MiB. */
  readonly maximumBytes?: number;
  readonly signal: AbortSignal;
}

export interface SmallResponse {
  readonly statusCode: number;
  /** May be incomplete; see the limit. */
  readonly body: Buffer;
  readonly contentType: string;
  /** `Date` header as Unix time in ms. Undefined if absent or unreadable. */
  readonly dateMs: number | undefined;
}

const DEFAULT_MAXIMUM_BYTES = 2 ** 20;

/** @throws Error if there is no response */
export async function requestSmall(request: SmallRequest): Promise<SmallResponse> {
  const response = await open(request);
  const body = await readBounded(response, request.maximumBytes ?? DEFAULT_MAXIMUM_BYTES);
  const dateMs = Date.parse(response.headers.date ?? "");
  return {
    statusCode: response.statusCode ?? 0,
    body: body.bytes,
    contentType: response.headers["content-type"] ?? "",
    dateMs: Number.isNaN(dateMs) ? undefined : dateMs,
  };
}

async function open(options: SmallRequest): Promise<IncomingMessage> {
  const { url, method = "GET", signal, certificateAuthorities, proxy } = options;
  const { host, pathname, search } = new URL(url);
  const place = { ...targetOfUrl(url), protocol: "http/protobuf", proxy, tls: { certificateAuthorities } } as const;
  const address = addressRequest(place, `${pathname}${search}`);
  const headers = { ...options.headers, ...address.headers, host };
  const socket = await openHttp(place, options.trustAnyCertificate !== true, signal);
  return new Promise((resolve, reject) => {
    const request = httpRequest({ createConnection: () => socket, method, path: address.path, headers, signal });
    request.once("response", resolve);
    request.on("error", reject);
    request.end();
  });
}

/** Error code of the system or OpenSSL; `timeout` after a deadline. */
export function codeOf(error: unknown): string {
  if (!(error instanceof Error)) return "unknown";
  if (error.name === "AbortError" || error.name === "TimeoutError") return "timeout";
  return systemCodeOf(error) ?? error.name;
}
