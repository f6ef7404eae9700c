/**
 * Computes the destination of a signal from the operator's options. Pure.
 *
 * The protocol is the configured one; otherwise the vendor's (Grafana Cloud supports only HTTP at `/otlp`); otherwise,
 * port 4318 or a path mean HTTP/protobuf, and everything else gRPC. Over HTTP, the signal's path is appended to a base
 * endpoint, but not to an exact one. `http://` means plain text, `https://` TLS. Without a scheme, gRPC uses TLS unless
 * `insecure` is set, as the specification requires. For HTTP it requires a scheme; we accept `localhost:4318` as plain
 * text. Source: OTLP exporter specification 1.x.
 */
import type { ClientTls } from "#base/client-tls.ts";
import { BlixardError } from "#base/errors.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { otlpVendorOfHost } from "#model/telemetry/otlp-vendors.ts";
import { Secret } from "#base/secret.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { OtlpOptions, OtlpProtocol } from "../telemetry-options.ts";
import { MAXIMUM_REQUEST_BYTES, type RequestLimits } from "./encode/encoded-request.ts";
import { chooseProxy, isLoopback, type Proxy } from "#config/proxy.ts";

export const otlpSignals = ["traces", "metrics", "logs"] as const;
export type OtlpSignal = (typeof otlpSignals)[number];

interface DestinationBase {
  readonly secure: boolean;
  /** IPv6 addresses have no brackets. */
  readonly host: string;
  readonly port: number;
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string | Secret>>;
  readonly compression: "gzip" | "none";
  readonly timeoutMs: number;
  readonly tls: ClientTls;
  readonly requestLimits: RequestLimits;
  /** Absent for direct connections. */
  readonly proxy?: Proxy | undefined;
  /** The destination's name for humans and logs. Contains no secrets. */
  readonly display: string;
}

export interface GrpcDestination extends DestinationBase {
  readonly protocol: "grpc";
}

export interface HttpDestination extends DestinationBase {
  readonly protocol: "http/protobuf" | "http/json";
  /** Path and query. */
  readonly path: string;
}

export type Destination = GrpcDestination | HttpDestination;

const MINIMUM_REQUEST_BYTES = 64 * 1024;
/** JSON is encoded in one go, so larger requests would block the node. */
const JSON_TARGET_BYTES = 128 * 1024;
const GRPC_PORT = 4317;
const HTTP_PORT = 4318;

const HEADER_NAME = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;
/** Printable ASCII only: gRPC refuses other characters, and CR or LF could add headers. */
const HEADER_VALUE = /^[\u0020-\u007e]*$/;
/** The transports set these. */
const RESERVED_HEADERS = new Set(["content-type", "content-length", "content-encoding", "host", "te", "connection"]);

/** @throws BlixardError CONFIG_INVALID if the options are not valid */
export function resolveDestination(options: OtlpOptions, signal: OtlpSignal): Destination {
  const { url, hasScheme } = parseEndpoint(options.endpoint.trim());
  const host = url.hostname.replace(/^\[|\]$/g, "");
  const vendor = otlpVendorOfHost(host);
  const protocol = options.protocol ?? vendor?.protocol ?? protocolOf(url);
  const secure = hasScheme
    ? url.protocol === "https:"
    : protocol === "grpc"
      ? options.insecure !== true
      : portOf(options, url, 0) === 443;
  const base = {
    secure,
    host,
    headers: resolveHeaders(options),
    // On this machine, compression would only use CPU time.
    compression: options.compression ?? (isLoopback(host) ? "none" : "gzip"),
    timeoutMs: options.timeoutMs ?? telemetryDefaults.requestTimeoutMs,
    tls: options.tls ?? {},
    requestLimits: requestLimitsOf(options, protocol),
  } as const;
  const origin = `${secure ? "https" : "http"}://${url.hostname}`;
  const port = portOf(options, url, secure ? 443 : protocol === "grpc" ? GRPC_PORT : 80);
  const proxy = chooseProxy({ secure, host, port }, options.environment ?? {});
  const way = proxy === undefined ? { port } : { port, proxy };
  if (protocol === "grpc") return { ...base, ...way, protocol, display: `grpc ${origin}:${port}` };
  const path = httpPath(options, url, signal, vendor?.basePath);
  return { ...base, ...way, protocol, path, display: `${origin}:${port}${path.split("?", 1)[0]}` };
}

export function originOf(destination: Pick<Destination, "host" | "port" | "secure">): string {
  return `${destination.secure ? "https" : "http"}://${formatSocketAddress(destination)}`;
}

function requestLimitsOf(options: OtlpOptions, protocol: OtlpProtocol): RequestLimits {
  const maximumBytes = options.maximumRequestBytes ?? MAXIMUM_REQUEST_BYTES;
  if (!Number.isSafeInteger(maximumBytes) || maximumBytes < MINIMUM_REQUEST_BYTES) {
    throw invalid("The largest OTLP request is too small for any.", "Allow 64 KiB or more.");
  }
  const targetBytes = protocol === "http/json" ? Math.min(JSON_TARGET_BYTES, maximumBytes) : maximumBytes;
  return { maximumBytes, targetBytes };
}

function parseEndpoint(text: string): { readonly url: URL; readonly hasScheme: boolean } {
  const hasScheme = /^[a-z][a-z0-9+.-]*:\/\//i.test(text);
  const url = URL.parse(hasScheme ? text : `http://${text}`);
  if (url === null || url.hostname === "") {
    throw invalid(`The OTLP endpoint ${quote(text)} is not a URL.`, "Write it like this: http://localhost:4317.");
  }
  if (url.protocol !== "http:" && url.protocol !== "https:") {
    throw invalid(
      `The OTLP endpoint ${quote(text)} is neither http:// nor https://.`,
      "Use http:// for plain text and https:// for TLS, with gRPC too.",
    );
  }
  if (url.username !== "" || url.password !== "") {
    throw invalid(
      "The OTLP endpoint holds a user name or a password.",
      "Move them to basic_auth: endpoints are shown in logs.",
    );
  }
  return { url, hasScheme };
}

function protocolOf(url: URL): OtlpProtocol {
  const hasPath = url.pathname !== "/" && url.pathname !== "";
  return url.port === String(HTTP_PORT) || hasPath ? "http/protobuf" : "grpc";
}

/** `URL` removes a port that is the scheme's default, even if it was written. */
function portOf(options: OtlpOptions, url: URL, fallback: number): number {
  if (url.port !== "") return Number(url.port);
  const written = /^(?:[a-z]+:\/\/)?(?:\[[^\]]*\]|[^/:?#]*):(\d+)/i.exec(options.endpoint.trim())?.[1];
  return written === undefined ? fallback : Number(written);
}

function httpPath(options: OtlpOptions, url: URL, signal: OtlpSignal, vendorBasePath: string | undefined): string {
  if (options.endpointKind === "exact") return `${url.pathname}${url.search}`;
  const given = url.pathname.replace(/\/+$/, "");
  const basePath = given === "" ? (vendorBasePath ?? "") : given;
  return `${basePath}/v1/${signal}${url.search}`;
}

function resolveHeaders(options: OtlpOptions): Record<string, string | Secret> {
  const headers: Record<string, string | Secret> = {};
  for (const [name, value] of Object.entries(options.headers ?? {})) {
    const key = name.toLowerCase();
    if (!HEADER_NAME.test(key) || RESERVED_HEADERS.has(key) || key.startsWith("grpc-") || key.endsWith("-bin")) {
      throw invalid(`${quote(name)} cannot be an OTLP header.`, "Remove it.");
    }
    if (!HEADER_VALUE.test(value instanceof Secret ? value.reveal() : value)) {
      throw invalid(
        `The value of the OTLP header ${quote(name)} has characters that HTTP does not allow.`,
        "Use printable ASCII.",
      );
    }
    headers[key] = value;
  }
  if (options.basicAuth !== undefined) {
    if (headers["authorization"] !== undefined) {
      throw invalid("Both basic_auth and an authorization header are set for OTLP.", "Keep one of them.");
    }
    const { username, password } = options.basicAuth;
    if (username.includes(":"))
      throw invalid("The user name of basic_auth holds a colon.", "Basic authentication cannot carry it.");
    headers["authorization"] = new Secret(
      `Basic ${Buffer.from(`${username}:${password.reveal()}`).toString("base64")}`,
    );
  }
  return headers;
}

/** Removes the operator's secrets from a receiver's response, which may repeat the request. */
export function redactSecrets(destination: Destination, text: string): string {
  let redacted = text;
  for (const value of Object.values(destination.headers)) {
    if (!(value instanceof Secret)) continue;
    const revealed = value.reveal();
    // The scheme before a token, `Basic` or `Bearer`, is not secret.
    for (const secret of [revealed, revealed.slice(revealed.indexOf(" ") + 1)]) {
      if (secret.length >= MINIMUM_SECRET_LENGTH) redacted = redacted.replaceAll(secret, "[redacted]");
    }
  }
  return redacted;
}

/** Removing shorter secrets would damage most texts. */
const MINIMUM_SECRET_LENGTH = 4;

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 200));
}

function invalid(message: string, hint: string): BlixardError {
  return new BlixardError("CONFIG_INVALID", message, { hint });
}
