/**
 * Passes the calls that the node has read from one VM's traffic through that VM's mask, rate and limit of series, and
 * on to the history and the project's destination. They look like the telemetry of an SDK in the guest.
 *
 *   counts ─► mask ─► histograms ─► every 15 s ─► forwarded, unless the guest sends the same metric
 *   a tree ─► mask ─► without the spans that the guest sends ─► kept and forwarded
 */
import type { Clock } from "#base/clock.ts";
import type { Shares } from "#base/shares.ts";
import type { Tasks } from "#base/tasks.ts";
import type { TokenBucket } from "#base/token-bucket.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { Steps } from "#base/turns.ts";
import { pause } from "#base/waiting.ts";
import type { CallEnds, CallFacts, CallSpan, CallTree } from "#model/calls/observed-calls.ts";
import type { RecordedSpan, SpanAttributes, SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import type { CallInlet, GuestSignal, GuestSource } from "../../guest-port.ts";
import { encodeMetrics } from "../../otlp/encode/encode-metrics.ts";
import { spanEncoding } from "../../otlp/encode/encode-spans.ts";
import { RequestQueue } from "../../otlp/request-queue.ts";
import type { SpanKeeper } from "../../span-keeper.ts";
import type { GuestRoutes } from "../guest-routes.ts";
import { nanoOf } from "../interruption-spans.ts";
import { errorTypeOf, signalsOf, spanAttributesOf, spanNameOf } from "./call-attributes.ts";
import { createCallSeries } from "./call-series.ts";
import { createReportedCalls, type Report } from "./reported-calls.ts";

export interface CallEnvironment {
  readonly scope: SpanScope;
  readonly routes: Pick<GuestRoutes, "forward" | "isReady">;
  readonly keeper: Pick<SpanKeeper, "keepOfVm">;
  readonly shares: Shares;
  readonly ids: { generateTraceId(): string; generateSpanId(): string };
  readonly clock: Clock;
  readonly tasks: Tasks;
}

/** The calls share these with all other telemetry of the machine. */
export interface MachinePipeline {
  readonly resource: () => SpanResource;
  readonly rate: TokenBucket;
  readonly admitSeries: (key: string, weight: number) => boolean;
}

export interface OpenCallInlet extends CallInlet {
  /** Gets each request of the guest, after it was stamped. */
  noteReported(signal: GuestSignal, request: Buffer): Steps<void>;
  /** Ends the series. Otherwise Prometheus would show them for five more minutes. */
  end(): void;
}

type SpanParts = Omit<RecordedSpan, "resource" | "scope" | "links" | "events">;

const EXPORT_INTERVAL_MS = 15_000;
/** SDKs export their spans every 5 s by default. */
export const SDK_WAIT_MS = 7_000;
/** A guest that sends nothing for this long after the first tree has no SDK, and later trees do not wait. */
export const SDK_TRIAL_MS = 20_000;
const MAXIMUM_WAITING_SPANS = 4_096;

export function openCallInlet(
  environment: CallEnvironment,
  source: GuestSource,
  pipeline: MachinePipeline,
): OpenCallInlet {
  const { ids, clock } = environment;
  const reported = createReportedCalls();
  const metrics = exportMetrics(environment, source, pipeline, (name) => reported.hasMetric(name, clock.now()));
  const hide = (text: string): string =>
    source.secretMask?.isEmpty === false ? source.secretMask.applyToText(text) : text;
  /** An SDK may report only sampled requests, so these have their own trial. The values are its monotonic start. */
  const trials = new Map<boolean, number>();
  let waitingSpans = 0;

  function send(spans: readonly SpanParts[]): boolean {
    if (!environment.routes.isReady(source.project) || pipeline.rate.waitMs() > 0) return false;
    const common = { resource: pipeline.resource(), scope: environment.scope, links: [], events: [] };
    const queue = new RequestQueue(spanEncoding);
    for (const span of spans)
      queue.add({ ...span, ...common, name: hide(span.name), attributes: hideIn(span.attributes) });
    for (let request = queue.take(); request !== undefined; request = queue.take()) {
      pipeline.rate.charge(request.bytes.length);
      environment.keeper.keepOfVm({ vm: source, request });
      if (source.isOff !== true) environment.routes.forward(source, "traces", request);
    }
    return true;
  }

  function hideIn(attributes: SpanAttributes): SpanAttributes {
    const entries = Object.entries(attributes);
    return Object.fromEntries(entries.map(([key, value]) => [key, typeof value === "string" ? hide(value) : value]));
  }

  /** Returns false if the tree must be dropped, because too many wait. */
  async function waitForSdk({ isSampled = false, root, children }: CallTree): Promise<boolean> {
    const isOnTrial = clock.monotonicMs() - trials.getOrInsert(isSampled, clock.monotonicMs()) < SDK_TRIAL_MS;
    if (source.isOff === true || !(isOnTrial || reported.hasSdk())) return true;
    if (waitingSpans > MAXIMUM_WAITING_SPANS) return !reported.hasSdk();
    waitingSpans += 1 + children.length;
    await pause(clock, Math.min(SDK_WAIT_MS, Math.max(0, root.endTimeMs + SDK_WAIT_MS - clock.now())));
    waitingSpans -= 1 + children.length;
    return true;
  }

  return {
    count(observed) {
      const masked = observed.map((calls) => withoutSecrets(calls, hide));
      if (source.isOff !== true) metrics.add(masked);
      return masked;
    },
    async record(tree) {
      if (!(await waitForSdk(tree))) return undefined;
      const { contexts, spans } = planSpans(tree, reported.match(tree), ids);
      return send(spans) ? contexts : undefined;
    },
    recordSpan({ parent, name, attributes, ...times }) {
      const place = { traceId: parent.traceId, spanId: ids.generateSpanId(), parentSpanId: parent.spanId };
      send([{ ...place, ...nanosOf(times), name, attributes, kind: "internal", status: { code: "unset" } }]);
    },
    *noteReported(signal, request) {
      if (signal === "metrics") reported.noteMetrics(request, clock.now());
      if (signal === "traces") yield* reported.noteSpans(request, source.clockOffsetMs?.() ?? 0, clock.now());
    },
    end: metrics.end,
  };
}

/** The decoders have left only shapes. But a program may use a secret as the name of a table, a path or a host. */
function withoutSecrets<Calls extends CallFacts & CallEnds>(calls: Calls, hide: (text: string) => string): Calls {
  const { operation, text, summary, target, callee } = calls;
  return {
    ...calls,
    operation: hide(operation),
    text: hide(text),
    summary: hide(summary),
    target: target && hide(target),
    callee: callee.kind === "outside" ? { ...callee, name: hide(callee.name) } : callee,
  };
}

function planSpans(
  { parent, root, children, omitted }: CallTree,
  reports: readonly Report[],
  ids: CallEnvironment["ids"],
) {
  const spans: SpanParts[] = [];

  function place(call: CallSpan, report: Report, above: TraceContext | undefined): TraceContext | undefined {
    if (report !== undefined) return report === "unknown" ? undefined : report;
    const context = { traceId: above?.traceId ?? ids.generateTraceId(), spanId: ids.generateSpanId() };
    spans.push({
      ...context,
      ...(above && { parentSpanId: above.spanId, parentIsRemote: call === root }),
      ...nanosOf(call),
      name: spanNameOf(call),
      kind: signalsOf(call).span.kind,
      status: { code: errorTypeOf(call) === undefined ? "unset" : "error" },
      attributes: spanAttributesOf(call, call === root ? omitted : 0),
    });
    return { ...context, sampled: true };
  }

  const ofRoot = place(root, reports[0], parent);
  const ofChildren = children.map((child, index) => ofRoot && place(child, reports[index + 1], ofRoot));
  return { spans, contexts: [ofRoot, ...ofChildren] };
}

function nanosOf({ startTimeMs, endTimeMs }: Pick<CallSpan, "startTimeMs" | "endTimeMs">) {
  return { startUnixNano: nanoOf(startTimeMs), endUnixNano: nanoOf(Math.max(startTimeMs, endTimeMs)) };
}

/** A VM without calls has no timer. */
function exportMetrics(
  { scope, routes, shares, clock, tasks }: CallEnvironment,
  source: GuestSource,
  { resource, rate, admitSeries }: MachinePipeline,
  isSentByGuest: (metricName: string) => boolean,
) {
  const series = createCallSeries({ project: source.project, shares, admitSeries });
  const ended = new AbortController();
  let isExporting = false;

  function forward(isOver: (metricName: string) => boolean): void {
    const gone = { series: series.end(clock.now(), isOver), deltas: [] };
    for (const request of encodeMetrics(series.families(), gone, {
      resource: resource(),
      scope,
      now: () => clock.now(),
    })) {
      if (request === undefined) continue;
      rate.charge(request.bytes.length);
      routes.forward(source, "metrics", request);
    }
  }

  async function keepExporting(): Promise<void> {
    try {
      while (series.families().length > 0 && (await pause(clock, EXPORT_INTERVAL_MS, ended.signal)))
        forward(isSentByGuest);
    } finally {
      isExporting = false;
    }
  }

  return {
    add(observed: Parameters<CallInlet["count"]>[0]): void {
      if (ended.signal.aborted) return;
      for (const calls of observed) if (!isSentByGuest(signalsOf(calls).metric.name)) series.add(calls, clock.now());
      if (isExporting) return;
      isExporting = true;
      tasks.run({ name: "calls", vmId: source.vmId }, keepExporting);
    },
    end(this: void): void {
      ended.abort();
      forward(() => true);
    },
  };
}
