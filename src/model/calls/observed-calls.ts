/** Declares what a node has read from the traffic of one of its VMs. Every text in it has only a shape. Pure. */
import type { TraceContext } from "#base/trace-context.ts";
import type { CallCounts, CallParty } from "./call-counts.ts";

export const callProtocols = ["http", "grpc", "fastcgi", "postgresql", "mysql", "redis", "tls", "tcp"] as const;
export const callOutcomes = ["answered", "rejected", "failed", "aborted"] as const;
export const parentKinds = ["exact", "guessed", "meanwhile"] as const;

/** Calls that agree in all of these are counted together. `src/calls/call.ts` describes the values. */
export interface CallFacts {
  /** `server`: the VM has answered the call. `client`: the VM has made it. */
  readonly side: "server" | "client";
  readonly protocol: (typeof callProtocols)[number];
  readonly system?: string | undefined;
  /** The port of the server, as the VM sees it. */
  readonly port: number;
  readonly operation: string;
  /** It is empty for all the calls that had no room for a shape of their own. */
  readonly text: string;
  readonly summary: string;
  readonly target?: string | undefined;
  readonly outcome: (typeof callOutcomes)[number];
  readonly status?: string | undefined;
  readonly errorType?: string | undefined;
}

export interface CallEnds {
  readonly caller: CallParty;
  readonly callee: CallParty;
}

export interface ObservedCalls extends CallFacts, CallEnds, CallCounts {}

/** These calls of a VM have ended since the last batch. Health checks are left out. */
export interface VmCalls {
  readonly vmId: string;
  readonly project: string;
  /** Unix time in ms. */
  readonly timeMs: number;
  readonly observed: readonly ObservedCalls[];
}

/** One call. Its times are Unix times in ms, by the clock of the node. */
export interface CallSpan extends CallFacts, CallEnds {
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  readonly clientAddress: string;
  readonly clientPort: number;
  readonly serverAddress: string;
  readonly path?: string | undefined;
  readonly database?: string | undefined;
  readonly returnedRows?: number | undefined;
  readonly protocolVersion?: string | undefined;
  /** Says how a child has found its request. */
  readonly parentKind?: (typeof parentKinds)[number] | undefined;
}

/** The part of a trace that one VM contributes: a request with its calls, or a call that no request has caused. */
export interface CallTree {
  /** The span of the caller. Undefined: the tree begins a trace. */
  readonly parent?: TraceContext | undefined;
  /** The request has come with a sampled `traceparent`. Otherwise, the VM does not know its parent. */
  readonly isSampled?: boolean | undefined;
  readonly root: CallSpan;
  readonly children: readonly CallSpan[];
  /** So many further calls of the request have no span. */
  readonly omitted: number;
}

export function isRequestProtocol(protocol: string): boolean {
  return protocol === "http" || protocol === "grpc" || protocol === "fastcgi";
}

export function isFailure({ outcome }: { readonly outcome: string }): boolean {
  return outcome === "failed" || outcome === "aborted";
}

/**
 * Both ends of a call between two VMs see it, and exactly one of them counts it. The server counts a request, because
 * only its node knows which version has answered. The client counts all else, because it also sees what never arrived.
 */
export function isCountedHere({ side, protocol, caller, callee }: CallFacts & CallEnds): boolean {
  const { kind } = side === "server" ? caller : callee;
  return kind === "route" || kind === "outside" || isRequestProtocol(protocol) === (side === "server");
}

/** `group/web`, `route/shop` or `outside/api.example.com`. */
export function nameOfParty({ kind, name }: CallParty): string {
  return `${kind}/${name}`;
}
