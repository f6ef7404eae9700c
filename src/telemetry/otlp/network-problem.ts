/**
 * Determines the cause of a failed request. Pure. This is the only place that interprets error texts of Node.js and
 * OpenSSL; `send-outcome.test.ts` contains real examples.
 */
import { status } from "@grpc/grpc-js";

/** The causes of failures, as far as one attempt can tell, with the words that people read. */
export const networkProblems = {
  // Connection
  name_not_found: "its name cannot be resolved",
  connection_refused: "nothing listens at this address",
  unreachable: "there is no route to the host",
  connection_reset: "it closed the connection without a response",
  timeout: "no response in time",
  proxy_unreachable: "the proxy cannot be reached",
  proxy_refused: "the proxy refused the connection",
  // TLS
  certificate_self_signed: "its certificate is self-signed and not trusted",
  certificate_untrusted: "its certificate authority is not trusted",
  certificate_expired: "its certificate has expired",
  certificate_not_yet_valid: "its certificate is not valid yet",
  certificate_wrong_host: "its certificate is for another host",
  client_certificate_refused: "it requires a client certificate, or refuses the configured one",
  tls_to_plaintext_port: "the port uses plain text, but TLS was sent",
  plaintext_to_tls_port: "the port needs TLS, but plain text was sent",
  tls_failed: "the TLS handshake failed",
  // Wrong protocol
  grpc_to_http1_port: "the port does not support HTTP/2, which gRPC needs",
  http_to_grpc_port: "the port needs gRPC, but HTTP/1.1 was sent",
  // Response of the server
  unauthenticated: "authentication failed",
  forbidden: "access is denied",
  signal_not_taken: "it does not accept this signal",
  redirected: "it redirects to another address",
  throttled: "it limits the rate of requests",
  server_unavailable: "it is temporarily unavailable",
  server_error: "it failed",
  request_refused: "it refused the request",
  request_too_large: "the request is too large for it",
  // Invalid response
  response_not_otlp: "its response is not OTLP",
  response_too_large: "its response is too large",
  // The rest
  cancelled: "given up",
  other: "it cannot be reached",
};
export type NetworkProblem = keyof typeof networkProblems;

/** The relevant fields of an error. */
export interface ConnectionError {
  /** Code of Node.js or OpenSSL, for example `ECONNREFUSED`. */
  readonly code: string;
  readonly message: string;
  /** Bytes that the HTTP/1 parser could not read. */
  readonly rawPacket?: Uint8Array | undefined;
}

type Rule = readonly [pattern: RegExp, problem: NetworkProblem];

/** Matched against codes and messages. The first match counts. */
const connectionRules: readonly Rule[] = [
  // Our own error codes.
  [/^cancelled\b/, "cancelled"],
  [/^timeout\b/, "timeout"],
  [/\bERR_PROXY_UNREACHABLE\b/, "proxy_unreachable"],
  [/\bERR_PROXY_REFUSED\b/, "proxy_refused"],
  [/\b(ENOTFOUND|EAI_AGAIN|EAI_NODATA|EAI_NONAME)\b|Name resolution failed/, "name_not_found"],
  [/\bECONNREFUSED\b/, "connection_refused"],
  [/\b(EHOSTUNREACH|ENETUNREACH|EADDRNOTAVAIL|ENETDOWN|EHOSTDOWN|EACCES)\b/, "unreachable"],
  [/\bETIMEDOUT\b|\bABORT_ERR\b/, "timeout"],
  [/DEPTH_ZERO_SELF_SIGNED_CERT|self-signed certificate(?! in certificate chain)/, "certificate_self_signed"],
  [
    /SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_(VERIFY_LEAF_SIGNATURE|GET_ISSUER_CERT)|self-signed certificate in certificate chain|unable to (verify the first certificate|get (local )?issuer certificate)|CERT_UNTRUSTED|INVALID_CA/,
    "certificate_untrusted",
  ],
  [/CERT_HAS_EXPIRED|certificate has expired/, "certificate_expired"],
  [/CERT_NOT_YET_VALID|certificate is not yet valid/, "certificate_not_yet_valid"],
  [/ERR_TLS_CERT_ALTNAME|does not match certificate's altnames/, "certificate_wrong_host"],
  // TLS alerts about our certificate: 42 to 46, 48, 116.
  [
    /alert (bad certificate|unsupported certificate|certificate (revoked|expired|unknown|required)|unknown ca)\b|ALERT_(BAD_CERTIFICATE|UNSUPPORTED_CERTIFICATE|CERTIFICATE_(REVOKED|EXPIRED|UNKNOWN|REQUIRED)|UNKNOWN_CA)/i,
    "client_certificate_refused",
  ],
  [/wrong version number|WRONG_VERSION_NUMBER|packet length too long|PACKET_LENGTH_TOO_LONG/, "tls_to_plaintext_port"],
  [/\bEPROTO\b|SSL routines|ERR_SSL_|ERR_TLS_|handshake failure/i, "tls_failed"],
  [
    /\b(ECONNRESET|EPIPE|ECONNABORTED)\b|socket hang up|socket disconnected|Connection dropped|Failed to connect/,
    "connection_reset",
  ],
];

function firstOf(rules: readonly Rule[], text: string): NetworkProblem | undefined {
  return rules.find(([pattern]) => pattern.test(text))?.[1];
}

const SETTINGS_FRAME = 4;

/**
 * The same for gRPC, in HTTP/2's terms. An HTTP/1 server responds to the preface in its own way, or refuses it within
 * TLS.
 */
export function problemOfGrpcConnection({ code, message }: ConnectionError): NetworkProblem {
  if (/alert no application protocol|ALERT_NO_APPLICATION_PROTOCOL|\bProtocol error\b/i.test(message)) {
    return "grpc_to_http1_port";
  }
  return firstOf(connectionRules, `${code} ${message}`) ?? "other";
}

/** HTTP: the connection failed, or the response is not HTTP. */
export function problemOfConnection({ code, message, rawPacket }: ConnectionError): NetworkProblem {
  if (code.startsWith("HPE_") || code === "ERR_HTTP_INVALID_HEADER_VALUE") {
    if (rawPacket !== undefined && rawPacket[0] === 0x15 && rawPacket[1] === 0x03) return "plaintext_to_tls_port";
    // An HTTP/2 server first sends a SETTINGS frame on stream 0 (RFC 9113, 3.4).
    if (rawPacket !== undefined && rawPacket.length >= 9 && rawPacket[0] === 0 && rawPacket[3] === SETTINGS_FRAME) {
      return "http_to_grpc_port";
    }
    return code === "HPE_HEADER_OVERFLOW" ? "response_too_large" : "response_not_otlp";
  }
  if (/alert no application protocol|ALERT_NO_APPLICATION_PROTOCOL/i.test(message)) return "http_to_grpc_port";
  return firstOf(connectionRules, `${code} ${message}`) ?? "other";
}

/** Error texts of servers (Go, nginx, Apache, Envoy). */
const PLAINTEXT_TO_TLS = /HTTP request (was sent )?to (an )?HTTPS (server|port)|speaking plain HTTP to an SSL-enabled/i;
const HTTP1_TO_GRPC = /Missing ALPN Protocol, expected `h2`/;

const httpProblems: Readonly<Record<number, NetworkProblem>> = {
  401: "unauthenticated",
  403: "forbidden",
  404: "signal_not_taken",
  407: "unauthenticated",
  408: "server_unavailable",
  413: "request_too_large",
  426: "http_to_grpc_port",
  429: "throttled",
  502: "server_unavailable",
  503: "server_unavailable",
  504: "server_unavailable",
  505: "http_to_grpc_port",
};

/** HTTP: the server responded with a status other than 2xx. */
export function problemOfHttpStatus(statusCode: number, explanation: string): NetworkProblem {
  if (PLAINTEXT_TO_TLS.test(explanation)) return "plaintext_to_tls_port";
  if (HTTP1_TO_GRPC.test(explanation)) return "http_to_grpc_port";
  if (statusCode >= 300 && statusCode < 400) return "redirected";
  // gRPC servers refuse the content type of HTTP/1.1 exports.
  if (statusCode === 415 && /grpc/i.test(explanation)) return "http_to_grpc_port";
  return httpProblems[statusCode] ?? (statusCode >= 500 ? "server_error" : "request_refused");
}

const REQUEST_TOO_LARGE = /larger than max|message size|too large|exceeds maximum/i;
const NOT_GRPC = /content-type|No message received|parsing error|Failed to decompress|Protocol error/i;

const grpcProblems: Readonly<Record<number, NetworkProblem>> = {
  [status.UNAVAILABLE]: "server_unavailable",
  [status.ABORTED]: "server_unavailable",
  [status.DEADLINE_EXCEEDED]: "timeout",
  [status.CANCELLED]: "cancelled",
  [status.UNAUTHENTICATED]: "unauthenticated",
  [status.PERMISSION_DENIED]: "forbidden",
  [status.UNIMPLEMENTED]: "signal_not_taken",
  [status.INVALID_ARGUMENT]: "request_refused",
  [status.NOT_FOUND]: "request_refused",
  [status.ALREADY_EXISTS]: "request_refused",
  [status.FAILED_PRECONDITION]: "request_refused",
  [status.OUT_OF_RANGE]: "request_refused",
};

/** Holds the details that our client has seen of a response without a usable gRPC status. */
export interface OddResponse {
  readonly httpStatus?: number;
  /** The length of a message that exceeds the limit. */
  readonly announcedBytes?: number;
  /** The response has gRPC's content type, but ends without a status. */
  readonly isUnfinished?: boolean;
}

/** gRPC: a code with details, from the server or for a response that is not gRPC. */
export function problemOfGrpc(
  code: number,
  details: string,
  { httpStatus, announcedBytes, isUnfinished }: OddResponse = {},
): NetworkProblem {
  if (httpStatus === 200 || isUnfinished === true) return "response_not_otlp";
  if (httpStatus !== undefined) return problemOfHttpStatus(httpStatus, "");
  if (announcedBytes !== undefined) return problemOfLargeResponse(announcedBytes);
  if (code === status.RESOURCE_EXHAUSTED) return REQUEST_TOO_LARGE.test(details) ? "request_too_large" : "throttled";
  return grpcProblems[code] ?? (NOT_GRPC.test(details) ? "response_not_otlp" : "server_error");
}

/** If text is read as gRPC, its first letters become the length: `<html` means 1.7 GB. */
function problemOfLargeResponse(length: number): NetworkProblem {
  const bytes = [24, 16, 8, 0].map((shift) => (length >>> shift) & 0xff);
  return bytes.every((byte) => byte >= 0x20 && byte < 0x7f) ? "response_not_otlp" : "response_too_large";
}

const MAXIMUM_DETAIL_LENGTH = 200;

/** One sentence with the problem and the original text, without memory addresses and times. */
export function describeProblem(problem: NetworkProblem, detail: string): string {
  const cleaned = cleanDetail(detail);
  return cleaned === "" ? networkProblems[problem] : `${networkProblems[problem]} (${cleaned})`;
}

/** The same failure must always give the same single line. */
function cleanDetail(detail: string): string {
  return detail
    .slice(0, 4_096)
    .replace(/(?:write EPROTO )?[0-9A-F]{8,}:error:[0-9A-F]+:SSL routines:[^:]*:([^:]*):[^\n]*/g, "$1")
    .replace(/; if the root CA is installed locally.*$/s, "")
    .replace(/[\p{Cc}\s]+/gu, " ")
    .trim()
    .slice(0, MAXIMUM_DETAIL_LENGTH)
    .replace(/[.\s]+$/, "");
}
