// What each answer and each failure means, over all codes. Source: OTLP 1.x, docs/specification.md.
import assert from "node:assert/strict";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import {
  retryDelayMs,
  connectionOutcome,
  grpcConnectionOutcome,
  grpcOutcome,
  httpOutcome,
  parseRetryAfter,
  type SendOutcome,
} from "./send-outcome.ts";
import { describeProblem, type NetworkProblem, networkProblems, type OddResponse } from "./network-problem.ts";

/** The specification's table, "Failures". */
const grpcRetryable: Readonly<Record<string, boolean>> = {
  CANCELLED: true,
  UNKNOWN: false,
  INVALID_ARGUMENT: false,
  DEADLINE_EXCEEDED: true,
  NOT_FOUND: false,
  ALREADY_EXISTS: false,
  PERMISSION_DENIED: false,
  UNAUTHENTICATED: false,
  RESOURCE_EXHAUSTED: false,
  FAILED_PRECONDITION: false,
  ABORTED: true,
  OUT_OF_RANGE: true,
  UNIMPLEMENTED: false,
  INTERNAL: false,
  UNAVAILABLE: true,
  DATA_LOSS: true,
};

test("gRPC: each code is retried or not according to the specification's table", () => {
  const names = Object.keys(status).filter((key) => !/^\d+$/.test(key) && key !== "OK");
  assert.deepEqual(names.toSorted(), Object.keys(grpcRetryable).toSorted(), "every code of gRPC is in the table");
  for (const [name, retryable] of Object.entries(grpcRetryable)) {
    const outcome = grpcOutcome(status[name as keyof typeof status], "told so", undefined);
    assert.equal(outcome.kind === "retry", retryable, name);
    assert.equal("errorType" in outcome && outcome.errorType, name);
  }
});

test("gRPC: the retry delay of a server is respected, and RESOURCE_EXHAUSTED is retried only with one", () => {
  const throttled = grpcOutcome(status.RESOURCE_EXHAUSTED, "", 2_000);
  assert.deepEqual(pick(throttled), { kind: "retry", afterMs: 2_000, cause: "throttled" });
  assert.deepEqual(pick(grpcOutcome(status.RESOURCE_EXHAUSTED, "", undefined)), {
    kind: "refused",
    cause: "throttled",
  });
  const unavailable = grpcOutcome(status.UNAVAILABLE, "busy", 500);
  assert.deepEqual(pick(unavailable), { kind: "retry", afterMs: 500, cause: "server_unavailable" });
  // Nothing that may not be retried becomes so by a delay.
  assert.equal(grpcOutcome(status.INVALID_ARGUMENT, "", 500).kind, "refused");
  const day = grpcOutcome(status.UNAVAILABLE, "", 86_400_000);
  assert.ok(day.kind === "retry" && (day.afterMs ?? 0) <= 600_000, "patience has an end");
});

test("HTTP: only 408, 429, 502, 503 and 504 are retried, and 404 means that the signal is not supported", () => {
  for (let statusCode = 300; statusCode < 600; statusCode++) {
    const expected = [408, 429, 502, 503, 504].includes(statusCode)
      ? "retry"
      : statusCode === 404
        ? "unsupported"
        : "refused";
    const outcome = httpOutcome(statusCode, "", undefined);
    assert.equal(outcome.kind, expected, String(statusCode));
    assert.equal("errorType" in outcome && outcome.errorType, String(statusCode));
  }
  assert.deepEqual(pick(httpOutcome(503, "", 1_500)), { kind: "retry", afterMs: 1_500, cause: "server_unavailable" });
});

test("Retry-After may be seconds or a date; other values are ignored", () => {
  const now = Date.parse("2026-11-22T10:00:00Z");
  const expected: readonly (readonly [string | undefined, number | undefined])[] = [
    [undefined, undefined],
    ["0", 0],
    ["120", 120_000],
    [" 3 ", 3_000],
    ["Sun, 22 Nov 2026 10:00:30 GMT", 30_000],
    ["Sun, 22 Nov 2026 09:00:00 GMT", 0],
    ["-1", undefined],
    ["soon", undefined],
    ["99999999999999", undefined],
  ];
  for (const [header, afterMs] of expected) {
    assert.equal(parseRetryAfter(header, now), afterMs, String(header));
  }
});

test("the retry delay doubles up to a limit, differs between nodes, and is never shorter than the server requests", () => {
  const options = { initialMs: 1_000, maximumMs: 8_000 };
  const waits = [1, 2, 3, 4, 5, 100].map((attempt) => retryDelayMs(attempt, options, () => 1));
  assert.deepEqual(waits, [1_000, 2_000, 4_000, 8_000, 8_000, 8_000]);
  assert.equal(
    retryDelayMs(1, options, () => 0),
    500,
  );
  assert.ok(retryDelayMs(1, options, () => 0, 5_000) > 5_000);
});

/** As Node.js 26 really says it; hostile-collector.test.ts meets most of them on sockets. */
const openssl = (words: string): string =>
  `4093BD92F87F0000:error:0A00010B:SSL routines:ssl3_read_bytes:${words}:../deps/openssl/openssl/ssl/record/x.c:918:SSL alert number 1\n`;

const connectionTable: readonly (readonly [code: string, message: string, problem: NetworkProblem])[] = [
  ["ENOTFOUND", "getaddrinfo ENOTFOUND nowhere.invalid", "name_not_found"],
  ["EAI_AGAIN", "getaddrinfo EAI_AGAIN nowhere", "name_not_found"],
  ["ECONNREFUSED", "connect ECONNREFUSED 127.0.0.1:1", "connection_refused"],
  ["EHOSTUNREACH", "connect EHOSTUNREACH 10.0.0.1:4318", "unreachable"],
  ["ENETUNREACH", "connect ENETUNREACH 2001:db8::1:4318", "unreachable"],
  ["ETIMEDOUT", "connect ETIMEDOUT 10.0.0.1:4318", "timeout"],
  ["timeout", "10000 ms", "timeout"],
  ["cancelled", "", "cancelled"],
  ["ECONNRESET", "socket hang up", "connection_reset"],
  ["ECONNRESET", "read ECONNRESET", "connection_reset"],
  ["EPIPE", "write EPIPE", "connection_reset"],
  ["DEPTH_ZERO_SELF_SIGNED_CERT", "self-signed certificate; if the root CA is …", "certificate_self_signed"],
  ["SELF_SIGNED_CERT_IN_CHAIN", "self-signed certificate in certificate chain", "certificate_untrusted"],
  ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", "unable to verify the first certificate", "certificate_untrusted"],
  ["UNABLE_TO_GET_ISSUER_CERT_LOCALLY", "unable to get local issuer certificate", "certificate_untrusted"],
  ["CERT_HAS_EXPIRED", "certificate has expired", "certificate_expired"],
  ["CERT_NOT_YET_VALID", "certificate is not yet valid", "certificate_not_yet_valid"],
  [
    "ERR_TLS_CERT_ALTNAME_INVALID",
    "Hostname/IP does not match certificate's altnames: Host: a. is not cert's CN: b",
    "certificate_wrong_host",
  ],
  [
    "ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED",
    openssl("tlsv13 alert certificate required"),
    "client_certificate_refused",
  ],
  ["ERR_SSL_TLSV1_ALERT_UNKNOWN_CA", openssl("tlsv1 alert unknown ca"), "client_certificate_refused"],
  ["EPROTO", `write EPROTO ${openssl("wrong version number")}`, "tls_to_plaintext_port"],
  ["EPROTO", `write EPROTO ${openssl("tlsv1 alert protocol version")}`, "tls_failed"],
  ["ERR_SSL_SSLV3_ALERT_HANDSHAKE_FAILURE", openssl("sslv3 alert handshake failure"), "tls_failed"],
  ["HPE_INVALID_CONSTANT", "Parse Error: Expected HTTP/, RTSP/ or ICE/", "response_not_otlp"],
  ["HPE_HEADER_OVERFLOW", "Parse Error: Header overflow", "response_too_large"],
  ["EWHATEVER", "something new", "other"],
];

test("HTTP: every kind of connection failure has a name", () => {
  for (const [code, message, problem] of connectionTable) {
    const outcome = connectionOutcome({ code, message });
    assert.equal("cause" in outcome && outcome.cause, problem, `${code} ${message}`);
    assert.equal("errorType" in outcome && outcome.errorType, code);
  }
  const greetings: readonly (readonly [readonly number[], NetworkProblem])[] = [
    [[0, 0, 18, 4, 0, 0, 0, 0, 0, 0, 3], "http_to_grpc_port"],
    [[0x15, 3, 1, 0, 2, 2, 70], "plaintext_to_tls_port"],
    [[...Buffer.from("SSH-2.0-OpenSSH")], "response_not_otlp"],
  ];
  for (const [bytes, problem] of greetings) {
    const rawPacket = Uint8Array.from(bytes);
    const outcome = connectionOutcome({ code: "HPE_INVALID_CONSTANT", message: "Parse Error", rawPacket });
    assert.equal("cause" in outcome && outcome.cause, problem);
  }
});

const grpcConnectionTable: readonly (readonly [code: string, message: string, problem: NetworkProblem])[] = [
  ...connectionTable.filter(([code]) => !code.startsWith("HPE_")),
  ["ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL", openssl("tlsv1 alert no application protocol"), "grpc_to_http1_port"],
  ["ERR_HTTP2_ERROR", "Protocol error", "grpc_to_http1_port"],
  ["ERR_PROXY_REFUSED", "the proxy http://p:3128 (HTTPS_PROXY) makes no way to c:4317: HTTP 407", "proxy_refused"],
];

test("gRPC: every kind of connection failure has a name", () => {
  for (const [code, message, problem] of grpcConnectionTable) {
    const outcome = grpcConnectionOutcome({ code, message });
    assert.equal("cause" in outcome && outcome.cause, problem, `${code} ${message}`);
    assert.deepEqual([outcome.kind, "errorType" in outcome && outcome.errorType], ["retry", "UNAVAILABLE"]);
  }
});

const grpcTable: readonly (readonly [
  code: keyof typeof status,
  details: string,
  problem: NetworkProblem,
  odd?: OddResponse,
])[] = [
  ["UNAVAILABLE", "the pipeline is full", "server_unavailable"],
  ["UNAVAILABLE", "Received HTTP status code 503", "server_unavailable", { httpStatus: 503 }],
  ["UNAVAILABLE", "Received HTTP status code 429", "throttled", { httpStatus: 429 }],
  ["DEADLINE_EXCEEDED", "10000 ms", "timeout"],
  ["CANCELLED", "the call was reset with code 8", "cancelled"],
  ["UNAUTHENTICATED", "invalid token", "unauthenticated"],
  ["PERMISSION_DENIED", "not yours", "forbidden"],
  ["PERMISSION_DENIED", "Received HTTP status code 403", "forbidden", { httpStatus: 403 }],
  ["UNIMPLEMENTED", "unknown service", "signal_not_taken"],
  ["RESOURCE_EXHAUSTED", "quota", "throttled"],
  [
    "RESOURCE_EXHAUSTED",
    "Received message larger than max (104857600 vs 4194304)",
    "response_too_large",
    { announcedBytes: 104857600 },
  ],
  [
    "RESOURCE_EXHAUSTED",
    "Received message larger than max (1752460652 vs 4194304)",
    "response_not_otlp",
    { announcedBytes: 1752460652 },
  ],
  ["RESOURCE_EXHAUSTED", "grpc: received message larger than max (5000000 vs. 4194304)", "request_too_large"],
  ["INVALID_ARGUMENT", "bad data", "request_refused"],
  ["INTERNAL", "disk full", "server_error"],
  ["INTERNAL", "Call ended without gRPC status", "response_not_otlp", { isUnfinished: true }],
];

test("gRPC: every kind of call failure has a name", () => {
  for (const [code, details, problem, odd] of grpcTable) {
    const outcome = grpcOutcome(status[code], details, undefined, odd);
    assert.equal("cause" in outcome && outcome.cause, problem, `${code} ${details}`);
  }
});

test("HTTP: error messages of servers are understood", () => {
  const table: readonly (readonly [number, string, NetworkProblem])[] = [
    [401, "", "unauthenticated"],
    [403, "", "forbidden"],
    [404, "", "signal_not_taken"],
    [307, "", "redirected"],
    [413, "", "request_too_large"],
    [429, "", "throttled"],
    [400, "proto: cannot parse", "request_refused"],
    [500, "", "server_error"],
    [503, "", "server_unavailable"],
    [400, "Client sent an HTTP request to an HTTPS server.", "plaintext_to_tls_port"],
    [400, "<center>The plain HTTP request was sent to HTTPS port</center>", "plaintext_to_tls_port"],
    [415, "invalid gRPC request content-type", "http_to_grpc_port"],
  ];
  for (const [statusCode, explanation, problem] of table) {
    const outcome = httpOutcome(statusCode, explanation, undefined);
    assert.equal("cause" in outcome && outcome.cause, problem, `${statusCode} ${explanation}`);
  }
});

test("a reason is one line, always the same for the same cause, without memory addresses or times", () => {
  const reasonOf = (outcome: SendOutcome): string => ("reason" in outcome ? outcome.reason : "");
  assert.equal(
    reasonOf(grpcConnectionOutcome({ code: "ECONNREFUSED", message: "connect ECONNREFUSED 127.0.0.1:1" })),
    "nothing listens at this address (connect ECONNREFUSED 127.0.0.1:1)",
  );
  assert.equal(
    reasonOf(connectionOutcome({ code: "EPROTO", message: `write EPROTO ${openssl("wrong version number")}` })),
    "the port uses plain text, but TLS was sent (wrong version number)",
  );
  assert.equal(
    reasonOf(grpcConnectionOutcome({ code: "ERR_HTTP2_ERROR", message: "Protocol error" })),
    "the port does not support HTTP/2, which gRPC needs (Protocol error)",
  );
  for (const problem of Object.keys(networkProblems) as NetworkProblem[]) {
    const reason = describeProblem(problem, `a\u0000b\r\n\u001b[31m${"x".repeat(100_000)}`);
    assert.doesNotMatch(reason, /\p{Cc}/u);
    assert.ok(reason.length < 300);
  }
});

function pick(outcome: SendOutcome): Record<string, unknown> {
  const { kind } = outcome;
  return {
    kind,
    ...("afterMs" in outcome ? { afterMs: outcome.afterMs } : {}),
    ...("cause" in outcome ? { cause: outcome.cause } : {}),
  };
}
