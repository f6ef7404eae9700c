/**
 * The line that the proxy writes when a request has ended: its format, and its meaning. Pure.
 *
 *   END_TIME DURATION SAMPLE|PORT|HOST|PATH BACKEND SERVER ROUTE SCHEME METHOD STATUS GRPC_STATUS TERMINATION ATTEMPTS
 *                     └─── its details ───┘ └──────────────────────────────── its kind ──────────────────────────────┘
 *
 * Most requests are of a few kinds, so the reader parses each kind only once, and the details only for a span. A value that
 * is missing is `-`. The query is never recorded, because it often has credentials.
 *
 * HAProxy's own counters have no histogram, and its stick tables cannot see how a request ends. A file in place of the
 * pipe would grow while the daemon is down. A ring in HAProxy saves 3 % of the proxy's CPU time, but ends with its
 * process, and cannot tell what a daemon has read.
 */
import { httpServerRequestDuration } from "#gen/telemetry/metrics.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import type { RequestResult } from "#model/network/traffic.ts";
import { grpcStatusNames, isServerFailure } from "#model/telemetry/grpc-status.ts";
import { parseTraceparent } from "#trace/w3c-trace-context.ts";
import { ATTEMPTS } from "./plan-repeats.ts";

const methods = httpServerRequestDuration.attributes["http.request.method"].values;

export interface RequestKind {
  readonly backend: string;
  /** Undefined: the proxy chose no VM. */
  readonly server: string | undefined;
  readonly routeName: string;
  readonly scheme: string;
  readonly method: (typeof methods)[number];
  /** Undefined: the client left before it got one. */
  readonly status: number | undefined;
  readonly grpcStatus: string | undefined;
  readonly result: RequestResult;
  /** These have accepted the request and given no answer, so the proxy has repeated it. */
  readonly earlierServers: readonly string[];
}

/** The proxy records this only for sampled requests. */
interface RequestSample {
  readonly context: TraceContext;
  readonly caller: TraceContext | undefined;
  readonly startTimeMs: number;
  readonly clientAddress: string;
  readonly serverPort: number;
  readonly version: string;
}

export interface RequestDetails {
  readonly sample: RequestSample | undefined;
  /** Undefined, here and below: the record does not have it. */
  readonly host: string | undefined;
  /** As the client has sent it, also if the route strips its prefix. */
  readonly path: string | undefined;
  /** The proxy has called the VM from this port. */
  readonly sourcePort: number | undefined;
}

/** The details of a request of which the proxy knows none. */
export const NO_DETAILS = "-";
export const GRPC_STATUS = "txn.grpc_status";
export const SWITCHING_PROTOCOLS = 101;
/** `body-filter.ts` adds this to the status of an answer that was cut off. No valid status is so high. */
export const CUT_OFF_STATUS_OFFSET = 1000;
/** `body-filter.ts` answers with these when the client or the VM was silent for too long. */
const SILENT_SIDES = new Map([
  [408, "c"],
  [504, "s"],
]);

/** @param route an expression for the name of the route */
export function planRecordFormat(scheme: string, route: string): string {
  // When a request has ended, `method` no longer knows PATCH. With `%HM`, a client could make the line long.
  const method = "capture.req.method,bytes(0,8)";
  const details = `%[var(txn.sample)]|:%[bc_src_port]|${ofStranger("var(txn.host)", 253)}|${ofStranger("var(txn.path)", 256)}`;
  const kind = `%b %s %[${route}] ${scheme} %[${method}] %ST %[var(${GRPC_STATUS})] %ts %[var(${ATTEMPTS})]`;
  return `%[date(0,us)] %Ta ${details} ${kind}`;
}

/** A connection that fails without a request has the reason in place of a backend. */
export const ERROR_FORMAT = "0 0 - %[ssl_fc_err,iif(handshake,invalid)] - - http - 0 - CR -";

/** Its 16 hex digits come from `uuid`, because `rand` has only 32 bits. */
const RANDOM = "%[uuid,xxh3,hex,lower]";
const ofStranger = (expression: string, bytes: number): string => `%[${expression},bytes(0,${bytes}),base64]`;

/** Its first field is the header `traceparent` that the VM gets. */
export const SAMPLE_FORMAT = [
  `00-${RANDOM}${RANDOM}-${RANDOM}-01`,
  "%[date(0,us)]",
  "%[src]",
  "%[dst_port]",
  "%[req.ver]",
  ofStranger("req.fhdr(traceparent)", 56),
].join("|");

const KIND = new RegExp(
  String.raw`^(\S+) (\S+) (\S+) (https?) (\S+) (-?\d+) (\S+) (\S)(\S)(?: (\S+))${forOlderPeers("requestAttempts", "?")}$`,
);

/** Undefined: the text is not a kind. */
export function parseKind(text: string): RequestKind | undefined {
  const [, backend, chosen = "", routeName = "", scheme = "", word, code, grpc, ...ending] = KIND.exec(text) ?? [];
  if (backend === undefined) return undefined;
  const grpcStatus = grpc === "-" ? undefined : (grpcStatusNames[Number(grpc)] ?? "UNKNOWN");
  const { sent, cause, phase } = readEnding(Number(code), ending);
  // HAProxy records a status even if nobody was there to get it. Version 3.0 does that with 400 in any phase.
  const status = sent < 100 || (cause === "C" && (sent === 400 || !"DL".includes(phase))) ? undefined : sent;
  const method = methods.find((each) => each === word) ?? "_OTHER";
  const accepted = ending[2]?.split("+").filter((name) => name !== "-") ?? [];
  const facts = {
    backend,
    routeName,
    scheme,
    method,
    status,
    grpcStatus,
    ...readServers(chosen, accepted, cause, phase),
  };
  return { ...facts, result: resultOf(facts, cause, phase) };
}

/** @param accepted the newest first */
function readServers(chosen: string, accepted: readonly string[], cause: string, phase: string) {
  const [newest, ...older] = accepted;
  // A client that leaves can make HAProxy begin another attempt, although no VM has failed.
  const hasFoundNoOther = "CQ".includes(phase) && cause !== "C";
  if (newest !== undefined && !hasFoundNoOther) return { server: newest, earlierServers: older };
  return { server: chosen.startsWith("<") ? undefined : chosen, earlierServers: accepted };
}

/** Returns what a version of HAProxy that needs no `body-filter.ts` would have recorded. */
function readEnding(code: number, [cause = "", phase = ""]: readonly string[]) {
  // The filter appears as the cause if HAProxy had not found one yet.
  const isCutOff = code >= CUT_OFF_STATUS_OFFSET && cause === "L";
  const sent = code % CUT_OFF_STATUS_OFFSET;
  // It could not send what it took for the request: see LOSES_REQUESTS in `plan-repeats.ts`.
  if (cause === "I" && phase === "H") return { sent, cause: "S", phase };
  if (cause === "L" && phase === "H" && !isCutOff) return { sent, cause: SILENT_SIDES.get(code) ?? cause, phase };
  return isCutOff ? { sent, cause: "S", phase: "D" } : { sent, cause, phase };
}

/** HAProxy's manual explains the letters, in the section on the state at disconnection. */
function resultOf(
  { server, status = 0, grpcStatus = "" }: Omit<RequestKind, "result">,
  cause: string,
  phase: string,
): RequestResult {
  // A WebSocket may end in any way.
  if (status === SWITCHING_PROTOCOLS) return "answered";
  const hasAnswer = "-DL".includes(phase);
  if (hasAnswer && (status >= 500 || isServerFailure(grpcStatus))) return "failed";
  if (cause === "-") return "answered";
  if (cause === "C" || cause === "c") return "abandoned";
  if (server === undefined) return cause === "S" ? "unserved" : "refused";
  // A client must not be able to make a VM look bad with a body that is not valid.
  if (cause === "R" || cause === "I" || phase === "Q" || (cause === "P" && status === 400)) return "refused";
  if (phase === "C") return "unreachable";
  return cause === "s" ? "timeout" : "broken";
}

/** OpenTelemetry's `error.type`. */
export function errorTypeOf({ result, status = 0, grpcStatus }: RequestKind): string | undefined {
  if (result === "failed") return status >= 500 ? String(status) : grpcStatus;
  return result === "answered" ? undefined : result;
}

export const isSampled = (details: string): boolean => !details.startsWith("-");

const decode = (field = ""): string => Buffer.from(field, "base64").toString();

export function parseDetails(text: string): RequestDetails {
  const fields = text.split("|");
  const [host, path] = fields
    .slice(1)
    .slice(-2)
    .map((field) => decode(field) || undefined);
  // The colon tells the port from the last field of a sample, because the records of an older proxy lack it.
  const sourcePort = Number(/^:(\d+)$/.exec(fields.at(-3) ?? "")?.[1]) || undefined;
  return { sample: parseSample(fields), host, path, sourcePort };
}

function parseSample(fields: readonly string[]): RequestSample | undefined {
  const [own = "", startTimeUs, clientAddress = "", port, version = "", claimed] = fields;
  const context = parseTraceparent(own);
  if (context === undefined || !Number.isSafeInteger(Number(startTimeUs))) return undefined;
  return {
    context,
    caller: parseTraceparent(decode(claimed)),
    startTimeMs: Number(startTimeUs) / 1000,
    clientAddress,
    serverPort: Number(port),
    version: version === "2.0" ? "2" : version,
  };
}

/** It runs for every request, so it creates no objects. A damaged record has an empty kind. */
export function forEachRecord(
  lines: string,
  onRecord: (kind: string, endTimeMs: number, durationMs: number, details: string) => void,
): void {
  let at = 0;

  /** Passes the space after the number. */
  function readNumber(): number {
    let value = 0;
    for (let digit; (digit = lines.charCodeAt(at) - 48) >= 0 && digit <= 9; at++) value = value * 10 + digit;
    return lines[at++] === " " ? value : Number.NaN;
  }

  for (let end; (end = lines.indexOf("\n", at)) >= 0; at = end + 1) {
    // HAProxy also reports here that it has paused or stopped a frontend.
    if (lines.charAt(at) > "9") continue;
    const endTimeUs = readNumber();
    const durationMs = readNumber();
    const detailsEnd = Number.isSafeInteger(endTimeUs + durationMs) ? lines.indexOf(" ", at) : -1;
    if (detailsEnd < 0) onRecord("", 0, 0, NO_DETAILS);
    else onRecord(lines.slice(detailsEnd + 1, end), endTimeUs / 1000, durationMs, lines.slice(at, detailsEnd));
  }
}
