/**
 * Answers one call: passes its request to Connect, which decodes it and runs the handler, and sends the response. Limits
 * the size of messages, and the time of each part.
 */
import { createContextValues } from "@connectrpc/connect";
import { universalRequestFromNodeRequest } from "@connectrpc/connect-node";
import type { UniversalHandler, UniversalServerRequest, UniversalServerResponse } from "@connectrpc/connect/protocol";
import { BlixardError } from "#base/errors.ts";
import { streamOf } from "#base/streams.ts";
import type { HttpRequest, HttpResponse } from "../transport/http-front.ts";
import { destroyResponse } from "../transport/late-destroy.ts";
import { type Call, CALL_ENDED, callKey } from "./call.ts";
import type { CallMeasurement } from "./call-telemetry.ts";
import { toConnectError } from "./errors.ts";
import { guardMessages } from "./guard-messages.ts";
import { type BodyFraming, createMessageSizer } from "./message-sizes.ts";
import { readBody } from "./read-body.ts";
import { contentTypeOf, headerOf } from "./request-headers.ts";
import { widenWindow } from "./widen-window.ts";
import { throwIfGone, writeResponse } from "./write-response.ts";

/** This replaces Connect's reader, which is not used and would keep the request in memory. */
const NO_BODY = {};

export interface AnswerLimits {
  /** Maximum size of one message, both compressed and decompressed. */
  readonly maximumMessageBytes: number;
  /** Maximum time of a unary call, whatever deadline the caller sets. */
  readonly unaryTimeoutMs: number;
  /** Maximum time of an upload (client streaming). */
  readonly uploadTimeoutMs: number;
  /** Maximum pause while a request is sent. Does not apply to bidirectional streams. */
  readonly requestIdleTimeoutMs: number;
  /** Maximum time that a caller may not read the response. */
  readonly responseStallTimeoutMs: number;
}

export interface Exchange {
  readonly call: Call;
  readonly handler: UniversalHandler;
  readonly request: HttpRequest;
  readonly response: HttpResponse;
}

/** `call.failure` contains the error. */
export async function answerCall(
  exchange: Exchange,
  measurement: CallMeasurement,
  limits: AnswerLimits,
): Promise<void> {
  const { call, handler, request, response } = exchange;
  const timer = armDeadline(call, limits);
  try {
    // The caller may have given up while the call waited. On a busy node, work for nobody would delay all others.
    throwIfGone(response);
    widenWindow(call, request);
    const universal = parseRequest(exchange);
    const framing: BodyFraming = isPlain(call, request) ? "plain" : "enveloped";
    const body = readMessages(exchange, framing, measurement, limits);
    const result = describeRefusal(call, await handler({ ...universal, signal: call.abort.signal, body }));
    const sizer = createMessageSizer(framing, (bytes) => measurement.responseSize(bytes));
    await writeResponse(result, response, {
      stallTimeoutMs: call.rules.slow ? limits.uploadTimeoutMs : limits.responseStallTimeoutMs,
      onBytes: (bytes) => sizer.add(bytes),
    });
    sizer.end();
  } catch (error) {
    call.failure ??= toConnectError(error);
    destroyResponse(response);
  } finally {
    clearTimeout(timer);
    call.abort.abort(CALL_ENDED);
    // Discards the rest of a request that was already answered.
    request.resume();
  }
}

function armDeadline(call: Call, limits: AnswerLimits): NodeJS.Timeout | undefined {
  const kind = call.method?.methodKind ?? "unary";
  if (kind === "server_streaming" || kind === "bidi_streaming") return undefined;
  const timeoutMs = kind === "unary" && !call.rules.slow ? limits.unaryTimeoutMs : limits.uploadTimeoutMs;
  return setTimeout(() => {
    call.abort.abort(
      new BlixardError("DEADLINE_EXCEEDED", `the call took longer than the ${timeoutMs} ms that the node allows`, {
        hint: "Check the node's health. The operation may still be running.",
      }),
    );
  }, timeoutMs);
}

/** Connect's form of the request. */
function parseRequest({ call, request, response }: Exchange): UniversalServerRequest {
  const values = createContextValues().set(callKey, call);
  const universal = universalRequestFromNodeRequest(request, response, NO_BODY, values);
  removeDistantDeadline(universal.header);
  const { signal: gone } = universal;
  // The objects of AbortSignal.any would stay in memory until a full garbage collection.
  gone.addEventListener("abort", () => call.abort.abort(gone.reason), { once: true });
  return universal;
}

/** The request's body, measured and checked. */
function readMessages(
  { call, handler, request }: Exchange,
  framing: BodyFraming,
  measurement: CallMeasurement,
  { maximumMessageBytes, requestIdleTimeoutMs }: AnswerLimits,
): AsyncIterable<Uint8Array> {
  const sizer = createMessageSizer(framing, (bytes) => measurement.requestSize(bytes));
  const idleTimeoutMs = call.method?.methodKind === "bidi_streaming" ? undefined : requestIdleTimeoutMs;
  const received = readBody(request, call.abort, idleTimeoutMs, sizer);
  return guardMessages(received, {
    schema: handler.method.input,
    framing,
    isJson: contentTypeOf(request).includes("json"),
    isCompressed: framing === "plain" && (headerOf(request, "content-encoding") ?? "identity") !== "identity",
    maximumMessageBytes,
  });
}

function isPlain(call: Call, request: HttpRequest): boolean {
  return call.system === "connectrpc" && !contentTypeOf(request).startsWith("application/connect+");
}

const httpRefusals: Readonly<Record<number, string>> = {
  405: "methods can only be called with POST",
  415: "the content type is not supported; use application/json or application/proto, application/connect+json for a stream, application/grpc or application/grpc-web",
  505: "a bidirectional stream needs HTTP/2",
};

/** For a wrong HTTP method, content type or version, Connect sends an empty body. Add the reason. */
function describeRefusal(call: Call, response: UniversalServerResponse): UniversalServerResponse {
  if (response.body !== undefined || response.status === 200) return response;
  const message = httpRefusals[response.status] ?? "the request is not a valid call";
  call.failure = toConnectError(new BlixardError("INVALID_ARGUMENT", message));
  const header = new Headers(response.header);
  header.set("content-type", "application/json");
  const body = Buffer.from(JSON.stringify({ code: "invalid_argument", message }));
  return { status: response.status, header, body: streamOf(body) };
}

// --- Deadlines of callers that are too far away.

/** A forwarded call has its deadline in milliseconds, and gRPC allows eight digits. This is about 28 hours. */
const MAXIMUM_DEADLINE_MS = 99_999_999;

const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000 };

/** Such a deadline cannot be forwarded. The caller cancels the call itself when its deadline has passed. */
function removeDistantDeadline(header: Headers): void {
  const [connectMs] = /^\d{1,10}$/.exec(header.get("connect-timeout-ms") ?? "") ?? [];
  if (Number(connectMs) > MAXIMUM_DEADLINE_MS) header.delete("connect-timeout-ms");
  const [, count, unit = ""] = /^(\d{1,8})([HMS])$/.exec(header.get("grpc-timeout") ?? "") ?? [];
  if (Number(count) * (unitsMs[unit] ?? 0) > MAXIMUM_DEADLINE_MS) header.delete("grpc-timeout");
}
