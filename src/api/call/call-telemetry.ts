/** Span and metrics of calls. Cells are bound once per method and outcome, not per call. */
import {
  grpcServerCallActive,
  grpcServerCallDuration,
  grpcServerRejected,
  grpcServerRequestSize,
  grpcServerResponseSize,
  grpcServerStreamActive,
  rpcServerCallDuration,
} from "#gen/telemetry/metrics.ts";
import { rpcServer } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { describePrincipal } from "#model/access/principal.ts";
import { isServerFailure } from "#model/telemetry/grpc-status.ts";
import type { HistogramCell, ManualSpan, Telemetry } from "#telemetry/port.ts";
import { type Call, isStream, type ListenerKind, type RejectionReason } from "./call.ts";
import { statusNameOf } from "./errors.ts";
import type { SpanPlace } from "./trace-headers.ts";

export const OTHER_METHOD = "_OTHER";

/** `host`, `host:port` or `[address]:port`. Other values are ignored. */
const AUTHORITY = /^(?:\[([0-9a-fA-F:.]{2,45})\]|([\w.-]{1,253}))(?::(\d{1,5}))?$/;

export interface Peer {
  readonly listener: ListenerKind;
  readonly address: string | undefined;
  readonly port: number | undefined;
  /** Host name or address that the caller used: `host:port`. */
  readonly authority?: string | undefined;
}

export interface CallMeasurement {
  requestSize(bytes: number): void;
  responseSize(bytes: number): void;
  /** The last byte was sent, or the connection was closed. */
  end(): void;
}

export interface CallTelemetry {
  startSpan(call: Call, place: SpanPlace, peer: Peer, originalMethod: string): ManualSpan;
  /** Records the result of the call. */
  endSpan(span: ManualSpan, call: Call): void;
  measure(call: Call): CallMeasurement;
  rejected(reason: RejectionReason): void;
}

const rejectionReasons = ["auth", "overload", "invalid", "shutting_down"] as const satisfies readonly RejectionReason[];

/** @param monotonicMs a monotonic clock */
export function createCallTelemetry({ metrics, tracing }: Telemetry, monotonicMs: () => number): CallTelemetry {
  type MethodCells = ReturnType<typeof bindMethod>;
  const cellsByMethod = { grpc: new Map<string, MethodCells>(), connectrpc: new Map<string, MethodCells>() };
  const bindRejections = (reason: RejectionReason) =>
    metrics.bind(grpcServerRejected, { "blixard.grpc.rejection_reason": reason });
  // The counters are bound at once, so that rejections that never happened are 0 instead of missing.
  const rejections = new Map(rejectionReasons.map((reason) => [reason, bindRejections(reason)]));

  function bindMethod({ system, rpcMethod }: Call) {
    const attributes = { "rpc.system.name": system, "rpc.method": rpcMethod };
    const durations = new Map<string, readonly HistogramCell[]>();
    function bindDurations(status: string): readonly HistogramCell[] {
      const errorType = isServerFailure(status) ? status : undefined;
      const outcome = { ...attributes, "rpc.status_code": status, "error.type": errorType };
      return [metrics.bind(rpcServerCallDuration, outcome), metrics.bind(grpcServerCallDuration, outcome)];
    }
    return {
      callActive: metrics.bind(grpcServerCallActive, attributes),
      streamActive: metrics.bind(grpcServerStreamActive, attributes),
      requestSize: metrics.bind(grpcServerRequestSize, attributes),
      responseSize: metrics.bind(grpcServerResponseSize, attributes),
      durationsOf: (status: string) => durations.getOrInsertComputed(status, bindDurations),
    };
  }

  return {
    startSpan(call, place, peer, originalMethod) {
      // The conventions require the name that the caller used. Callers on a Unix socket use none.
      const [, bracketed, bare, port] = AUTHORITY.exec(peer.listener === "tcp" ? (peer.authority ?? "") : "") ?? [];
      return tracing.startSpan(rpcServer, {
        // Without an explicit parent, the span would belong to the code that opened the listener.
        ...place,
        // Nodes continue the traces of others.
        caller: call.caller.principal.kind === "node" ? undefined : describePrincipal(call.caller.principal),
        name: call.rpcMethod,
        attributes: {
          "rpc.system.name": call.system,
          "rpc.method": call.rpcMethod,
          "blixard.grpc.listener": peer.listener,
          "network.transport": peer.listener,
          "rpc.method_original": call.rpcMethod === OTHER_METHOD ? originalMethod : undefined,
          "server.address": bracketed ?? bare,
          "server.port": port === undefined ? undefined : Number(port),
          "network.peer.address": peer.address,
          "client.address": peer.address,
          "network.peer.port": peer.port,
          "client.port": peer.port,
        },
      });
    },
    endSpan(span, { failure }) {
      const status = failure === undefined ? "OK" : statusNameOf(failure);
      const isOurs = isServerFailure(status);
      if (isOurs) span.setError(failure?.cause ?? failure);
      span.setAttributes({
        "rpc.status_code": status,
        "error.type": isOurs ? status : undefined,
        "blixard.error.code": failure?.cause instanceof BlixardError ? failure.cause.code : undefined,
      });
      span.end();
    },
    measure(call) {
      const cells = cellsByMethod[call.system].getOrInsertComputed(call.rpcMethod, () => bindMethod(call));
      const startMs = monotonicMs();
      cells.callActive.add(1);
      if (isStream(call.method)) cells.streamActive.add(1);
      return {
        requestSize: (bytes) => cells.requestSize.record(bytes),
        responseSize: (bytes) => cells.responseSize.record(bytes),
        end() {
          cells.callActive.add(-1);
          if (isStream(call.method)) cells.streamActive.add(-1);
          const status = call.failure === undefined ? "OK" : statusNameOf(call.failure);
          const seconds = (monotonicMs() - startMs) / 1000;
          for (const cell of cells.durationsOf(status)) cell.record(seconds, call.span?.context);
        },
      };
    },
    rejected: (reason) => rejections.get(reason)?.add(1),
  };
}
