/**
 * One unary gRPC call that sends and receives bytes. Source: gRPC over HTTP/2, "Requests", "Responses", "Errors"; for
 * responses without a gRPC status: "HTTP to gRPC Status Code Mapping".
 */
import {
  constants,
  type ClientHttp2Session,
  type IncomingHttpHeaders,
  type IncomingHttpStatusHeader,
  type OutgoingHttpHeaders,
} from "node:http2";
import { gunzipSync } from "node:zlib";
import { status } from "@grpc/grpc-js";
import { percentDecoded } from "#base/url-parts.ts";
import { MAXIMUM_RESPONSE_BYTES } from "./export-response.ts";
import type { OddResponse } from "./network-problem.ts";

export interface GrpcAnswer extends OddResponse {
  readonly code: number;
  /** Message of the server, or what is wrong with its response. */
  readonly details: string;
  /** `google.rpc.Status`, if present. */
  readonly statusDetails?: Buffer;
  readonly message?: Buffer;
}

type ResponseHeaders = IncomingHttpHeaders & IncomingHttpStatusHeader;

const MESSAGE_HEAD_BYTES = 5;

/** Adds gRPC's frame to a message. */
export function frameMessage(bytes: Uint8Array, compressed: boolean): Buffer {
  const head = Buffer.alloc(MESSAGE_HEAD_BYTES);
  head.writeUInt8(compressed ? 1 : 0, 0);
  head.writeUInt32BE(bytes.length, 1);
  return Buffer.concat([head, bytes]);
}

/** @throws Error if the connection ends without a response; the signal's reason */
export function callUnary(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  body: Buffer,
  signal: AbortSignal,
): Promise<GrpcAnswer> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const stream = session.request(headers);
    const chunks: Buffer[] = [];
    let length = 0;
    let response: ResponseHeaders | undefined;
    let trailers: IncomingHttpHeaders = {};
    const cancel = (): void => {
      reject(signal.reason instanceof Error ? signal.reason : new Error(String(signal.reason)));
      stream.close(constants.NGHTTP2_CANCEL);
    };
    signal.addEventListener("abort", cancel, { once: true });
    stream.on("response", (received) => (response = received));
    stream.on("trailers", (received) => (trailers = received));
    stream.on("data", (chunk: Buffer) => {
      // The body of another kind of server is never used, and can have any size.
      if (!isGrpc(response)) return;
      chunks.push(chunk);
      length += chunk.length;
      const announced = length < MESSAGE_HEAD_BYTES ? 0 : Buffer.concat(chunks, MESSAGE_HEAD_BYTES).readUInt32BE(1);
      if (Math.max(announced, length - MESSAGE_HEAD_BYTES) <= MAXIMUM_RESPONSE_BYTES) return;
      const details = `Received message larger than max (${announced} vs ${MAXIMUM_RESPONSE_BYTES})`;
      resolve({ code: status.RESOURCE_EXHAUSTED, details, announcedBytes: announced });
      stream.close(constants.NGHTTP2_CANCEL);
    });
    stream.on("error", (error) => {
      // With a code, the server ended only this call, and `close` reports it.
      if (stream.rstCode === constants.NGHTTP2_NO_ERROR || session.destroyed) reject(error);
    });
    stream.once("close", () => {
      signal.removeEventListener("abort", cancel);
      // A server that did not read the whole request may reset the call after its response.
      const isComplete = stream.rstCode === constants.NGHTTP2_NO_ERROR || hasStatus(response) || hasStatus(trailers);
      if (response !== undefined && isComplete) return resolve(readAnswer(response, trailers, Buffer.concat(chunks)));
      if (session.destroyed) return reject(Object.assign(new Error("socket hang up"), { code: "ECONNRESET" }));
      const resetCode = stream.rstCode ?? 0;
      const details = `the call was reset with code ${resetCode}`;
      return resolve({ code: RESET_STATUS[resetCode] ?? status.INTERNAL, details });
    });
    stream.end(body);
  });
}

function isGrpc(headers: IncomingHttpHeaders | undefined): boolean {
  return headers?.["content-type"]?.startsWith("application/grpc") === true;
}

function hasStatus(headers: IncomingHttpHeaders | undefined): boolean {
  return headers?.["grpc-status"] !== undefined;
}

function readAnswer(response: ResponseHeaders, trailers: IncomingHttpHeaders, body: Buffer): GrpcAnswer {
  const { "grpc-status": code, "grpc-message": text, "grpc-status-details-bin": binary } = { ...response, ...trailers };
  const httpStatus = response[":status"] ?? 0;
  if (code === undefined && (httpStatus !== 200 || !isGrpc(response))) {
    const type = httpStatus === 200 ? ` with content-type ${response["content-type"] ?? "none"}` : "";
    const details = `Received HTTP status code ${httpStatus}${type}`;
    return { code: HTTP_STATUS[httpStatus] ?? status.UNKNOWN, details, httpStatus };
  }
  if (code === undefined)
    return { code: status.INTERNAL, details: "Call ended without gRPC status", isUnfinished: true };
  return {
    code: typeof code === "string" && /^\d{1,2}$/.test(code) ? Number(code) : status.UNKNOWN,
    details: typeof text === "string" ? (percentDecoded(text) ?? text) : "",
    ...(typeof binary === "string" ? { statusDetails: Buffer.from(binary, "base64") } : {}),
    message: unframeMessage(body),
  };
}

/** Servers compress their response if the request was compressed, even an empty one. */
function unframeMessage(body: Buffer): Buffer {
  const message = body.subarray(MESSAGE_HEAD_BYTES);
  if (body[0] !== 1) return message;
  try {
    return gunzipSync(message, { maxOutputLength: MAXIMUM_RESPONSE_BYTES });
  } catch {
    // This is not a response of an OTLP receiver: the reader of the message reports it.
    return message;
  }
}

const HTTP_STATUS: Readonly<Record<number, number>> = {
  400: status.INTERNAL,
  401: status.UNAUTHENTICATED,
  403: status.PERMISSION_DENIED,
  404: status.UNIMPLEMENTED,
  429: status.UNAVAILABLE,
  502: status.UNAVAILABLE,
  503: status.UNAVAILABLE,
  504: status.UNAVAILABLE,
};

/** The status of a call that the server or a proxy has ended without a response. */
const RESET_STATUS: Readonly<Record<number, number>> = {
  [constants.NGHTTP2_REFUSED_STREAM]: status.UNAVAILABLE,
  [constants.NGHTTP2_CANCEL]: status.CANCELLED,
  [constants.NGHTTP2_ENHANCE_YOUR_CALM]: status.RESOURCE_EXHAUSTED,
  [constants.NGHTTP2_INADEQUATE_SECURITY]: status.PERMISSION_DENIED,
};
