/**
 * Creates spans and knows which one is active.
 *
 *   Tracing (port) ─→ OpenSpan ─(ends)─→ recorder ─→ (decision) ─→ OTLP
 *
 * Contexts are W3C `TraceContext` values. A context is remote, unless it comes from an open span of this process. Every
 * span goes to the recorder; the sampled flag says whether it is exported when it ends. The root span decides, and its
 * descendants follow:
 *
 *   no parent, or a parent that leaves it to us → the ratio, by trace ID
 *   sampled parent                              → sampled
 *   unsampled parent                            → not, unless its trace was promoted here
 *
 * Before that, a trace rule about the span's VM promotes the trace.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { otelSdkSpanLive, otelSdkSpanStarted } from "#gen/telemetry/metrics.ts";
import type { SpanResource, SpanScope } from "#model/telemetry/recorded-span.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { VmIdentity } from "#model/telemetry/vm-attributes.ts";
import { decidedTraceState } from "#trace/w3c-trace-context.ts";
import type { CounterCell, Metrics, SpanDescriptor, SpanOptions, Tracing } from "../port.ts";
import { createGuestResource } from "../resource/guest-resource.ts";
import type { SpanLimits } from "../telemetry-options.ts";
import { type ContextPolicy, extractContext, injectContext } from "./context-policy.ts";
import type { Exceptions } from "./exceptions.ts";
import {
  callerOf,
  createOwnContext,
  isOpen,
  OpenSpan,
  type OwnContext,
  type SpanEnvironment,
  type SpanParent,
  withPromotion,
} from "./open-span.ts";
import { createRandomIds, type RandomIds } from "./random-ids.ts";
import { isSampledByRatio } from "./trace-id-ratio.ts";

export interface TracingRuntime extends Tracing {
  /** The active span, unless it has ended: background work after its end does not belong to it. */
  activeOpen(): TraceContext | undefined;
}

export interface TracingRuntimeOptions {
  readonly resource: SpanResource;
  readonly scope: SpanScope;
  readonly samplingRatio: number;
  readonly isPromoted: (traceId: string) => boolean;
  /** Receives the attributes of spans as early as possible, so that trace rules can promote their trace. */
  readonly applyRules: SpanEnvironment["applyRules"];
  readonly record: SpanEnvironment["onEnd"];
  readonly policy: ContextPolicy;
  readonly limits?: SpanLimits | undefined;
  /** Receives the errors that end spans. */
  readonly exceptions?: Pick<Exceptions, "record"> | undefined;
  /** Records `otel.sdk.span.*`. */
  readonly metrics: Metrics;
  /** Unix time in ms with fractions. */
  readonly now: () => number;
  /** Default random. */
  readonly ids?: RandomIds;
}

/** The result begins a span, and decides whether it is sampled. */
function createSpanStarter(options: TracingRuntimeOptions) {
  const { applyRules, isPromoted, now, policy, ids = createRandomIds() } = options;
  const cells = { sampled: bindSpanCells(options.metrics, true), held: bindSpanCells(options.metrics, false) };

  const environment: SpanEnvironment = {
    limits: { ...telemetryDefaults.spanLimits, ...options.limits },
    now,
    isPromoted,
    applyRules,
    exceptions: options.exceptions,
    onEnd(span, sampled, caller) {
      cells[sampled ? "sampled" : "held"].live.add(-1);
      options.record(span, sampled, caller);
    },
  };

  function beginContext(spanOptions: SpanOptions<SpanDescriptor>, parent: TraceContext | undefined): OwnContext {
    const traceId = (spanOptions.reserved ?? parent)?.traceId ?? ids.generateTraceId();
    applyRules(traceId, spanOptions.attributes);
    // Our decision is final, because continuations of this trace only see the flag.
    const traceState = decidedTraceState(parent?.traceState);
    const isDecided = parent !== undefined && traceState === parent.traceState;
    const sampled = isDecided ? parent.sampled : isSampledByRatio(traceId, options.samplingRatio);
    const baggage = parent?.baggage ?? spanOptions.baggage;
    const spanId = spanOptions.reserved?.spanId ?? ids.generateSpanId();
    const caller = spanOptions.caller ?? callerOf(parent);
    return createOwnContext({ traceId, spanId, sampled: sampled || isPromoted(traceId), traceState, baggage, caller });
  }

  function begin(
    descriptor: SpanDescriptor,
    spanOptions: SpanOptions<SpanDescriptor>,
    parent: SpanParent | undefined,
    resource: SpanResource = options.resource,
  ): OpenSpan {
    const context = beginContext(spanOptions, parent?.context);
    const span = new OpenSpan(
      {
        descriptor,
        name: spanOptions.name ?? descriptor.name,
        attributes: spanOptions.attributes,
        context,
        parent,
        startTimeMs: spanOptions.startTimeMs ?? now(),
        resource,
        scope: options.scope,
      },
      environment,
    );
    if (context.baggage !== undefined) span.setAttributes(policy.attributes(context.baggage));
    for (const link of spanOptions.links ?? []) span.addLink(link);
    const { started, live } = cells[context.sampled ? "sampled" : "held"];
    started[originOf(parent)].add(1);
    live.add(1);
    return span;
  }

  return { begin, beginContext };
}

export function createTracing(options: TracingRuntimeOptions): TracingRuntime {
  const { isPromoted, policy } = options;
  const { begin, beginContext } = createSpanStarter(options);
  const contexts = new AsyncLocalStorage<SpanParent | undefined>();
  const guestResources = new WeakMap<VmIdentity, SpanResource>();

  /** `parent`: null starts a new trace, undefined uses the active span. */
  function parentOf(parent: TraceContext | null | undefined): SpanParent | undefined {
    if (parent === undefined) return contexts.getStore();
    return parent === null ? undefined : { context: parent, isRemote: !isOpen(parent) };
  }

  function active(): TraceContext | undefined {
    const place = contexts.getStore();
    return place === undefined ? undefined : withPromotion(place.context, isPromoted);
  }

  return {
    async span(descriptor, spanOptions, fn) {
      const span = begin(descriptor, spanOptions, parentOf(spanOptions.parent));
      try {
        return await contexts.run({ context: span.context, isRemote: false }, () => fn(span));
      } catch (error) {
        span.setError(error);
        throw error;
      } finally {
        span.end();
      }
    },
    startSpan: (descriptor, spanOptions) => begin(descriptor, spanOptions, parentOf(spanOptions.parent)),
    reserve: (parent) => beginContext({ attributes: {} }, parent),
    recordSpan(descriptor, spanOptions) {
      const { guest, parent } = spanOptions;
      const resource =
        guest && guestResources.getOrInsertComputed(guest, () => createGuestResource(options.resource, guest));
      // For a guest, this process is a remote host, even if the parent span is open here.
      const isRemote = guest !== undefined || !isOpen(parent);
      const span = begin(descriptor, spanOptions, { context: parent, isRemote }, resource);
      if (spanOptions.error !== undefined) span.setError(spanOptions.error);
      span.end(spanOptions.endTimeMs);
      return span.context;
    },
    active,
    activeOpen() {
      const place = contexts.getStore();
      return place !== undefined && (place.isRemote || isOpen(place.context)) ? active() : undefined;
    },
    run: (context, fn) => contexts.run(parentOf(context ?? null), fn),
    extract: (headers, caller) => extractContext(policy, headers, caller),
    inject: (callee) => injectContext(policy, active(), callee),
  };
}

type ParentOrigin = "none" | "local" | "remote";

/** Binds `otel.sdk.span.*` for one sampling result. */
function bindSpanCells(metrics: Metrics, sampled: boolean) {
  const result = { "otel.span.sampling_result": sampled ? "RECORD_AND_SAMPLE" : "RECORD_ONLY" } as const;
  const started = (origin: ParentOrigin): CounterCell =>
    metrics.bind(otelSdkSpanStarted, { ...result, "otel.span.parent.origin": origin });
  return {
    started: { none: started("none"), local: started("local"), remote: started("remote") },
    live: metrics.bind(otelSdkSpanLive, result),
  };
}

function originOf(parent: SpanParent | undefined): ParentOrigin {
  if (parent === undefined) return "none";
  return parent.isRemote ? "remote" : "local";
}
