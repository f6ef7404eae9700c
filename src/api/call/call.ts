/**
 * State of one call: caller, method, span and result. The dispatcher creates it; gate, interceptor and handlers find it
 * in Connect's context values.
 */
import { X509Certificate } from "node:crypto";
import type { DescMethod } from "@bufbuild/protobuf";
import {
  createContextKey,
  type ConnectError,
  type ContextKey,
  type ContextValues,
  type HandlerContext,
} from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { describePrincipal, mayCall, type Principal, type ProjectSelection } from "#model/access/principal.ts";
import type { ActiveSpan } from "#telemetry/port.ts";
import type { CheckedProof } from "#trust/call-proof.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import type { Pace } from "./guest-traffic.ts";
import type { CallRules } from "./method-rules.ts";

export type ListenerKind = "unix" | "tcp";
export type RpcSystem = "grpc" | "connectrpc";
export type RejectionReason = "auth" | "overload" | "invalid" | "shutting_down";

export interface Caller {
  readonly listener: ListenerKind;
  readonly principal: Principal;
  /** Client certificate (DER) of a TLS caller, so that another node can identify the caller. */
  readonly certificate?: Buffer | undefined;
  /** ID of the node that passed the call on. */
  readonly forwardedBy?: string | undefined;
  /** It says what the user has signed. Only calls that an agent passed on have one. */
  readonly proof?: CheckedProof | undefined;
}

export interface Call {
  readonly caller: Caller;
  /** Undefined on the Unix socket. */
  readonly peerAddress: string | undefined;
  readonly system: RpcSystem;
  /** Undefined if the method does not exist. */
  readonly method: DescMethod | undefined;
  readonly rules: CallRules;
  /** `blixard.v1.VmService/CreateVm`, or `_OTHER`. */
  readonly rpcMethod: string;
  /** Aborts the call: after its deadline, on shutdown, or by the caller. */
  readonly abort: AbortController;
  /** If set before the body is read, the call is refused with this error. */
  readonly refusal: Refusal | undefined;
  /** Returns a refusal if the call would be refused now. Access can be revoked during a call. */
  readonly recheck: () => Refusal | undefined;
  /** Only calls that carry the bytes of guests are paced. */
  readonly pace: Pace | undefined;
  /** The caller at the last `recheck`. Decisions use this one, because a caller can hold its request back. */
  latestPrincipal: Principal;
  /** The project of the request, once it was read. Undefined if it names no project. */
  selection: ProjectSelection | undefined;
  /** Absent for refused calls. */
  span: ActiveSpan | undefined;
  /** The request was decoded and the handler has started. */
  reachedHandler: boolean;
  /** The error for the caller. Undefined on success. */
  failure: ConnectError | undefined;
}

export interface Refusal {
  readonly reason: RejectionReason;
  readonly error: BlixardError;
}

export function isStream(method: DescMethod | undefined): boolean {
  return method !== undefined && method.methodKind !== "unary";
}

export function principalOf(values: ContextValues): Principal {
  return values.get(callKey)?.latestPrincipal ?? { kind: "anonymous" };
}

/** Extracts what `control/` needs to know of a request about an object of a project. */
export function requestOf(
  { project, operationId }: { readonly project: string; readonly operationId: string },
  { values, signal }: Pick<HandlerContext, "values" | "signal">,
) {
  return { project, operationId, signal, principal: principalOf(values), caller: callerOf(values) };
}

/** Name of the caller in the audit log. */
export function callerOf(values: ContextValues): string {
  const call = values.get(callKey);
  return call === undefined ? "" : describePrincipal(call.caller.principal);
}

/** ID of the node that makes the call. @throws BlixardError PERMISSION_DENIED for other callers */
export function callingNode(values: ContextValues): string {
  const principal = values.get(callKey)?.caller.principal;
  if (principal?.kind === "node") return principal.nodeId;
  throw new BlixardError("PERMISSION_DENIED", "only nodes of the cluster may make this call");
}

/** Fingerprint of the key in the caller's certificate. Empty if it has none. */
export function callingKey(values: ContextValues): string {
  const certificate = values.get(callKey)?.caller.certificate;
  return certificate === undefined ? "" : fingerprintOf(new X509Certificate(certificate).publicKey);
}

export function isCalledByServer(values: ContextValues): boolean {
  return mayCall(principalOf(values), "server");
}

export const callKey: ContextKey<Call | undefined> = createContextKey<Call | undefined>(undefined, {
  description: "call",
});

/** This error is shared, because creating an error with its stack for each call is expensive. */
export const CALL_ENDED = new BlixardError("CANCELLED", "the call has ended");
