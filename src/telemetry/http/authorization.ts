/**
 * Decides who may read the metrics page. It refuses web pages of other hosts, and requires a client certificate and one
 * of the credentials, if configured. Credentials are compared as digests in constant time, which also hides their
 * length. Sources: RFC 7617 (Basic), RFC 6750 (Bearer).
 */
import { hash, timingSafeEqual } from "node:crypto";
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { TLSSocket } from "node:tls";
import { refuseForeignRequest } from "#base/own-host.ts";
import type { Secret } from "#base/secret.ts";

export interface AuthorizationOptions {
  /** Host names of the listener, in addition to IP addresses and localhost. */
  readonly allowedHosts?: readonly string[] | undefined;
  /** The client must present a certificate signed by one of the listener's certificate authorities. */
  readonly clientCertificate: boolean;
  readonly basicAuth?: { readonly username: string; readonly password: Secret } | undefined;
  readonly bearerToken?: Secret | undefined;
}

export interface Refusal {
  readonly status: 401 | 403;
  /** Values of WWW-Authenticate. */
  readonly challenges: readonly string[];
  readonly message: string;
}

const REALM = 'realm="blixard metrics"';
const MAXIMUM_CREDENTIALS_LENGTH = 8_192;
/** Prometheus sends these for metrics and for service discovery. */
const PROMETHEUS_HEADERS = ["x-prometheus-scrape-timeout-seconds", "x-prometheus-refresh-interval-seconds"];

/** Undefined if access is allowed. */
export function createAuthorization(
  options: AuthorizationOptions,
): (request: Pick<IncomingMessage, "headers" | "socket">) => Refusal | undefined {
  const { basicAuth, bearerToken } = options;
  const challenges: string[] = [];
  const accepted: { readonly scheme: string; readonly digest: Buffer }[] = [];
  if (basicAuth !== undefined) {
    challenges.push(`Basic ${REALM}, charset="UTF-8"`);
    accepted.push({ scheme: "basic", digest: digestOf(`${basicAuth.username}:${basicAuth.password.reveal()}`) });
  }
  if (bearerToken !== undefined) {
    challenges.push(`Bearer ${REALM}`);
    accepted.push({ scheme: "bearer", digest: digestOf(bearerToken.reveal()) });
  }
  return ({ headers, socket }) => {
    const scheme = socket instanceof TLSSocket ? "https" : "http";
    const { host, origin } = headers;
    // Old and simple clients send no Host header; browsers always do.
    const isAddressed = host !== undefined || origin !== undefined;
    // Prometheus may use any name that leads here, such as that of a container or a service.
    const mustBeOwn = isAddressed && !isPrometheus(headers);
    const foreign = mustBeOwn && refuseForeignRequest({ host, origin, scheme }, options.allowedHosts ?? []);
    if (foreign) return { status: 403, challenges: [], message: `${foreign.message}. ${foreign.hint}` };
    if (options.clientCertificate && !hasTrustedCertificate(socket)) {
      return { status: 403, challenges: [], message: "a client certificate of a trusted authority is needed" };
    }
    if (accepted.length === 0) return undefined;
    const given = parseCredentials(headers.authorization);
    const right = accepted.some(({ scheme, digest }) => scheme === given?.scheme && isEqual(digest, given.credentials));
    return right ? undefined : { status: 401, challenges, message: "credentials are needed" };
  };
}

/**
 * Prometheus, and agents that scrape like it, send its headers. A web page could add them too, but no script can remove
 * the browser's Accept-Language or change its Accept-Encoding (Fetch Standard, 2.2.2 and 4.5).
 */
function isPrometheus(headers: IncomingHttpHeaders): boolean {
  const isNamed = PROMETHEUS_HEADERS.some((name) => headers[name] !== undefined);
  return isNamed && headers["accept-language"] === undefined && !/deflate/.test(String(headers["accept-encoding"]));
}

function hasTrustedCertificate(socket: unknown): boolean {
  // A client certificate is always required here, even in a resumed session.
  return socket instanceof TLSSocket && socket.authorized && socket.getPeerX509Certificate() !== undefined;
}

function parseCredentials(header: string | undefined): { scheme: string; credentials: string } | undefined {
  if (header === undefined || header.length > MAXIMUM_CREDENTIALS_LENGTH) return undefined;
  const [, name = "", value = ""] = /^([A-Za-z]+) +(\S+) *$/.exec(header) ?? [];
  const scheme = name.toLowerCase();
  return { scheme, credentials: scheme === "basic" ? Buffer.from(value, "base64").toString("utf8") : value };
}

function isEqual(digest: Buffer, text: string): boolean {
  return timingSafeEqual(digest, digestOf(text));
}

function digestOf(text: string): Buffer {
  return hash("sha256", text, "buffer");
}
