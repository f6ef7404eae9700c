/** Reads what the attributes of a server's span or point say about its requests, by new and old conventions. Pure. */
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import { grpcStatusNames, isServerFailure } from "#model/telemetry/grpc-status.ts";
import { type WireReader, wireTypes } from "../../otlp/encode/wire-reader.ts";

export type ServedRequest = Partial<
  Record<
    | "method"
    | "route"
    | "path"
    | "status"
    | "error"
    | "userAgent"
    | "rpcName"
    | "rpcService"
    | "rpcStatus"
    | "caller"
    | "database",
    string
  >
>;

const facts = new Map<string, keyof ServedRequest>([
  ["http.request.method", "method"],
  ["http.method", "method"],
  ["http.route", "route"],
  ["url.path", "path"],
  ["http.target", "path"],
  ["http.response.status_code", "status"],
  ["http.status_code", "status"],
  ["error.type", "error"],
  ["user_agent.original", "userAgent"],
  ["http.user_agent", "userAgent"],
  ["rpc.method", "rpcName"],
  ["rpc.service", "rpcService"],
  ["rpc.status_code", "rpcStatus"],
  ["rpc.response.status_code", "rpcStatus"],
  ["rpc.grpc.status_code", "rpcStatus"],
  ["blixard.call.caller", "caller"],
  ["db.system.name", "database"],
  ["db.system", "database"],
]);

/** SDKs allow this many by default. */
const MAXIMUM_ATTRIBUTES = 128;

/** @param field the number of the attributes in the item's message */
export function readServedRequest(item: WireReader, field: number): ServedRequest {
  const request: ServedRequest = {};
  for (let list = item.message(), count = 0; count < MAXIMUM_ATTRIBUTES && list.find(field); count++) {
    const fact = facts.get(fieldOf(list, 1)?.text("latin1") ?? "");
    const value = fact && fieldOf(list, 2)?.message();
    if (fact === undefined || value?.next() !== true) continue;
    request[fact] = value.wireType === wireTypes.varint ? String(smallIntegerOf(value)) : value.text();
  }
  return request;
}

/** Undefined: the attributes do not tell. */
export function hasFailed({ status, error, rpcStatus }: ServedRequest): boolean | undefined {
  // Some libraries set `error.type` also for the faults of clients.
  if (rpcStatus !== undefined) return isServerFailure(grpcStatusNames[Number(rpcStatus)] ?? rpcStatus.toUpperCase());
  if (Number(status) >= 400) return Number(status) >= 500;
  if (error !== undefined) return true;
  return status === undefined ? undefined : false;
}

export function isCheck({ userAgent, rpcService, rpcName }: ServedRequest): boolean {
  return userAgent === CHECK_USER_AGENT || (rpcService ?? rpcName ?? "").includes("grpc.health.v1.Health");
}

/** Some instrumentations leave out the user agent. @param checkPaths the node's checks ask for these */
export function isCheckAmong(served: ServedRequest, checkPaths: readonly string[]): boolean {
  const path = served.path ?? served.route ?? "/";
  return isCheck(served) || (served.userAgent === undefined && path !== "/" && checkPaths.includes(path));
}

/** Returns a reader at this field of the current message. */
export function fieldOf(at: WireReader, field: number): WireReader | undefined {
  const reader = at.message();
  return reader.find(field) ? reader : undefined;
}

/** Two bytes are enough for statuses and enums. */
export function smallIntegerOf(at: WireReader | undefined): number {
  const [low = 0, high = 0] = at?.value() ?? [];
  return (low & 0x7f) | (high << 7);
}
