/** Makes the spans of sampled requests and of some failed and slow ones, and hands them on in one batch for each VM. */
import { randomBytes } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { maskPath } from "#calls/shapes/mask-path.ts";
import type { RequestResult } from "#model/network/traffic.ts";
import { SLOW_REQUEST_MS } from "#model/telemetry/trace-search.ts";
import { ownerAttributes } from "#model/telemetry/vm-attributes.ts";
import type { EdgeSpan, GuestTelemetry } from "#telemetry/guest-port.ts";
import {
  errorTypeOf,
  isSampled,
  parseDetails,
  type RequestKind,
  SWITCHING_PROTOCOLS,
} from "../proxy/request-record.ts";
import { copyOf } from "./record-pipe.ts";
import type { CountedService } from "./service-tallies.ts";
import type { Tally } from "./tally.ts";

export interface SpanSource {
  readonly kind: RequestKind;
  readonly counted: CountedService;
  /** That of the VM, or else that of the service. */
  readonly tally: Tally;
  /** It is an attempt that another one has followed. */
  readonly isRepeated?: boolean;
}

export interface RequestSpansOptions {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly recordSpans: GuestTelemetry["recordEdgeSpans"];
  readonly onDropped: (count: number) => void;
}

export type RequestSpans = ReturnType<typeof createRequestSpans>;

/** Each service gets so many spans of failed requests that were not sampled, and as many of slow ones. */
export const failureSpanLimit = { burst: 20, perSecond: 1 } as const;
const BATCH_MS = 1000;
const BATCH_SPANS = 512;

/** What clients can cause by themselves is no failure of the span, and gets no span without sampling. */
const failureTexts: Partial<Record<RequestResult, string>> = {
  failed: "the VM answered with a server error",
  timeout: "the VM was silent for longer than the route allows",
  unreachable: "no VM accepted the connection",
  broken: "the answer of the VM was cut off or not valid",
  unserved: "no VM of the service gets requests",
};
const REPEATED_TEXT = "the VM closed the connection without an answer, so the proxy repeated the request";

export function createRequestSpans({ nodeId, clock, tasks, recordSpans, onDropped }: RequestSpansOptions) {
  const allowances = {
    failed: new WeakMap<CountedService, TokenBucket>(),
    slow: new WeakMap<CountedService, TokenBucket>(),
  };
  const waiting: { readonly tally: Tally; readonly span: EdgeSpan }[] = [];

  function flush(): void {
    for (const [{ subject, group }, batch] of Map.groupBy(waiting.splice(0), ({ tally }) => tally)) {
      const { "blixard.project.name": project, "blixard.vm.id": vmId = "", "blixard.vm.name": vmName = "" } = subject;
      const spans = batch.map(({ span }) => span);
      if (!recordSpans({ project, vmId, vmName, owner: group }, spans)) onDropped(spans.length);
    }
  }

  function admitsWithoutSample({ kind, counted }: SpanSource, durationMs: number): boolean {
    const isSlow = durationMs >= SLOW_REQUEST_MS && kind.result === "answered" && kind.status !== SWITCHING_PROTOCOLS;
    if (!isSlow && failureTexts[kind.result] === undefined) return false;
    const { burst, perSecond } = failureSpanLimit;
    return allowances[isSlow ? "slow" : "failed"]
      .getOrInsertComputed(counted, () => createTokenBucket(burst, perSecond, () => clock.monotonicMs()))
      .take();
  }

  /** Returns the span that the request got, if it got one. */
  function offer(
    source: SpanSource,
    endTimeMs: number,
    durationMs: number,
    details: string,
    isExample = false,
  ): TraceContext | undefined {
    if (!isSampled(details) && !isExample && !admitsWithoutSample(source, durationMs)) return undefined;
    const { kind, counted, tally, isRepeated = false } = source;
    const { sample, host, path, sourcePort } = parseDetails(copyOf(details));
    const route = counted.service.routes.find(({ name }) => name === kind.routeName);
    const context = {
      traceId: sample?.context.traceId ?? randomBytes(16).toString("hex"),
      // All attempts have sent the same ID to their VMs. It belongs to the last one.
      spanId: sample === undefined || isRepeated ? randomBytes(8).toString("hex") : sample.context.spanId,
      sampled: true,
    };
    const startTimeMs = sample?.startTimeMs ?? endTimeMs - durationMs;
    const span: EdgeSpan = {
      context,
      name: `${kind.method === "_OTHER" ? "HTTP" : kind.method} ${route?.path ?? ""}`.trim(),
      startTimeMs,
      endTimeMs: Math.max(startTimeMs, endTimeMs),
      failure: isRepeated ? REPEATED_TEXT : failureTexts[kind.result],
      caller: sample?.caller,
      isExample,
      sourcePort,
      attributes: {
        "http.request.method": kind.method,
        "http.route": route?.path,
        "http.response.status_code": kind.status,
        "rpc.status_code": kind.grpcStatus,
        "error.type": errorTypeOf(kind),
        "url.scheme": kind.scheme,
        "url.path": maskPath(path ?? "") ?? "",
        "server.address": host,
        "server.port": sample?.serverPort,
        "client.address": sample?.clientAddress,
        "network.protocol.version": sample?.version,
        "blixard.edge.request.result": kind.result,
        "blixard.route.name": kind.routeName || undefined,
        "blixard.node.id": nodeId,
        ...tally.subject,
        ...ownerAttributes(tally.group),
      },
    };
    const count = waiting.push({ tally, span });
    if (count === 1) tasks.run({ name: "edge_traffic" }, () => clock.delay(BATCH_MS).then(flush));
    if (count === BATCH_SPANS || isExample) flush();
    return context;
  }

  return { offer, flush };
}
