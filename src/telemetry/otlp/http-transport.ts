/**
 * OTLP over HTTP with protobuf or JSON bodies. Redirects are not followed, because they could send a token elsewhere.
 */
import { Agent as HttpAgent, request as httpRequest, type IncomingMessage, type RequestOptions } from "node:http";
import { Agent as HttpsAgent, request as httpsRequest } from "node:https";
import { callbackify, promisify } from "node:util";
import { constants, gzip as gzipCallback } from "node:zlib";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { Secret } from "#base/secret.ts";
import { trustSystemAuthorities } from "#config/system-authorities.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { addressRequest, openHttp } from "./connection.ts";
import { redactSecrets, type HttpDestination, type OtlpSignal } from "./destination.ts";
import { encodeJson } from "./encode/encode-json.ts";
import {
  MAXIMUM_RESPONSE_BYTES,
  parseExportResponse,
  parseRpcStatus,
  parseRpcStatusMessage,
  type BodyEncoding,
} from "./export-response.ts";
import { type ConnectionError, problemOfConnection } from "./network-problem.ts";
import {
  connectionOutcome,
  httpOutcome,
  parseRetryAfter,
  redactOutcome,
  refusedAnswer,
  type SendOutcome,
  type Transport,
} from "./send-outcome.ts";
import { createTlsSuspicion } from "./tls-suspicion.ts";

const gzip = promisify(gzipCallback);
/** This level needs a third of the CPU time of the default, and telemetry is repetitive enough to compress well. */
export const GZIP_OPTIONS = { level: constants.Z_BEST_SPEED };
const MAXIMUM_EXPLANATION_LENGTH = 200;
const CONTENT_TYPE: Readonly<Record<BodyEncoding, string>> = {
  protobuf: "application/x-protobuf",
  json: "application/json",
};

export function createHttpTransport(destination: HttpDestination, signal: OtlpSignal, userAgent: string): Transport {
  const agent = createAgent(destination);
  const encoding = destination.protocol === "http/json" ? "json" : "protobuf";
  const explain = createTlsSuspicion(destination);
  const redact = (text: string): string => redactSecrets(destination, text);
  const address = addressRequest(destination, destination.path);
  const options: RequestOptions = {
    agent,
    host: destination.host,
    port: destination.port,
    path: address.path,
    method: "POST",
    headers: {
      ...revealHeaders(destination),
      "content-type": CONTENT_TYPE[encoding],
      "user-agent": userAgent,
      ...address.headers,
      ...(destination.compression === "gzip" ? { "content-encoding": "gzip" } : {}),
    },
  };

  async function attempt(bytes: Uint8Array, abort: AbortSignal): Promise<SendOutcome> {
    const message = encoding === "json" ? encodeJson(signal, bytes) : bytes;
    const body = destination.compression === "gzip" ? await gzip(message, GZIP_OPTIONS) : message;
    const response = await post(destination.secure, options, body, abort);
    const answer = await readBounded(response, MAXIMUM_RESPONSE_BYTES);
    return interpret(signal, response, answer.isTruncated ? undefined : answer.bytes);
  }

  return {
    async send(bytes, abort) {
      const timeout = AbortSignal.timeout(destination.timeoutMs);
      try {
        return redactOutcome(await attempt(bytes, AbortSignal.any([abort, timeout])), redact);
      } catch (error) {
        if (abort.aborted) return connectionOutcome({ code: "cancelled", message: "" });
        if (timeout.aborted) {
          return connectionOutcome({ code: "timeout", message: `${destination.timeoutMs} ms` });
        }
        return explain(redactOutcome(connectionOutcome(describeError(error)), redact), abort);
      }
    },
    close: () => agent.destroy(),
  };
}

function createAgent(destination: HttpDestination): HttpAgent {
  const { certificateAuthorities: ca, clientCertificate: cert, clientKey } = destination.tls;
  if (destination.secure) trustSystemAuthorities();
  // Senders limit how many requests are on their way.
  const shared = { keepAlive: true };
  const agent = destination.secure
    ? new HttpsAgent({ ...shared, ca, cert, key: clientKey?.reveal() })
    : new HttpAgent(shared);
  if (destination.proxy !== undefined) {
    agent.createConnection = (_options, done) => {
      const signal = AbortSignal.timeout(destination.timeoutMs);
      if (done !== undefined) callbackify(openHttp)(destination, true, signal, done);
      return undefined;
    };
  }
  return agent;
}

/** Headers of every request, including secrets. */
export function revealHeaders(destination: Pick<HttpDestination, "headers">): Record<string, string> {
  return Object.fromEntries(
    Object.entries(destination.headers).map(([name, value]) => [
      name,
      value instanceof Secret ? value.reveal() : value,
    ]),
  );
}

function post(
  secure: boolean,
  options: RequestOptions,
  body: Uint8Array,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    let isAnswered = false;
    const request = (secure ? httpsRequest : httpRequest)({ ...options, signal }, (response) => {
      isAnswered = true;
      resolve(response);
    });
    request.on("error", (error) => {
      // The connection was closed while it was idle, before the server saw the request.
      const isUnseen = request.reusedSocket && !isAnswered && isReset(error);
      if (isUnseen) resolve(post(secure, options, body, signal));
      else reject(error);
    });
    request.end(body);
  });
}

/** Reads the body. Beyond the limit, it closes the connection. */
export async function readBounded(response: IncomingMessage, maximumBytes: number): Promise<LimitedBuffer> {
  const body = new LimitedBuffer(maximumBytes);
  for await (const chunk of response as AsyncIterable<Buffer>) {
    body.add(chunk);
    if (body.isTruncated) break;
  }
  return body;
}

function interpret(signal: OtlpSignal, response: IncomingMessage, body: Buffer | undefined): SendOutcome {
  const statusCode = response.statusCode ?? 0;
  if (body === undefined) {
    return refusedAnswer("response_too_large", `HTTP ${statusCode} with more than ${MAXIMUM_RESPONSE_BYTES} bytes`);
  }
  if (statusCode >= 200 && statusCode < 300) return interpretSuccess(signal, response, body);
  if (statusCode >= 300 && statusCode < 400) {
    const location = response.headers.location?.slice(0, MAXIMUM_EXPLANATION_LENGTH);
    const explanation = `redirects are not followed; set the endpoint to the new address (${location ?? "somewhere else"})`;
    return { ...httpOutcome(statusCode, explanation, undefined), ...(location !== undefined && { location }) };
  }
  const retryAfterMs = parseRetryAfter(response.headers["retry-after"], Date.now());
  return httpOutcome(statusCode, explanationOf(response, body), retryAfterMs);
}

function interpretSuccess(signal: OtlpSignal, response: IncomingMessage, body: Buffer): SendOutcome {
  const contentType = response.headers["content-type"] ?? "";
  if (contentType.startsWith("text/html")) {
    // A web page accepts every request. It is not an OTLP receiver, and the operator must learn that.
    return refusedAnswer("response_not_otlp", "a web page");
  }
  const encoding = encodingOf(contentType);
  if (encoding === undefined) {
    const odd = `the response is not OTLP, but ${contentType === "" ? "bytes of no type" : contentType}`;
    return body.length === 0
      ? { kind: "accepted" }
      : { kind: "accepted", note: odd.slice(0, MAXIMUM_EXPLANATION_LENGTH) };
  }
  try {
    return parseExportResponse(signal, body, encoding);
  } catch {
    return { kind: "accepted", note: "the response is not OTLP" };
  }
}

function encodingOf(contentType: string): BodyEncoding | undefined {
  if (contentType.startsWith(CONTENT_TYPE.protobuf)) return "protobuf";
  return contentType.startsWith(CONTENT_TYPE.json) ? "json" : undefined;
}

/** Failures contain a `google.rpc.Status`, or text from a proxy. */
function explanationOf(response: IncomingMessage, body: Buffer): string {
  const encoding = encodingOf(response.headers["content-type"] ?? "");
  const message = encoding === "protobuf" ? parseRpcStatus(body)?.message : parseRpcStatusMessage(body);
  const text = message ?? (encoding === "protobuf" ? "" : body.toString("utf8", 0, 4 * MAXIMUM_EXPLANATION_LENGTH));
  return text.trim().slice(0, MAXIMUM_EXPLANATION_LENGTH);
}

/** Returns whether the connection was closed without a response. */
export function isReset(error: unknown): boolean {
  return problemOfConnection(describeError(error)) === "connection_reset";
}

/** The relevant fields of a Node.js error. */
export function describeError(error: unknown): ConnectionError {
  if (!(error instanceof Error)) return { code: "connection_error", message: String(error) };
  const code = systemCodeOf(error) ?? "connection_error";
  const rawPacket = "rawPacket" in error && error.rawPacket instanceof Uint8Array ? error.rawPacket : undefined;
  return { code, message: error.message, rawPacket };
}
