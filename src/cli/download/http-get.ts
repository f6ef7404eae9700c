/**
 * HTTP GET that behaves like the user's other tools: it uses proxies from the environment and the system's certificate
 * authorities, and follows redirects.
 */
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { setTimeout as delay } from "node:timers/promises";
import { getCACertificates } from "node:tls";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import type { Environment } from "#config/paths.ts";
import { chooseProxy } from "#config/proxy.ts";

export interface HttpGetOptions {
  readonly headers?: Readonly<Record<string, string>>;
  /** Environment, for HTTP_PROXY, HTTPS_PROXY and NO_PROXY. */
  readonly environment: Environment;
  readonly signal: AbortSignal;
  /** It is sent as the header `Authorization`, but not to other hosts after a redirect. */
  readonly authorization?: string | undefined;
  /** Statuses from 400 on that are returned instead of thrown. */
  readonly accepts?: readonly number[];
  /** With a form, the request is a POST. */
  readonly form?: URLSearchParams;
}

const MAXIMUM_REDIRECTS = 10;
const IDLE_TIMEOUT_MS = 30_000;
const MAXIMUM_WAITS = 5;
const MAXIMUM_WAIT_MS = 60_000;

/** @throws BlixardError DOWNLOAD_FAILED if a retry may help, otherwise DOWNLOAD_REFUSED; the signal's reason */
export async function httpGet(url: URL, options: HttpGetOptions): Promise<IncomingMessage> {
  let current = url;
  for (let redirects = 0; redirects <= MAXIMUM_REDIRECTS; redirects++) {
    const authorization = current.origin === url.origin ? options.authorization : undefined;
    const response = await requestPatiently(current, { ...options, authorization });
    const { statusCode: status = 0, statusMessage = "" } = response;
    const { location } = response.headers;
    // The requested range is empty. The caller knows whether the file is complete.
    if (status < 300 || (status === 416 && options.headers?.["range"] !== undefined)) return response;
    if (options.accepts?.includes(status) === true) return response;
    response.destroy();
    if (status >= 400 || location === undefined) throw statusError(current, status, statusMessage);
    current = followRedirect(current, location);
  }
  throw refused(`${displayUrl(url)} redirects more than ${MAXIMUM_REDIRECTS} times`);
}

/** Leaves out credentials and signatures, so that the address can be shown. */
export function displayUrl({ protocol, host, pathname }: URL): string {
  return `${protocol}//${host}${pathname}`;
}

/** Waits if the server limits the rate of requests and says for how long. */
async function requestPatiently(url: URL, options: HttpGetOptions): Promise<IncomingMessage> {
  for (let waits = 0; ; waits++) {
    const response = await request(url, options);
    const { statusCode, headers } = response;
    const waitMs = parseRetryAfterMs(headers["retry-after"]);
    const isLimited = statusCode === 429 || statusCode === 503;
    if (!isLimited || waitMs === undefined || waitMs > MAXIMUM_WAIT_MS || waits === MAXIMUM_WAITS) return response;
    response.destroy();
    await delay(waitMs, undefined, { signal: options.signal });
  }
}

/** The header has a number of seconds, or a date. */
function parseRetryAfterMs(value: string | undefined): number | undefined {
  if (value === undefined) return undefined;
  const waitMs = /^\d+$/.test(value) ? Number(value) * 1000 : Date.parse(value) - Date.now();
  return Number.isNaN(waitMs) ? undefined : Math.max(0, waitMs);
}

/** Returns the host without the brackets of IPv6. */
export function hostOf({ hostname }: URL): string {
  return hostname.replace(/^\[|\]$/g, "");
}

function followRedirect(from: URL, location: string): URL {
  const to = URL.parse(location, from);
  if (to === null || !/^https?:$/.test(to.protocol)) {
    throw refused(`${displayUrl(from)} redirects to an address that cannot be used`);
  }
  if (from.protocol === "https:" && to.protocol === "http:") {
    throw refused(`${displayUrl(from)} redirects from HTTPS to HTTP, where anybody could change the file`);
  }
  return to;
}

async function request(url: URL, options: HttpGetOptions): Promise<IncomingMessage> {
  const { headers, authorization, form, signal } = options;
  const secure = url.protocol === "https:";
  const port = Number(url.port || (secure ? 443 : 80));
  const proxy = chooseProxy({ secure, host: hostOf(url), port }, options.environment)?.url.reveal();
  // Node.js gets only the result, because it has other rules for NO_PROXY.
  const proxyEnv = { HTTP_PROXY: proxy, HTTPS_PROXY: proxy };
  const agent = secure
    ? new https.Agent({ proxyEnv, ca: [...getCACertificates("default"), ...getCACertificates("system")] })
    : new http.Agent({ proxyEnv });
  const answered = Promise.withResolvers<IncomingMessage>();
  const sent = (secure ? https : http).request(url, {
    agent,
    signal,
    method: form === undefined ? "GET" : "POST",
    headers: {
      ...headers,
      "accept-encoding": "identity",
      // Some mirrors refuse requests without it.
      "user-agent": "blixard",
      ...(authorization === undefined ? {} : { authorization }),
      ...(form === undefined ? {} : { "content-type": "application/x-www-form-urlencoded" }),
    },
  });
  sent.end(form?.toString());
  sent.setTimeout(IDLE_TIMEOUT_MS, () => sent.destroy(new Error(`no data for ${IDLE_TIMEOUT_MS / 1000} s`)));
  sent.on("response", answered.resolve).on("error", answered.reject);
  try {
    return await answered.promise;
  } catch (error) {
    throw networkError(url, error, signal);
  }
}

/** Downloads a small text. @throws like `httpGet`; DOWNLOAD_REFUSED if it is too long */
export async function httpGetText(url: URL, maximumBytes: number, options: HttpGetOptions): Promise<string> {
  return readText(url, await httpGet(url, options), maximumBytes, options.signal);
}

/** @throws like `httpGetText` */
export async function readText(
  url: URL,
  response: IncomingMessage,
  maximumBytes: number,
  signal: AbortSignal,
): Promise<string> {
  const body = new LimitedBuffer(maximumBytes);
  for await (const piece of readBody(url, response, signal)) {
    body.add(piece);
    if (body.isTruncated) throw refused(`${displayUrl(url)} has more than ${maximumBytes} bytes`);
  }
  return body.bytes.toString();
}

/** Yields the body, and throws the errors of `httpGet`. A reader that stops early ends the response. */
export async function* readBody(url: URL, response: IncomingMessage, signal: AbortSignal): AsyncGenerator<Buffer> {
  try {
    yield* response;
  } catch (error) {
    throw networkError(url, error, signal);
  }
}

function networkError(url: URL, error: unknown, signal: AbortSignal): unknown {
  if (signal.aborted) return signal.reason;
  return new BlixardError("DOWNLOAD_FAILED", `cannot download ${displayUrl(url)}`, {
    cause: toBlixardError(error),
    hint: "Check the address, the network, and HTTPS_PROXY if there is a proxy.",
  });
}

function statusError(url: URL, status: number, statusMessage: string): BlixardError {
  const message = `${displayUrl(url)}: the server answered ${status} ${statusMessage}`.trimEnd();
  if (status >= 500 || status === 408 || status === 429) {
    return new BlixardError("DOWNLOAD_FAILED", message, { hint: "Try again later." });
  }
  const hint =
    status === 401 || status === 403
      ? "If the server wants a password, write https://USER:PASSWORD@HOST/…"
      : "Check the address.";
  return refused(message, hint);
}

function refused(message: string, hint = "Check the address."): BlixardError {
  return new BlixardError("DOWNLOAD_REFUSED", message, { hint });
}
