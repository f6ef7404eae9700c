/**
 * HTTP GET that behaves like the user's other tools: it uses proxies from the environment and the system's certificate
 * authorities, and follows redirects.
 */
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { type ConnectionOptions, getCACertificates } from "node:tls";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { trustSystemAuthorities } from "#config/system-authorities.ts";
import { systemCodeOf } from "#base/system-error.ts";
import type { Environment } from "#config/paths.ts";
import { chooseProxy } from "#config/proxy.ts";
import { RequestFailure } from "./retry.ts";

export interface TlsSettings {
  /** They are trusted besides those of the system. */
  readonly authorities: readonly string[];
  readonly client?: { readonly cert: string; readonly key: string };
  /** The certificate of this host is not verified, at any port. */
  readonly unverifiedHost?: string;
}

export interface HttpGetOptions {
  /** Asks only for the headers. */
  readonly isHead?: boolean;
  readonly tls?: TlsSettings | undefined;
  readonly headers?: Readonly<Record<string, string>>;
  /** Environment, for HTTP_PROXY, HTTPS_PROXY and NO_PROXY. */
  readonly environment: Environment;
  readonly signal: AbortSignal;
  /** Values of the header `Authorization` by origin. After a redirect, a host gets only its own. */
  readonly authorizations?: ReadonlyMap<string, string | undefined>;
  /** Statuses from 400 on that are returned instead of thrown. */
  readonly accepts?: readonly number[];
  /** With a form, the request is a POST. It may hold a password, so it follows no redirect to another host. */
  readonly form?: URLSearchParams;
}

const MAXIMUM_REDIRECTS = 10;
const IDLE_TIMEOUT_MS = 30_000;
/** A server that exists causes these too, when it is overloaded or the network is. */
const PASSING_CODES: ReadonlySet<string | undefined> = new Set(["ECONNRESET", "EPIPE", "ETIMEDOUT", "EAI_AGAIN"]);

/** @throws BlixardError DOWNLOAD_FAILED if a retry may help, otherwise DOWNLOAD_REFUSED; the signal's reason */
export async function httpGet(url: URL, options: HttpGetOptions): Promise<IncomingMessage> {
  return (await followRedirects(url, options)).response;
}

/** Works like `httpGet`, and also returns the address that has answered. */
export async function followRedirects(
  url: URL,
  options: HttpGetOptions,
): Promise<{ readonly response: IncomingMessage; readonly url: URL }> {
  let current = url;
  for (let redirects = 0; redirects <= MAXIMUM_REDIRECTS; redirects++) {
    const response = await request(current, options);
    const { statusCode: status = 0 } = response;
    const { location } = response.headers;
    // The requested range is empty. The caller knows whether the file is complete.
    const isEmptyRange = status === 416 && options.headers?.["range"] !== undefined;
    if (status < 300 || isEmptyRange || options.accepts?.includes(status) === true) return { response, url: current };
    response.destroy();
    if (status >= 400 || location === undefined) throw statusError(current, response);
    current = followRedirect(current, location);
    if (options.form !== undefined && current.origin !== url.origin) {
      throw refused(`${displayUrl(url)} redirects the login to another host, ${current.host}`);
    }
  }
  throw refused(`${displayUrl(url)} redirects more than ${MAXIMUM_REDIRECTS} times`);
}

/** Leaves out credentials and signatures, so that the address can be shown. */
export function displayUrl({ protocol, host, pathname }: URL): string {
  return `${protocol}//${host}${pathname}`;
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
  const { headers, form, signal } = options;
  const authorization = options.authorizations?.get(url.origin);
  const secure = url.protocol === "https:";
  const port = Number(url.port || (secure ? 443 : 80));
  const proxy = chooseProxy({ secure, host: hostOf(url), port }, options.environment)?.url.reveal();
  // Node.js gets only the result, because it has other rules for NO_PROXY.
  const proxyEnv = { HTTP_PROXY: proxy, HTTPS_PROXY: proxy };
  if (secure || proxy?.startsWith("https:") === true) trustSystemAuthorities();
  const agent = new (secure ? https : http).Agent({ proxyEnv });
  const answered = Promise.withResolvers<IncomingMessage>();
  const sent = (secure ? https : http).request(url, {
    agent,
    signal,
    method: form !== undefined ? "POST" : options.isHead === true ? "HEAD" : "GET",
    ...(secure && options.tls !== undefined && tlsOptionsOf(url, options.tls)),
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
  sent.setTimeout(IDLE_TIMEOUT_MS, () =>
    sent.destroy(Object.assign(new Error(`no data for ${IDLE_TIMEOUT_MS / 1000} s`), { code: "ETIMEDOUT" })),
  );
  sent.on("response", answered.resolve).on("error", answered.reject);
  try {
    return await answered.promise;
  } catch (error) {
    throw networkError(url, error, signal);
  }
}

function tlsOptionsOf(url: URL, { authorities, client, unverifiedHost }: TlsSettings): ConnectionOptions {
  return {
    ...client,
    ...(authorities.length > 0 && { ca: [...getCACertificates("default"), ...authorities] }),
    ...(url.hostname === unverifiedHost && { rejectUnauthorized: false }),
  };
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
  return new RequestFailure(`cannot download ${displayUrl(url)}`, {
    cause: toBlixardError(error),
    mayBeWrongAddress: !PASSING_CODES.has(systemCodeOf(error)),
    hint: "Check the address, the network, and HTTPS_PROXY if there is a proxy.",
  });
}

/** @param explained what the server's answer says, and what helps if it lasts */
export function statusError(
  url: URL,
  { statusCode: status = 0, statusMessage = "", headers }: IncomingMessage,
  explained = { reason: "", hint: "Try again later." },
): BlixardError {
  const message = `${displayUrl(url)}: the server answered ${status} ${statusMessage}`.trimEnd() + explained.reason;
  if (status >= 500 || status === 408 || status === 429) {
    const retryAfterMs = parseRetryAfterMs(headers["retry-after"]);
    return new RequestFailure(message, { hint: explained.hint, retryAfterMs });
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
