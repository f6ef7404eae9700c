/**
 * Answers the OTLP exports of one guest: gRPC, and HTTP with protobuf or JSON, on every connection, because a program's
 * exporter often does not fit the port that its environment names. It reads no credentials: the connection says who the
 * guest is.
 *
 * Source: OTLP 1.x, "OTLP/gRPC" and "OTLP/HTTP"; gRPC over HTTP/2.
 */
import type { Duplex } from "node:stream";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { Code } from "@connectrpc/connect";
import type { Clock } from "#base/clock.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { isBug, type Tasks } from "#base/tasks.ts";
import { createTokenBucket } from "#base/token-bucket.ts";
import {
  type GuestAnswer,
  guestCompressions,
  type GuestInlet,
  type GuestRefusal,
  type GuestRequest,
  type GuestSignal,
  MAXIMUM_GUEST_REQUEST_BYTES,
} from "#telemetry/guest-port.ts";
import { createHttpFront, type HttpRequest, type HttpResponse } from "../transport/http-front.ts";
import { destroyResponse } from "../transport/late-destroy.ts";
import { throttleReading } from "./throttle-reading.ts";

export interface OtlpReceiver extends Disposable {
  accept(connection: Duplex): void;
}

export interface OtlpReceiverOptions {
  readonly inlet: Pick<GuestInlet, "receive" | "countRefusal">;
  /** The VM's limit. */
  readonly bytesPerSecond: number;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

type Format = "grpc" | GuestRequest["encoding"];

const routes: Readonly<Record<string, GuestSignal>> = {
  "/v1/traces": "traces",
  "/v1/metrics": "metrics",
  "/v1/logs": "logs",
  "/opentelemetry.proto.collector.trace.v1.TraceService/Export": "traces",
  "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export": "metrics",
  "/opentelemetry.proto.collector.logs.v1.LogsService/Export": "logs",
};
const rejectedFields = { traces: "rejectedSpans", metrics: "rejectedDataPoints", logs: "rejectedLogRecords" } as const;
const contentTypes = {
  grpc: "application/grpc",
  protobuf: "application/x-protobuf",
  json: "application/json",
} as const;

/** SDKs retry UNAVAILABLE, but most of them give up on RESOURCE_EXHAUSTED. */
const refusals: Readonly<Record<GuestRefusal, { readonly status: number; readonly code: Code }>> = {
  rate_limited: { status: 429, code: Code.Unavailable },
  unavailable: { status: 503, code: Code.Unavailable },
  too_large: { status: 413, code: Code.ResourceExhausted },
  malformed: { status: 400, code: Code.InvalidArgument },
  unsupported: { status: 415, code: Code.Unimplemented },
};

/** An export has 10 s with all its retries. */
const RETRY_AFTER_SECONDS = 1;
const GRPC_PREFIX_BYTES = 5;
/** The limit leaves room for the headers of gRPC and of the compression. */
const MAXIMUM_BODY_BYTES = MAXIMUM_GUEST_REQUEST_BYTES + 1024;
/** The limit applies to the sum of all requests that are being read or wait for their turn. */
const MAXIMUM_HELD_BYTES = 3 * MAXIMUM_GUEST_REQUEST_BYTES;
const MAXIMUM_OPEN_REQUESTS = 128;
export const MAXIMUM_GUEST_CONNECTIONS = 16;
/** Refusing costs time, too. So reading slows down above this multiple of the VM's limit. */
const READ_FACTOR = 4;
const READ_BURST_SECONDS = 8;
const REQUEST_COST_BYTES = 16_384;
const IDLE_TIMEOUT_MS = 15 * 60_000;

export function createOtlpReceiver({ inlet, bytesPerSecond, clock, tasks }: OtlpReceiverOptions): OtlpReceiver {
  const readRate = READ_FACTOR * bytesPerSecond;
  const reading = createTokenBucket(READ_BURST_SECONDS * readRate, readRate, () => clock.monotonicMs());
  let heldBytes = 0;
  let openRequests = 0;
  const front = createHttpFront({
    limits: {
      maximumConnections: MAXIMUM_GUEST_CONNECTIONS,
      maximumNodeConnections: 0,
      maximumStreamsPerConnection: 16,
      maximumHeaderBytes: 16_384,
      headerTimeoutMs: IDLE_TIMEOUT_MS,
      idleTimeoutMs: IDLE_TIMEOUT_MS,
    },
    clock,
    host: "localhost",
    onRequest: (request, response) => void tasks.run({ name: "guest_telemetry" }, () => serve(request, response)),
    onOverload: () => inlet.countRefusal("rate_limited"),
  });

  async function serve(request: HttpRequest, response: HttpResponse): Promise<void> {
    reading.charge(REQUEST_COST_BYTES);
    const format = formatOf(request);
    const path = (request.url ?? "").replace(/\?.*/, "");
    const signal = request.method === "POST" && Object.hasOwn(routes, path) ? routes[path] : undefined;
    const held = { bytes: 0 };
    openRequests++;
    try {
      const body = await readBody(request, held);
      if (signal !== undefined) return respond(response, format, signal, await answer(request, format, signal, body));
      const unknown = refuse("unsupported", "send POST to /v1/traces, /v1/metrics or /v1/logs");
      respond(response, format, "traces", unknown, 404);
    } catch (error) {
      // The program has closed its connection.
      destroyResponse(response);
      if (isBug(error)) throw error;
    } finally {
      openRequests--;
      heldBytes -= held.bytes;
    }
  }

  /** Also reads what it refuses: many clients look for the response only after they have sent everything. */
  async function readBody(request: HttpRequest, held: { bytes: number }): Promise<Buffer | GuestAnswer> {
    const body = new LimitedBuffer(MAXIMUM_BODY_BYTES);
    let refusal =
      openRequests > MAXIMUM_OPEN_REQUESTS ? refuse("rate_limited", "too many requests are open") : undefined;
    for await (const chunk of request as AsyncIterable<Buffer>) {
      if (refusal !== undefined) continue;
      body.add(chunk);
      held.bytes += chunk.length;
      heldBytes += chunk.length;
      if (body.isTruncated) refusal = refuse("too_large", "the request has over 4 MiB");
      else if (heldBytes > MAXIMUM_HELD_BYTES) refusal = refuse("rate_limited", "too many requests are open");
    }
    return refusal ?? body.bytes;
  }

  async function answer(
    { headers }: HttpRequest,
    format: Format | undefined,
    signal: GuestSignal,
    body: Buffer | GuestAnswer,
  ): Promise<GuestAnswer> {
    if (!Buffer.isBuffer(body)) return body;
    if (format === undefined) return refuse("unsupported", "use application/x-protobuf or application/json");
    const named = String(headers[format === "grpc" ? "grpc-encoding" : "content-encoding"] ?? "").toLowerCase();
    const compression = guestCompressions.find((each) => each === named);
    if (compression === undefined && !/^(identity|none|)$/.test(named))
      return refuse("unsupported", "use gzip, zstd, or no compression");
    if (format !== "grpc") return inlet.receive({ signal, encoding: format, compression, body });
    if (body.length < GRPC_PREFIX_BYTES || body.readUInt32BE(1) !== body.length - GRPC_PREFIX_BYTES) {
      return refuse("malformed", "the call must have exactly one message");
    }
    return inlet.receive({
      signal,
      encoding: "protobuf",
      compression: body[0] === 1 ? compression : undefined,
      body: body.subarray(GRPC_PREFIX_BYTES),
    });
  }

  function refuse(reason: GuestRefusal, message: string): GuestAnswer {
    inlet.countRefusal(reason);
    return { kind: "refused", reason, message };
  }

  return {
    accept(connection) {
      reading.charge(REQUEST_COST_BYTES);
      front.accept(throttleReading(connection, reading, clock));
    },
    [Symbol.dispose]: () => front.destroy(),
  };
}

function formatOf({ headers, httpVersionMajor }: HttpRequest): Format | undefined {
  const type = (headers["content-type"] ?? "").replace(/;.*/, "").trim().toLowerCase();
  if (/^application\/grpc(\+proto)?$/.test(type)) return httpVersionMajor === 2 ? "grpc" : undefined;
  if (type === contentTypes.json) return "json";
  return /^application\/(x-)?protobuf$/.test(type) ? "protobuf" : undefined;
}

function respond(
  response: HttpResponse,
  format: Format | undefined = "json",
  signal: GuestSignal,
  answer: GuestAnswer,
  status = answer.kind === "accepted" ? 200 : refusals[answer.reason].status,
): void {
  response.setHeader("content-type", contentTypes[format]);
  if (format === "grpc") return respondWithGrpc(response, answer);
  response.statusCode = status;
  if (isRetryable(answer)) response.setHeader("retry-after", RETRY_AFTER_SECONDS);
  response.end(format === "json" ? JSON.stringify(jsonOf(signal, answer)) : protobufOf(answer));
}

function respondWithGrpc(response: HttpResponse, answer: GuestAnswer): void {
  response.setHeader("grpc-accept-encoding", guestCompressions.join());
  const message = protobufOf(answer);
  if (answer.kind === "accepted") {
    const prefix = Buffer.alloc(GRPC_PREFIX_BYTES);
    prefix.writeUInt32BE(message.length, 1);
    response.addTrailers({ "grpc-status": "0" });
    response.end(Buffer.concat([prefix, message]));
    return;
  }
  response.addTrailers({
    "grpc-status": String(refusals[answer.reason].code),
    "grpc-message": answer.message,
    "grpc-status-details-bin": Buffer.from(message).toString("base64"),
    // Python looks for it here.
    ...(isRetryable(answer) ? { "google.rpc.retryinfo-bin": Buffer.from(retryInfo()).toString("base64") } : {}),
  });
  response.end(Buffer.alloc(0));
}

function isRetryable(answer: GuestAnswer): boolean {
  return answer.kind === "refused" && refusals[answer.reason].code === Code.Unavailable;
}

function jsonOf(signal: GuestSignal, answer: GuestAnswer): object {
  if (answer.kind === "refused") return { code: refusals[answer.reason].code, message: answer.message };
  if (answer.message === "") return {};
  return { partialSuccess: { [rejectedFields[signal]]: String(answer.droppedItems), errorMessage: answer.message } };
}

/** The export response, which is the same for all signals, or a `google.rpc.Status`. */
function protobufOf(answer: GuestAnswer): Uint8Array {
  const writer = new BinaryWriter();
  const delimited = (field: number): BinaryWriter => writer.tag(field, WireType.LengthDelimited);
  if (answer.kind === "accepted") {
    if (answer.message === "") return writer.finish();
    delimited(1).fork().tag(1, WireType.Varint).int64(answer.droppedItems);
    return delimited(2).string(answer.message).join().finish();
  }
  writer.tag(1, WireType.Varint).int32(refusals[answer.reason].code);
  delimited(2).string(answer.message);
  if (!isRetryable(answer)) return writer.finish();
  delimited(3).fork();
  delimited(1).string("type.googleapis.com/google.rpc.RetryInfo");
  return delimited(2).bytes(retryInfo()).join().finish();
}

function retryInfo(): Uint8Array {
  const delay = new BinaryWriter().tag(1, WireType.LengthDelimited).fork();
  return delay.tag(1, WireType.Varint).int64(RETRY_AFTER_SECONDS).join().finish();
}
