/** Makes the call for a request of HTTP/1, HTTP/2, gRPC or FastCGI. These are all the headers that are read. */
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import { parseTraceparent } from "#trace/w3c-trace-context.ts";
import { maskHostName } from "../shapes/mask-names.ts";
import { grpcShape, maskPath, requestShape } from "../shapes/mask-path.ts";
import type { Conversation, OpenCall } from "./conversation.ts";

export interface WebRequest {
  method: string;
  target: string;
  host: string | undefined;
  traceparent: string | undefined;
  isCheck: boolean;
}

export function emptyRequest(): WebRequest {
  return { method: "", target: "", host: undefined, traceparent: undefined, isCheck: false };
}

export function isCheckAgent(userAgent: string): boolean {
  return userAgent.startsWith(CHECK_USER_AGENT);
}

/** Returns undefined if there is no room for the call. */
export function beginRequest(
  conversation: Conversation,
  protocol: "http" | "grpc" | "fastcgi",
  { method, target, host, traceparent, isCheck }: WebRequest,
  startMs: number,
): OpenCall | undefined {
  const { shapes } = conversation.context;
  const path = protocol === "grpc" ? undefined : maskPath(target);
  const shape = protocol === "grpc" ? grpcShape(shapes, target) : requestShape(shapes, protocol, method, path);
  const call = conversation.draft(
    shape,
    startMs,
    traceparent === undefined ? undefined : parseTraceparent(traceparent),
  );
  call.path = path;
  call.isCheck = isCheck || (protocol === "grpc" && shape.operation.startsWith("grpc.health.v1.Health/"));
  if (host !== undefined) conversation.connection.serverName ??= maskHostName(host.replace(/:\d+$/, ""));
  return conversation.begin(call);
}

/** An answer of this type lasts for as long as the client wants to get events. */
export const EVENT_STREAM = "text/event-stream";

export function isEventStream(contentType: string): boolean {
  return contentType.startsWith(EVENT_STREAM);
}

const STATUSES = Array.from({ length: 500 }, (_, index) => String(100 + index));

/** Returns undefined for a number that is not a status of HTTP. */
export function statusText(status: number): string | undefined {
  return STATUSES[status - 100];
}
