/** Sends a response with backpressure, and ends the call if the caller stops reading. */
import { ServerResponse } from "node:http";
import { constants } from "node:http2";
import type { UniversalServerResponse } from "@connectrpc/connect/protocol";
import { BlixardError } from "#base/errors.ts";
import type { HttpResponse } from "../transport/http-front.ts";
import { destroyResponse } from "../transport/late-destroy.ts";

export interface WriteResponseOptions {
  /** Maximum time without any reading. */
  readonly stallTimeoutMs: number;
  readonly onBytes: (bytes: Uint8Array) => void;
}

/** Common methods of both response types, without the overloads in which they differ. */
interface ResponseSink {
  writeHead(status: number, headers: Record<string, string>): unknown;
  /** False: wait for `drain`. */
  write(data: Uint8Array): boolean;
}

/** @throws if the caller disconnects or stops reading */
export async function writeResponse(
  response: UniversalServerResponse,
  target: HttpResponse,
  { stallTimeoutMs, onBytes }: WriteResponseOptions,
): Promise<void> {
  const sink: ResponseSink = target;
  const body = response.body?.[Symbol.asyncIterator]();
  try {
    // The header is sent with the first bytes, because the handler can change it until then.
    let chunk = await body?.next();
    throwIfGone(target);
    const headers = toNodeHeaders(response.header);
    closeInStages(target, headers);
    sink.writeHead(response.status, headers);
    for (; body !== undefined && chunk !== undefined && chunk.done !== true; chunk = await body.next()) {
      throwIfGone(target);
      onBytes(chunk.value);
      if (!sink.write(chunk.value)) await settled(target, "drain", stallTimeoutMs);
    }
    // The stream was destroyed, so no event would report the end.
    throwIfGone(target);
    if (response.trailer !== undefined) target.addTrailers(toNodeHeaders(response.trailer));
    refuseRest(target);
    target.end();
    await settled(target, "finish", stallTimeoutMs);
  } catch (error) {
    body?.throw?.(error).catch(() => undefined);
    destroyResponse(target);
    throw error;
  } finally {
    body?.return?.().catch(() => undefined);
  }
}

function settled(target: HttpResponse, event: "drain" | "finish", timeoutMs: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => settle(stalled(timeoutMs)), timeoutMs);
    const succeed = (): void => settle();
    const fail = (): void => settle(target.writableFinished ? undefined : gone());
    function settle(error?: Error): void {
      clearTimeout(timer);
      target.off(event, succeed);
      target.off("close", fail);
      if (error === undefined) resolve();
      else reject(error);
    }
    target.once(event, succeed);
    target.once("close", fail);
  });
}

/**
 * After `Connection: close`, Node.js would close as soon as the response is sent. A caller that still sends would then get a
 * reset instead of that response. So only our direction is closed (RFC 9112, section 9.6), until the limit for idle connections.
 * That header can come from the caller, or from Connect when it refuses a bidirectional stream.
 */
function closeInStages(target: HttpResponse, headers: Record<string, string>): void {
  if (!(target instanceof ServerResponse) || target.req.complete) return;
  if (target.shouldKeepAlive && headers["connection"] !== "close") return;
  headers["connection"] = "keep-alive";
  target.once("finish", () => target.req.socket.end());
}

/** If the response is sent before the request is complete, an HTTP/2 caller must be told to stop sending. */
function refuseRest(target: HttpResponse): void {
  if (target instanceof ServerResponse || target.req.complete) return;
  const { stream } = target;
  // Wait for the trailers, which contain the status.
  stream.once("wantTrailers", () => setImmediate(() => stream.close(constants.NGHTTP2_NO_ERROR)));
}

/** @throws BlixardError CANCELLED if the caller does not wait any more */
export function throwIfGone(target: HttpResponse): void {
  if (target instanceof ServerResponse ? target.destroyed : target.stream.destroyed) throw gone();
}

function toNodeHeaders(headers: Headers | undefined): Record<string, string> {
  return headers === undefined ? {} : Object.fromEntries(headers.entries());
}

const gone = (): BlixardError => new BlixardError("CANCELLED", "the caller disconnected");
const stalled = (timeoutMs: number): BlixardError =>
  new BlixardError("CANCELLED", `the caller read no data for ${timeoutMs} ms`);
