/**
 * Queries backends until they have the test data or the time limit is reached. Collectors batch and backends index, so
 * this can take a while.
 */
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import type { Clock } from "#base/clock.ts";
import { telemetryCanary as canaryMetric } from "#gen/telemetry/metrics.ts";
import { telemetryCanary as canarySpan } from "#gen/telemetry/spans.ts";
import { pause } from "#base/waiting.ts";
import type { Canary } from "./canary.ts";
import { ok } from "./check.ts";
import { found, type Verdict } from "./findings.ts";
import { codeOf, type SmallResponse } from "./http-request.ts";

export type BackendKind = "prometheus" | "jaeger" | "tempo";

export interface ReadBackOptions {
  readonly kind: BackendKind;
  /** Base URL, with or without a final slash. */
  readonly url: string;
  readonly canary: Canary;
  readonly fetch: (url: string, signal: AbortSignal) => Promise<SmallResponse>;
  readonly clock: Clock;
  /** Time limit of the queries. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

export interface ReadBack {
  readonly verdict: Verdict;
  /** A response of the backend, to compare the clocks. */
  readonly response: SmallResponse | undefined;
  /** Labels of the metric in Prometheus; absent for other backends. */
  readonly series?: SeriesLabels;
}

export type SeriesLabels = Readonly<Record<string, string>>;

const POLL_INTERVAL_MS = 500;
/** The point is written shortly after its creation, and Prometheus looks back five minutes. */
const LOOK_AHEAD_MS = 60_000;

export const backendNames: Readonly<Record<BackendKind, string>> = {
  prometheus: "Prometheus",
  jaeger: "Jaeger",
  tempo: "Tempo",
};

export async function readBack(options: ReadBackOptions): Promise<ReadBack> {
  const { kind, clock, timeoutMs } = options;
  const startedMs = clock.monotonicMs();
  const backend = `${backendNames[kind]} at ${withoutCredentials(options.url)}`;
  let response: SmallResponse | undefined;
  let problem = "it did not answer";
  for (;;) {
    const look = await lookOnce(options);
    response = look.response ?? response;
    const elapsedMs = clock.monotonicMs() - startedMs;
    if (look.kind === "found") {
      const after = elapsedMs < 1_000 ? `${Math.round(elapsedMs)} ms` : `${(elapsedMs / 1_000).toFixed(1)} s`;
      const { series } = look;
      const verdict = diagnoseIdentity(series, `${backendNames[kind]} has it after ${after}`);
      return { verdict, response, ...(series === undefined ? {} : { series }) };
    }
    problem = look.problem;
    if (options.signal.aborted || elapsedMs + POLL_INTERVAL_MS > timeoutMs) break;
    await pause(clock, POLL_INTERVAL_MS, options.signal);
  }
  const seconds = Math.round((clock.monotonicMs() - startedMs) / 1_000);
  const isBackend = response !== undefined && isOfBackend(kind, response);
  const mistake = response === undefined ? "does not answer" : "is something else, or needs another path";
  const message = `${backend} ${isBackend ? "does not have it" : mistake}: ${problem}, after ${seconds} s`;
  const finding = isBackend ? "not_read_back" : "backend_unreachable";
  return { verdict: found(finding, message, undefined, backendNames[kind]), response };
}

/** Dashboards, rules and alerts identify a node by `job` and `instance`. */
function diagnoseIdentity(series: SeriesLabels | undefined, seen: string): Verdict {
  if (series === undefined) return ok(seen);
  const { job = "", instance = "" } = series;
  return job === "" || instance === ""
    ? found("identity_missing", `${seen}, without the labels job and instance`)
    : ok(`${seen}, as job "${job}", instance "${instance}"`);
}

type Look =
  | { readonly kind: "found"; readonly series: SeriesLabels | undefined; readonly response: SmallResponse }
  | { readonly kind: "missing"; readonly problem: string; readonly response: SmallResponse | undefined };

async function lookOnce(options: ReadBackOptions): Promise<Look> {
  const { kind, canary } = options;
  let last: Look = { kind: "missing", problem: "it has no such API", response: undefined };
  for (const path of pathsOf(options)) {
    try {
      const response = await options.fetch(`${options.url.replace(/\/+$/, "")}${path}`, options.signal);
      const { statusCode, body } = response;
      const [series] = kind === "prometheus" ? resultsOf(body) : [];
      // The format of traces (JSON or protobuf) varies, but no other value equals the ID.
      const hasSpan = kind !== "prometheus" && body.includes(canary.id) && body.includes(canarySpan.name);
      if (statusCode === 200 && (hasSpan || series !== undefined)) return { kind: "found", series, response };
      const problem = statusCode === 200 ? "its answer is empty" : `HTTP ${statusCode}`;
      last = { kind: "missing", problem, response };
    } catch (error) {
      last = { kind: "missing", problem: codeOf(error), response: undefined };
    }
  }
  return last;
}

function pathsOf({ kind, canary: { id: canaryId, traceId, timeMs } }: ReadBackOptions): readonly string[] {
  switch (kind) {
    case "prometheus": {
      // If the clocks differ, data written at the node's time may be invisible at the backend's.
      const nodeSeconds = ((timeMs + LOOK_AHEAD_MS) / 1_000).toFixed(3);
      // Prometheus 3 can keep OpenTelemetry's names unchanged. Older versions refuse queries for such names.
      return [
        `{"blixard.telemetry.canary_id"="${canaryId}"}`,
        `${canaryMetric.prometheusName}{blixard_telemetry_canary_id="${canaryId}"}`,
      ].flatMap((selector) => {
        const query = `/api/v1/query?query=${encodeURIComponent(selector)}`;
        return [query, `${query}&time=${nodeSeconds}`];
      });
    }
    case "jaeger":
      return [`/api/v3/traces/${traceId}`, `/api/traces/${traceId}`];
    case "tempo":
      return [`/api/traces/${traceId}`];
  }
}

/** Responses that show that this is another kind of server: Go's 404 text, or a web page. */
const NO_SUCH_PATH = /^\s*(404 page not found|<)/i;

/** Returns whether the response has a form that the expected backend could have sent. */
export function isOfBackend(kind: BackendKind, { statusCode, body }: SmallResponse): boolean {
  // A refusal by a proxy says nothing about the backend.
  if (statusCode !== 200 && statusCode !== 404) return true;
  const text = body.toString("utf8", 0, 1_000);
  return kind === "prometheus" ? /"status" *: *"/.test(text) : !NO_SUCH_PATH.test(text);
}

const instantQueryAnswer = z.object({
  data: z.object({ result: z.array(z.object({ metric: z.record(z.string(), z.string()) })) }),
});

/** Label sets in the response to an instant query; empty if it is not one. */
export function resultsOf(body: Buffer): readonly SeriesLabels[] {
  const results = matchJson(instantQueryAnswer, body.toString("utf8"))?.data.result ?? [];
  return results.slice(0, 1_000).map(({ metric }) => metric);
}

/** Names for humans. */
export function withoutCredentials(url: string): string {
  const parsed = URL.parse(url);
  return parsed === null ? "its URL" : `${parsed.protocol}//${parsed.host}${parsed.pathname.replace(/\/+$/, "")}`;
}
