/**
 * Sends one small HTTP request, with limits on time and size and without redirects. Used to query backends, not for
 * telemetry.
 */
import { request as httpRequest, type IncomingMessage, type RequestOptions } from "node:http";
import { request as httpsRequest } from "node:https";
import { callbackify } from "node:util";
import { systemCodeOf } from "#base/system-error.ts";
import { openProxy, openSocket, openTls, proxyHeaders } from "../otlp/connection.ts";
import type { Proxy, Target } from "#config/proxy.ts";
import { readBounded } from "../otlp/http-transport.ts";

export interface SmallRequest {
  readonly url: string;
  /** Default GET. */
  readonly method?: "GET" | "POST";
  readonly headers?: Readonly<Record<string, string>>;
  /** Trusted certificate authorities in PEM. Default: those of the system. */
  readonly certificateAuthorities?: string | undefined;
  /** Only for servers that are certainly ours. */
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

function open(options: SmallRequest): Promise<IncomingMessage> {
  const { url, method = "GET", headers, signal, certificateAuthorities, proxy } = options;
  const sent = { ...headers, ...(method === "POST" ? { "content-length": 0 } : {}) };
  const verify = options.trustAnyCertificate !== true;
  return new Promise((resolve, reject) => {
    const request =
      proxy === undefined
        ? (url.startsWith("https:") ? httpsRequest : httpRequest)(url, {
            method,
            headers: sent,
            agent: false,
            signal,
            rejectUnauthorized: verify,
            ca: certificateAuthorities,
          })
        : httpRequest({
            ...wayThrough(proxy, url, { certificateAuthorities, verify, signal }),
            method,
            headers: { ...sent, host: new URL(url).host, ...proxyHeaders(proxy) },
            signal,
          });
    request.once("response", resolve);
    request.on("error", reject);
    request.end();
  });
}

interface ThroughOptions {
  readonly certificateAuthorities: string | undefined;
  readonly verify: boolean;
  readonly signal: AbortSignal;
}

/** Connects through the proxy, or to the proxy, which then forwards the request. */
function wayThrough(
  proxy: Proxy,
  url: string,
  options: ThroughOptions,
): Pick<RequestOptions, "createConnection" | "path"> {
  const target = { ...targetOfUrl(url), proxy };
  const { pathname, search } = new URL(url);
  const { certificateAuthorities, verify, signal } = options;
  const isForwarded = proxy.forwards && !target.secure;
  const connecting = isForwarded
    ? openProxy(proxy, signal)
    : target.secure
      ? openTls({ ...target, tls: { certificateAuthorities } }, { applications: ["http/1.1"], verify }, signal)
      : openSocket(target, signal);
  return {
    path: isForwarded ? url : `${pathname}${search}`,
    createConnection(_options, done) {
      callbackify(() => connecting)(done);
      return undefined;
    },
  };
}

export function targetOfUrl(url: string): Target {
  const { protocol, hostname, port } = new URL(url);
  const secure = protocol === "https:";
  return { secure, host: hostname.replace(/^\[|\]$/g, ""), port: port === "" ? (secure ? 443 : 80) : Number(port) };
}

/** Error code of the system or OpenSSL; `timeout` after a deadline. */
export function codeOf(error: unknown): string {
  if (!(error instanceof Error)) return "unknown";
  if (error.name === "AbortError" || error.name === "TimeoutError") return "timeout";
  return systemCodeOf(error) ?? error.name;
}
