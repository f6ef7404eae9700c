/** Finds the failed request and the line of the log that explain a problem. Only the nodes have them. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { oneLine } from "#control/problems/to-problem.ts";
import { type LogEntry, type LogFilterSchema, LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { type ProblemEvidence, ProblemEvidenceSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { EvidenceQuery } from "#model/log/log-query.ts";
import { hideTokensInPath } from "#model/secret/path-tokens.ts";
import { shortDuration } from "#view/time.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import type { ServerPorts } from "../../ports.ts";
import { localClient } from "../ask-nodes.ts";
import { createLogHandler } from "../log/log-handler.ts";
import { gatherTrace } from "../trace/gather-traces.ts";

const LINES = 50;
/** A search reads a limited amount for each page. */
const PAGES = 4;
const MAXIMUM_LENGTH = 400;
/** Many programs write their line just after they answer. */
const AFTER_ANSWER_MS = 1_000;
const SEVERE = new Set(["error", "fatal"]);
const NAMES_A_FAULT = /error|exception|panic|fatal|fail|cannot|refused|denied|missing/i;
/** The frames of a stack trace often have such words too, but the cause is in the line before or after them. */
const STACK_FRAME = /^\s/;

export async function readEvidence(
  ports: ServerPorts,
  project: string,
  { logSource, logVersion: version, failedTraceId = "" }: EvidenceQuery,
  signal: AbortSignal,
): Promise<ProblemEvidence | undefined> {
  const logs = localClient(LogService, createLogHandler(ports));

  async function readLine(filter: MessageInitShape<typeof LogFilterSchema>): Promise<string | undefined> {
    let cursor: Uint8Array = new Uint8Array();
    for (let page = 0; page < PAGES; page++) {
      const request = { name: logSource, project, filter, cursor, fromEnd: true, pageSize: LINES };
      const answer = await logs.readLogs(request, { signal }).catch(unlessMissing);
      const line = chooseLine(answer?.entries ?? []);
      if (line !== undefined || answer?.hasMore !== true) return line;
      cursor = answer.cursor;
    }
    return undefined;
  }

  // A guest can name any trace, so only the spans of its own project count.
  const choice = { guests: [project], withCopies: true };
  const trace = failedTraceId === "" ? undefined : await gatherTrace(ports, failedTraceId, choice, signal);
  const request = chooseRequest(trace?.ofApplications ?? []);
  const until = request && timeToMessage(Number(request.endTimeUnixNano / 1_000_000n) + AFTER_ANSWER_MS);
  const traceId = trace?.pair?.application.traceId ?? failedTraceId;
  const ofTrace = trace && (await readLine({ version, traceId }));
  const logLine = ofTrace ?? (await readLine({ version, until })) ?? "";
  if (logLine === "" && failedTraceId === "") return undefined;
  return create(ProblemEvidenceSchema, {
    failedRequest: request === undefined ? "" : oneLine(describeRequest(request), MAXIMUM_LENGTH),
    failedTraceId,
    logLine: oneLine(logLine, MAXIMUM_LENGTH),
  });
}

/** The VMs may never have started, or their logs may be deleted. */
function unlessMissing(error: unknown): undefined {
  if (error instanceof BlixardError && error.fault === "user") return undefined;
  throw error;
}

function textOf({ attributes }: Span, name: string): string {
  return String(attributes[name]?.value.value ?? "");
}

/** Returns the outermost span that has failed. A slow request has none. */
export function chooseRequest(spans: readonly Span[]): Span | undefined {
  const failed = spans.filter(({ error }) => error);
  const durationOf = (span: Span): number => Number(span.endTimeUnixNano - span.startTimeUnixNano);
  const hasPath = (span: Span): number => Number(textOf(span, "url.path") !== "");
  return (failed.length > 0 ? failed : spans).toSorted(
    (left, right) => hasPath(right) - hasPath(left) || durationOf(right) - durationOf(left),
  )[0];
}

/** Returns `GET /cart answered 500 after 12ms`. The query is left out, because it may have secrets. */
export function describeRequest(span: Span): string {
  const [method, path] = [textOf(span, "http.request.method"), textOf(span, "url.path")];
  const status = textOf(span, "http.response.status_code");
  const outcome = status === "" ? (span.error ? "failed" : "ended") : `answered ${status}`;
  const duration = shortDuration(Number(span.endTimeUnixNano - span.startTimeUnixNano) / 1e6);
  const request = method === "" || path === "" ? span.name : `${method} ${hideTokensInPath(path)}`;
  return `${request} ${outcome} after ${duration}${span.statusMessage && `: ${span.statusMessage}`}`;
}

/** Returns the last error, or else the last line that sounds like one, or else the last line. */
export function chooseLine(entries: readonly LogEntry[]): string | undefined {
  const lines = entries.filter(({ origin, text }) => origin !== "blixard" && text.trim() !== "");
  const entry =
    lines.findLast(({ severity }) => SEVERE.has(severity)) ??
    lines.findLast(({ text }) => NAMES_A_FAULT.test(text) && !STACK_FRAME.test(text)) ??
    lines.at(-1);
  if (entry === undefined) return undefined;
  const cause = entry.attributes["exception.message"] ?? entry.attributes["error"] ?? "";
  return entry.text.includes(cause) ? entry.text : `${entry.text}: ${cause}`;
}
