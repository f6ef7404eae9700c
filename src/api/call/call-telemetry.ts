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
import type { CounterCell, HistogramCell, ManualSpan, Telemetry, UpDownCounterCell } from "#telemetry/port.ts";
import { type Call, isStream, type ListenerKind, type RejectionReason, type RpcSystem } from "./call.ts";
import { isServerFailure, statusNameOf } from "./errors.ts";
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

/** The name that the caller used, as the conventions require, not the address. */
interface CalledServer {
  readonly address: string | undefined;
  readonly port: number | undefined;
}

interface MethodCells {
  readonly callActive: UpDownCounterCell;
  readonly streamActive: UpDownCounterCell;
  readonly requestSize: HistogramCell;
  readonly responseSize: HistogramCell;
  readonly durationByStatus: Map<string, readonly HistogramCell[]>;
}

const rejectionReasons = ["auth", "overload", "invalid", "shutting_down"] as const satisfies readonly RejectionReason[];

/** @param monotonicMs a monotonic clock */
export function createCallTelemetry({ metrics, tracing }: Telemetry, monotonicMs: () => number): CallTelemetry {
  const cellsByMethod = { grpc: new Map<string, MethodCells>(), connectrpc: new Map<string, MethodCells>() };
  // The counters are bound at once, so that rejections that never happened are 0 instead of missing.
  const rejections = new Map<RejectionReason, CounterCell>(
    rejectionReasons.map((reason) => [
      reason,
      metrics.bind(grpcServerRejected, { "blixard.grpc.rejection_reason": reason }),
    ]),
  );

  function cellsOf(system: RpcSystem, method: string): MethodCells {
    return cellsByMethod[system].getOrInsertComputed(method, () => {
      const attributes = { "rpc.system.name": system, "rpc.method": method };
      return {
        callActive: metrics.bind(grpcServerCallActive, attributes),
        streamActive: metrics.bind(grpcServerStreamActive, attributes),
        requestSize: metrics.bind(grpcServerRequestSize, attributes),
        responseSize: metrics.bind(grpcServerResponseSize, attributes),
        durationByStatus: new Map(),
      };
    });
  }

  function durationsOf({ system, rpcMethod }: Call, cells: MethodCells, status: string): readonly HistogramCell[] {
    return cells.durationByStatus.getOrInsertComputed(status, () => {
      const attributes = {
        "rpc.system.name": system,
        "rpc.method": rpcMethod,
        "rpc.status_code": status,
        "error.type": isServerFailure(status) ? status : undefined,
      };
      return [metrics.bind(rpcServerCallDuration, attributes), metrics.bind(grpcServerCallDuration, attributes)];
    });
  }

  return {
    startSpan(call, place, peer, originalMethod) {
      // Callers on a Unix socket use no name.
      const server = parseAuthority(peer.listener === "tcp" ? (peer.authority ?? "") : "");
      return tracing.startSpan(rpcServer, {
        // Without an explicit parent, the span would belong to the code that opened the listener.
        parent: place.parent,
        baggage: place.baggage,
        links: place.links,
        // Nodes continue the traces of others.
        caller: call.caller.principal.kind === "node" ? undefined : describePrincipal(call.caller.principal),
        name: call.rpcMethod,
        attributes: {
          "rpc.system.name": call.system,
          "rpc.method": call.rpcMethod,
          "blixard.grpc.listener": peer.listener,
          "network.transport": peer.listener,
          "rpc.method_original": call.rpcMethod === OTHER_METHOD ? originalMethod : undefined,
          "server.address": server.address,
          "server.port": server.port,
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
      const cells = cellsOf(call.system, call.rpcMethod);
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
          for (const cell of durationsOf(call, cells, status)) cell.record(seconds, call.span?.context);
        },
      };
    },
    rejected: (reason) => rejections.get(reason)?.add(1),
  };
}

function parseAuthority(authority: string): CalledServer {
  const [, bracketed, bare, port] = AUTHORITY.exec(authority) ?? [];
  return { address: bracketed ?? bare, port: port === undefined ? undefined : Number(port) };
}
