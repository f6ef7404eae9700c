/**
 * The trace of one command, without OpenTelemetry, which would take longer than most commands. It creates the IDs, adds
 * a `traceparent` to every call, and keeps finished spans until they are sent to the node.
 *
 *   blixard vm create        root, or child of TRACEPARENT
 *   ├─ cli.start             until the node is found
 *   ├─ …VmService/CreateVm   one client span a call
 *   └─ …VmService/WatchVms
 *
 * Commands that only read do not start a trace, because sending spans would take a tenth of their time. The node starts
 * the trace instead.
 *
 * A trace ID begins with the time, because AWS X-Ray may need that, and the CLI does not know the node's
 * `id_generator`.
 */
import { createContextKey } from "@connectrpc/connect";
import type { TraceContext } from "#base/trace-context.ts";
import type { Environment } from "#config/paths.ts";
import { formatBaggage, parseBaggage } from "#trace/baggage.ts";
import { formatTraceparent, parseTraceparent, timedTraceId } from "#trace/w3c-trace-context.ts";

export interface TraceSources {
  readonly environment: Environment;
  /** Start of the command (and its process). Unix time in ms, with fractions. */
  readonly startTimeMs: number;
  now(): number;
  randomHex(bytes: number): string;
}

export interface FinishedSpan {
  readonly spanId: string;
  /** Empty for a root span. */
  readonly parentSpanId: string;
  readonly name: string;
  /** Work of the command itself. All other spans are those of a client. */
  readonly isStep?: true;
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  readonly attributes: Readonly<Record<string, string | number>>;
  /** Present if it failed. */
  readonly errorMessage?: string | undefined;
}

/** Address of the node, as the user gave it. */
export interface CalledServer {
  readonly transport: "unix" | "tcp";
  /** The host, or the path of a Unix socket. */
  readonly address: string;
  readonly port?: number;
}

export interface CallSpan {
  /** Headers of the call. */
  readonly headers: Readonly<Record<string, string>>;
  /** Only the first call has an effect. */
  end(outcome: { readonly status: string; readonly errorMessage?: string }): void;
}

/** Asks the node to decide on sampling. */
const SAMPLING_HEADER = "blixard-sampling";

const MAXIMUM_SPANS = 256;

export class CommandTrace {
  /** Name of the command without its arguments: `vm create`. */
  readonly command: string;
  readonly #sources: TraceSources;
  readonly #inherited: TraceContext | undefined;
  readonly #baggage: { readonly baggage?: string };
  #context: TraceContext | undefined;
  #hasStarted = false;
  #droppedCount = 0;
  readonly #recorded: boolean;
  readonly #attributes: Record<string, string | number> = {};
  readonly #finished: FinishedSpan[] = [];
  readonly #open = new Set<CallSpan["end"]>();

  /** @param recorded whether the command starts its own trace; it always continues an inherited one */
  constructor(command: string, sources: TraceSources, recorded: boolean) {
    const { TRACEPARENT: traceparent = "", TRACESTATE: traceState, BAGGAGE: baggage } = sources.environment;
    this.command = command;
    this.#sources = sources;
    this.#inherited = parseTraceparent(traceparent, traceState);
    this.#recorded = recorded || this.#inherited !== undefined;
    // The valid part of the baggage is passed on, within the limits. The node decides what to accept.
    const header = baggage && formatBaggage(parseBaggage(baggage).members).header;
    this.#baggage = header ? { baggage: header } : {};
  }

  /** Created when it is used: commands that only read need no IDs, and `node:crypto` would take a tenth of their time. */
  get context(): TraceContext {
    this.#context ??= {
      traceId: this.#inherited?.traceId ?? timedTraceId(this.#sources.startTimeMs, this.#sources.randomHex(12)),
      spanId: this.#sources.randomHex(8),
      sampled: this.#inherited?.sampled ?? false,
      ...(this.#inherited?.traceState === undefined ? {} : { traceState: this.#inherited.traceState }),
      ...this.#baggage,
    };
    return this.#context;
  }

  /** Adds attributes to the command's own span. */
  setAttribute(name: "blixard.vm.name" | "blixard.image.name" | "blixard.operation.id", value: string): void {
    this.#attributes[name] = value;
  }

  /** The command is ready for its first call. */
  endStart(): void {
    if (!this.#hasStarted) this.recordStep("cli.start", this.#sources.startTimeMs);
    this.#hasStarted = true;
  }

  /** Work of the command itself that ends now. */
  recordStep(name: "cli.start" | "cli.fetch", startTimeMs: number): void {
    if (this.#recorded)
      this.#keep({ spanId: this.#sources.randomHex(8), name, isStep: true, startTimeMs, attributes: {} });
  }

  #keep(span: Omit<FinishedSpan, "parentSpanId" | "endTimeMs">): void {
    if (this.#finished.length >= MAXIMUM_SPANS - 1) {
      this.#droppedCount++;
      const lastGood = this.#finished.findLastIndex(({ errorMessage }) => errorMessage === undefined);
      // A call that has failed takes the place of one that has not.
      if (span.errorMessage === undefined || lastGood < 0) return;
      this.#finished.splice(lastGood, 1);
    }
    this.#finished.push({ ...span, parentSpanId: this.context.spanId, endTimeMs: this.#endAfter(span) });
  }

  /** The clock may have been set back since the start. */
  #endAfter({ startTimeMs }: { readonly startTimeMs: number }): number {
    return Math.max(startTimeMs, this.#sources.now());
  }

  /** @param method `blixard.v1.VmService/CreateVm` */
  startCall(method: string, server: CalledServer, system: "grpc" | "connectrpc"): CallSpan {
    if (!this.#recorded) return { headers: { ...this.#baggage }, end: () => {} };
    const context = { ...this.context, spanId: this.#sources.randomHex(8) };
    const startTimeMs = this.#sources.now();
    const end: CallSpan["end"] = ({ status, errorMessage }) => {
      if (!this.#open.delete(end)) return;
      const attributes = {
        "rpc.system.name": system,
        "rpc.method": method,
        "rpc.status_code": status,
        "server.address": server.address,
        ...(server.port === undefined ? {} : { "server.port": server.port }),
        "network.transport": server.transport,
        ...(errorMessage === undefined ? {} : { "error.type": status }),
      };
      this.#keep({ spanId: context.spanId, name: method, startTimeMs, attributes, errorMessage });
    };
    this.#open.add(end);
    return {
      headers: {
        traceparent: formatTraceparent(context),
        ...(context.traceState === undefined ? {} : { tracestate: context.traceState }),
        ...(context.sampled ? {} : { [SAMPLING_HEADER]: "defer" }),
        ...this.#baggage,
      },
      end,
    };
  }

  /**
   * Ends calls that the command left open (such as a watch) and its own span. Returns all spans, the command's last. At
   * most 256.
   */
  finish(outcome: {
    readonly exitCode: number;
    readonly processId: number;
    readonly error?: { readonly code: string; readonly message: string } | undefined;
  }): readonly FinishedSpan[] {
    const { exitCode, processId, error } = outcome;
    for (const end of this.#open) end({ status: "CANCELLED" });
    const own: FinishedSpan = {
      spanId: this.context.spanId,
      parentSpanId: this.#inherited?.spanId ?? "",
      name: `blixard ${this.command}`,
      startTimeMs: this.#sources.startTimeMs,
      endTimeMs: this.#endAfter(this.#sources),
      attributes: {
        "blixard.cli.command": this.command,
        "blixard.cli.exit_code": exitCode,
        ...(this.#droppedCount > 0 && { "blixard.cli.dropped_span_count": this.#droppedCount }),
        "process.pid": processId,
        ...this.#attributes,
        ...(error === undefined ? {} : { "blixard.error.code": error.code, "error.type": error.code }),
      },
      errorMessage: error?.message,
    };
    return [...this.#finished, own];
  }

  /** The caller has given the command a trace that is recorded, and so will look for its spans. */
  get isAwaited(): boolean {
    return this.#inherited?.sampled === true;
  }

  /** True if there are spans to send. */
  get hasCalls(): boolean {
    return this.#open.size > 0 || this.#finished.some(({ isStep }) => !isStep);
  }
}

/** Gives a call another trace than that of the whole command. */
export const traceOfCall = createContextKey<CommandTrace | undefined>(undefined);
