/**
 * OTLP over gRPC: one unary call per request, on a connection with keepalive.
 *
 * It does not use grpc-js, which hides its sockets: a connection attempt or a silent TLS handshake can delay a shutdown
 * for minutes, lost hosts go unnoticed, and its proxy rules differ from those of HTTP.
 */
import type { ClientHttp2Session } from "node:http2";
import { promisify } from "node:util";
import { gzip as gzipCallback } from "node:zlib";
import { status } from "@grpc/grpc-js";
import { redactSecrets, type GrpcDestination, type OtlpSignal } from "./destination.ts";
import { parseExportResponse, parseRpcStatus } from "./export-response.ts";
import { callUnary, frameMessage, type GrpcAnswer } from "./grpc-call.ts";
import { createHttp2Connection } from "./http2-connection.ts";
import { describeError, GZIP_OPTIONS, isReset, revealHeaders } from "./http-transport.ts";
import { grpcConnectionOutcome, grpcOutcome, redactOutcome, type SendOutcome, type Transport } from "./send-outcome.ts";
import { createTlsSuspicion } from "./tls-suspicion.ts";

const gzip = promisify(gzipCallback);

const PATH: Readonly<Record<OtlpSignal, string>> = {
  traces: "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
  metrics: "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
  logs: "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
};

export interface KeepaliveTiming {
  /** After this time without a response, a ping checks whether the server is still there. */
  readonly afterMs: number;
  /** Without a response to the ping, the connection is closed. */
  readonly timeoutMs: number;
}

const defaultKeepalive: KeepaliveTiming = { afterMs: 10_000, timeoutMs: 10_000 };
/** Interval of pings during a call. Servers written in Go close connections that ping more often. */
const MAXIMUM_PINGS = 3;

export function createGrpcTransport(
  destination: GrpcDestination,
  signal: OtlpSignal,
  userAgent: string,
  keepalive: KeepaliveTiming = defaultKeepalive,
): Transport {
  const connection = createHttp2Connection(destination);
  const explain = createTlsSuspicion(destination);
  const redact = (text: string): string => redactSecrets(destination, text);
  const compressed = destination.compression === "gzip";
  const headers = {
    ...revealHeaders(destination),
    ":method": "POST",
    ":path": PATH[signal],
    "content-type": "application/grpc",
    "user-agent": userAgent,
    te: "trailers",
    "grpc-timeout": `${destination.timeoutMs}m`,
    ...(compressed ? { "grpc-encoding": "gzip" } : {}),
  };

  const workingSessions = new WeakSet<ClientHttp2Session>();

  async function attempt(body: Buffer, until: AbortSignal, isLast = false): Promise<SendOutcome> {
    const session = await connection.session(until);
    const stopWatching = watch(session, keepalive);
    try {
      const answer = await callUnary(session, headers, body, until);
      workingSessions.add(session);
      return outcomeOf(signal, answer);
    } catch (error) {
      // The connection was closed while it was idle, before the server saw the call.
      const isUnseen = isRefusedBySession(error) || (workingSessions.has(session) && isReset(error));
      if (!isLast && isUnseen) return await attempt(body, until, true);
      if (until.aborted) connection.replace(session);
      throw error;
    } finally {
      stopWatching();
    }
  }

  return {
    async send(bytes, abort) {
      const timeout = AbortSignal.timeout(destination.timeoutMs);
      const until = AbortSignal.any([abort, timeout]);
      try {
        const body = frameMessage(compressed ? await gzip(bytes, GZIP_OPTIONS) : bytes, compressed);
        return redactOutcome(await attempt(body, until), redact);
      } catch (error) {
        if (abort.aborted) return grpcOutcome(status.CANCELLED, "", undefined);
        if (timeout.aborted) return grpcOutcome(status.DEADLINE_EXCEEDED, `${destination.timeoutMs} ms`, undefined);
        return explain(redactOutcome(grpcConnectionOutcome(describeError(error)), redact), abort);
      }
    },
    close: () => connection.close(),
  };
}

/** Closes a connection whose server is gone. Returns a function that stops the check. */
function watch(session: ClientHttp2Session, { afterMs, timeoutMs }: KeepaliveTiming): () => void {
  let pings = 0;
  let lost: NodeJS.Timeout | undefined;
  const timer = setInterval(() => {
    if (session.destroyed || lost !== undefined || ++pings > MAXIMUM_PINGS) return;
    const gone = Object.assign(new Error("the server does not respond"), { code: "ETIMEDOUT" });
    lost = setTimeout(() => session.destroy(gone), timeoutMs);
    session.ping(() => {
      clearTimeout(lost);
      lost = undefined;
    });
  }, afterMs);
  return () => {
    clearInterval(timer);
    clearTimeout(lost);
  };
}

function isRefusedBySession(error: unknown): boolean {
  return ["ERR_HTTP2_INVALID_SESSION", "ERR_HTTP2_GOAWAY_SESSION"].includes(describeError(error).code);
}

function outcomeOf(signal: OtlpSignal, { code, details, statusDetails, message, ...odd }: GrpcAnswer): SendOutcome {
  if (code !== status.OK) {
    const retryDelayMs = statusDetails === undefined ? undefined : parseRpcStatus(statusDetails)?.retryDelayMs;
    return grpcOutcome(code, details, retryDelayMs, odd);
  }
  try {
    return parseExportResponse(signal, message ?? Buffer.alloc(0));
  } catch {
    return { kind: "accepted", note: "the response is not OTLP" };
  }
}
