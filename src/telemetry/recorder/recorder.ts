/**
 * Every finished span goes to the history, at any sampling ratio. The recorder decides which are also exported.
 *
 *   span ends ─→ history ─┬─ sampled, or its trace was promoted ──────────→ exported
 *                         ├─ failed, slow, or ruled: the trace is promoted → it and all held ones exported
 *                         └─ else held ─ (promotion later exports it) ─ or evicted with its trace
 *
 * A rule about a VM promotes a trace as soon as a span names the VM, ideally before the trace leaves this node. The
 * recorder is called by tracing (start and end of each span), by the API (`ingest`) and by the code that
 * follows trace rules (`setRules`). It never blocks and has no I/O.
 */
import type { RecordedSpan, SpanResource } from "#model/telemetry/recorded-span.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { SpanKeeper } from "../span-keeper.ts";
import { isSampledByRatio } from "../tracing/trace-id-ratio.ts";
import { checkIngestedSpans, type IngestResult, type IngestSource } from "./ingest.ts";
import { createTraceStore, type TraceStoreLimits } from "./trace-store.ts";
import { createVmRules, type VmTraceRule } from "./vm-rules.ts";

export interface RecorderUsage {
  readonly spans: number;
  readonly bytes: number;
  readonly traces: number;
  /** Maximum number of spans. */
  readonly maximumSpans: number;
  /** Number of spans that were removed or refused for lack of space since the start. */
  readonly droppedSpans: number;
}

export interface SpanRecorder {
  /**
   * Stores spans that another process recorded. Invalid ones are dropped and counted, and long values are truncated.
   * They never promote a trace.
   */
  ingest(spans: readonly RecordedSpan[], source: IngestSource): IngestResult;
  usage(): RecorderUsage;
  /** Replaces the trace rules. Traces of these VMs are exported until the end of each rule. */
  setRules(rules: readonly VmTraceRule[]): void;
}

export interface RecordingPipeline extends SpanRecorder {
  /**
   * @param sampled the sampled flag of the span's own context
   * @param caller see `SpanOptions.caller`
   */
  record(span: RecordedSpan, sampled: boolean, caller?: string): void;
  /** Promotes the trace if the span names a VM with a trace rule. */
  applyRules(traceId: string, attributes: Readonly<Record<string, unknown>>): void;
  /** Returns whether an error, a slow span or a rule caused this trace to be exported. */
  isPromoted(traceId: string): boolean;
}

export interface RecorderOptions {
  /** Resource of the node. Clients' spans get its cluster and environment. */
  readonly resource: SpanResource;
  readonly samplingRatio: number;
  /** Thresholds by span name. Slower spans promote their trace. */
  readonly slowThresholdsMs?: Readonly<Record<string, number>> | undefined;
  readonly limits?: Partial<TraceStoreLimits> | undefined;
  readonly exportSpan: (span: RecordedSpan) => void;
  readonly keepSpan?: SpanKeeper["keepSpan"];
  readonly now: () => number;
}

const DEFAULT_LIMITS: TraceStoreLimits = {
  ...telemetryDefaults.recorder,
  maximumSpansPerTrace: 2_000,
  maximumBytesPerTrace: 4 * 2 ** 20,
};

/** Slower spans are always exported. RPC spans are not listed, because streams are long by nature. */
const DEFAULT_SLOW_THRESHOLDS_MS: Readonly<Record<string, number>> = {
  "node.start": 60_000,
  "vm.place": 5_000,
  "vm.start": 60_000,
  "vm.stop": 60_000,
  "vm.delete": 60_000,
  "image.materialize": 60_000,
};

export function createRecorder(options: RecorderOptions): RecordingPipeline {
  const limits = { ...DEFAULT_LIMITS, ...options.limits };
  const store = createTraceStore(limits);
  const rules = createVmRules(options.now);
  const thresholdsNano = new Map(
    Object.entries({ ...DEFAULT_SLOW_THRESHOLDS_MS, ...options.slowThresholdsMs }).map(([name, thresholdMs]) => [
      name,
      BigInt(Math.ceil(thresholdMs * 1e6)),
    ]),
  );

  function isNotable(span: RecordedSpan): boolean {
    if (span.status.code === "error" || rules.matches(span.attributes)) return true;
    const thresholdNano = thresholdsNano.get(span.name);
    return thresholdNano !== undefined && span.endUnixNano - span.startUnixNano > thresholdNano;
  }

  function promote(traceId: string): void {
    store.promote(traceId);
    for (const part of store.get(traceId)) {
      for (const held of part.held ?? []) options.exportSpan(held);
      part.held = undefined;
      part.isExported = true;
    }
  }

  function keep(span: RecordedSpan, sampled: boolean, mayPromote: boolean, caller: string | undefined): void {
    const isExported = sampled || store.isPromoted(span.traceId);
    const { trace, kept } = store.add(span, caller, !isExported);
    options.keepSpan?.(span, trace);
    if (sampled) trace.sampled = true;
    if (isExported) {
      trace.isExported = true;
      options.exportSpan(span);
    } else if (mayPromote && isNotable(span)) {
      promote(span.traceId);
      options.exportSpan(span);
    } else if (kept) {
      (trace.held ??= []).push(span);
    }
  }

  return {
    record: (span, sampled, caller) => keep(span, sampled, true, caller),
    setRules: (wanted) => rules.set(wanted),
    applyRules(traceId, attributes) {
      if (rules.matches(attributes) && !store.isPromoted(traceId)) promote(traceId);
    },
    isPromoted: (traceId) => store.isPromoted(traceId),
    ingest(spans, source) {
      const { accepted, rejected } = checkIngestedSpans(spans, source, options.resource, options.now());
      for (const span of accepted) {
        const parts = store.get(span.traceId);
        if (parts.some((part) => part.spanIds.includes(span.spanId))) continue;
        const [trace] = parts;
        const sampled = trace === undefined ? isSampledByRatio(span.traceId, options.samplingRatio) : trace.sampled;
        keep(span, sampled, false, source.caller);
      }
      return { accepted: accepted.length, rejected };
    },
    usage: () => ({ ...store.usage(), maximumSpans: limits.maximumSpans }),
  };
}
