/**
 * Handles an HTTP request: identifies the caller and the method, checks access and limits, and starts the span.
 * `answer-call.ts` does the rest, in the async context of the call's span until the last message.
 */
import type { DescMethod } from "@bufbuild/protobuf";
import type { UniversalHandler } from "@connectrpc/connect/protocol";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { createTurnQueue } from "#base/turns.ts";
import { describePrincipal, maySee } from "#model/access/principal.ts";
import type { ManualSpan, Telemetry } from "#telemetry/port.ts";
import type { HttpRequest, HttpResponse } from "../transport/http-front.ts";
import { type ActiveCalls, createActiveCalls, shuttingDown } from "./active-calls.ts";
import { answerCall, type AnswerLimits, type Exchange } from "./answer-call.ts";
import { createDenialAudit } from "./audit.ts";
import { type Call, type Caller, isStream, type Refusal, type RejectionReason } from "./call.ts";
import { recheckProject } from "./call-project.ts";
import { type CallShareLimits, createCallShares } from "./call-shares.ts";
import { type CallTelemetry, OTHER_METHOD } from "./call-telemetry.ts";
import { statusNameOf } from "./errors.ts";
import { carriesGuestTraffic, createGuestTraffic } from "./guest-traffic.ts";
import { type CallRules, foreignRules, rulesOnNode } from "./method-rules.ts";
import { contentTypeOf, headerOf, pathOf } from "./request-headers.ts";
import { planSpanPlace, SAMPLING_HEADER } from "./trace-headers.ts";
import { destroy } from "./write-response.ts";

export interface CallLimits extends CallShareLimits, AnswerLimits {}

export interface DispatcherRoutes {
  readonly handlers: readonly UniversalHandler[];
  /** Methods that another node serves. That node checks their callers. */
  readonly forwardedPaths: ReadonlySet<string>;
  /** Handlers for unknown methods. They only refuse calls. */
  readonly unknown: { readonly unary: UniversalHandler; readonly stream: UniversalHandler };
}

export interface DispatcherOptions {
  readonly routes: DispatcherRoutes;
  readonly telemetry: Telemetry;
  readonly callTelemetry: CallTelemetry;
  readonly limits: CallLimits;
  readonly clock: Clock;
}

/** Identifies callers of a listener. */
export interface ListenerView {
  identify(request: HttpRequest, rules: CallRules): { readonly caller: Caller; readonly refusal: Refusal | undefined };
}

export interface Dispatcher extends Pick<ActiveCalls, "drain" | "recheckCallers" | "abort" | "idle"> {
  /** Returns who has called. */
  dispatch(view: ListenerView, request: HttpRequest, response: HttpResponse): Caller;
  /** Whether only servers may make this call. */
  isForServers(request: HttpRequest): boolean;
  /** See `ApiServer.replaceServices`. */
  replaceRoutes(routes: DispatcherRoutes): Promise<void>;
}

const MAXIMUM_METHOD_LENGTH = 128;

export function createDispatcher(options: DispatcherOptions): Dispatcher {
  const { telemetry, limits } = options;
  const active = createActiveCalls();
  const serve = createCallServer(options);
  let table = createTable(options.routes);
  const shares = createCallShares(limits);
  const traffic = createGuestTraffic(options.clock);

  /** Reserves a slot in the caller's share, or returns why there is none. */
  function findPlace(
    caller: Caller,
    address: string | undefined,
    method: DescMethod | undefined,
  ): Disposable | Refusal {
    if (active.isDraining()) return { reason: "shutting_down", error: shuttingDown() };
    try {
      return shares.enter(caller, address, { isStream: isStream(method), isForGuest: carriesGuestTraffic(method) });
    } catch (error) {
      return { reason: "overload", error: toBlixardError(error) };
    }
  }

  function createExchange(
    view: ListenerView,
    request: HttpRequest,
    response: HttpResponse,
  ): { readonly exchange: Exchange; readonly place: Disposable | undefined } {
    const path = pathOf(request);
    const known = table.handlers.get(path);
    const method = known?.handler.method;
    const rules = known?.rules ?? foreignRules;
    const contentType = contentTypeOf(request);
    const handler =
      known?.handler ?? (contentType.startsWith("application/connect+") ? table.unknown.stream : table.unknown.unary);
    const { caller, refusal } = view.identify(request, rules);
    const peerAddress = caller.listener === "unix" ? undefined : request.socket.remoteAddress;
    const place = refusal === undefined ? findPlace(caller, peerAddress, method) : refusal;
    const isRefused = "error" in place;
    // Heartbeats and health checks never stop, and strangers must not slow anything down.
    if (!isRefused && rules.traced && ["user", "owner"].includes(caller.principal.kind)) traffic.noteCall();
    const abort = new AbortController();
    const holderOf = (): string => call.selection?.project ?? describePrincipal(caller.principal);
    const call: Call = {
      caller,
      peerAddress,
      system: contentType.startsWith("application/grpc") ? "grpc" : "connectrpc",
      method,
      rules,
      // The name does not come from the request, because every recorded span would keep its own copy.
      rpcMethod: known?.name ?? OTHER_METHOD,
      abort,
      pace: !isRefused && carriesGuestTraffic(method) ? traffic.open(holderOf, abort.signal) : undefined,
      refusal: isRefused ? place : known === undefined ? unknownMethod(path) : undefined,
      recheck() {
        const now = view.identify(request, rules);
        const before = call.latestPrincipal;
        call.latestPrincipal = now.caller.principal;
        return now.refusal ?? recheckProject(call, before);
      },
      latestPrincipal: caller.principal,
      selection: undefined,
      span: undefined,
      reachedHandler: false,
      failure: undefined,
    };
    return { exchange: { call, handler, request, response }, place: isRefused ? undefined : place };
  }

  return {
    dispatch(view, request, response) {
      response.on("error", () => undefined);
      const { exchange, place } = createExchange(view, request, response);
      const { call } = exchange;
      const served = serve(exchange)
        .catch((error: unknown) => {
          telemetry.logger.error("a call could not be served", { "rpc.method": call.rpcMethod }, error);
          destroy(response);
        })
        .finally(() => {
          place?.[Symbol.dispose]();
          active.delete(call);
        });
      active.add(call, served);
      return call.caller;
    },
    isForServers: (request) => table.handlers.get(pathOf(request))?.rules.requiredRole === "server",
    replaceRoutes(routes) {
      table = createTable(routes);
      return active.outlast(routes.forwardedPaths);
    },
    drain: active.drain,
    recheckCallers: active.recheckCallers,
    abort: active.abort,
    idle: active.idle,
  };
}

/** Returns a function that answers a call in its turn, and records its span, its metrics and its denial. */
function createCallServer({ telemetry, callTelemetry, limits, clock }: DispatcherOptions) {
  const auditDenial = createDenialAudit(telemetry.logger, () => clock.monotonicMs());
  const turns = createTurnQueue(clock);
  const heartbeatTurns = createTurnQueue(clock);

  function startSpan(call: Call, request: HttpRequest): ManualSpan {
    const isKnown = call.caller.principal.kind !== "anonymous";
    const incoming = telemetry.tracing.extract(
      { get: (name) => headerOf(request, name), names: () => Object.keys(request.headers) },
      isKnown ? "known" : "stranger",
    );
    const place = planSpanPlace(incoming, isKnown, headerOf(request, SAMPLING_HEADER));
    const { remoteAddress, remotePort } = request.socket;
    const authority = headerOf(request, ":authority") ?? headerOf(request, "host");
    const peer = { listener: call.caller.listener, address: remoteAddress, port: remotePort, authority };
    return callTelemetry.startSpan(call, place, peer, pathOf(request).slice(1, MAXIMUM_METHOD_LENGTH + 1));
  }

  return async (exchange: Exchange): Promise<void> => {
    const { call, request } = exchange;
    const measurement = callTelemetry.measure(call);
    // After a restart of this server, thousands of nodes register and ask for their VMs. Heartbeats, which are not traced,
    // overtake them: otherwise, nodes would count as lost. After a pause, these can be many, too.
    await (call.rules.traced || call.method?.methodKind === "server_streaming" ? turns : heartbeatTurns).enter();
    const span = isTraced(call) ? startSpan(call, request) : undefined;
    call.span = span;
    // A call without a span must not run in the span of the code that opened the listener.
    await telemetry.tracing.run(span?.context, () => answerCall(exchange, measurement, limits));
    measurement.end();
    const rejection = rejectionOf(call);
    if (rejection !== undefined) callTelemetry.rejected(rejection);
    if (rejection === "auth" && isWorthRecording(call)) auditDenial(call);
    if (span !== undefined) callTelemetry.endSpan(span, call);
  };
}

/** The handlers by path. */
function createTable({ handlers, forwardedPaths, unknown }: DispatcherRoutes) {
  const entries = handlers.map((handler) => {
    const rules = rulesOnNode(handler.method, forwardedPaths.has(handler.requestPath));
    return [handler.requestPath, { handler, rules, name: handler.requestPath.slice(1) }] as const;
  });
  return { handlers: new Map(entries), unknown };
}

/** Refused calls could fill the recorder, and calls that read traces would clutter them. */
function isTraced({ refusal, rules }: Call): boolean {
  if (refusal !== undefined && refusal.reason !== "invalid") return false;
  return rules.traced;
}

/** Unauthenticated callers without credentials would only fill the log. */
function isWorthRecording({ caller, refusal, reachedHandler }: Call): boolean {
  const isKnown =
    caller.principal.kind !== "anonymous" ||
    (caller.forwardedBy !== undefined && refusal?.error.code !== "UNAUTHENTICATED");
  return isKnown || reachedHandler || refusal?.error.code === "CERTIFICATE_INVALID";
}

/** The reason why nothing was done. Undefined if the caller cancelled. */
function rejectionOf(call: Call): RejectionReason | undefined {
  if (call.refusal !== undefined) return call.refusal.reason;
  // Tokens for certificates, roles in projects and rights can only be checked after the request was read.
  if (call.reachedHandler && call.failure !== undefined && isDenial(call, statusNameOf(call.failure))) return "auth";
  const isMistaken = call.failure !== undefined && statusNameOf(call.failure) !== "CANCELLED";
  return isMistaken && !call.reachedHandler ? "invalid" : undefined;
}

function isDenial({ selection, caller, latestPrincipal, rules }: Call, status: string): boolean {
  const isHidden =
    rules.scope === "project" && selection?.allProjects === false && !maySee(latestPrincipal, selection.project);
  const isCheckedLate =
    selection !== undefined || caller.signedDigest !== undefined || caller.principal.kind === "node";
  return isHidden || status === "UNAUTHENTICATED" || (isCheckedLate && status === "PERMISSION_DENIED");
}

function unknownMethod(path: string): Refusal {
  const error = new BlixardError("UNIMPLEMENTED", `the node has no method ${JSON.stringify(path.slice(0, 128))}`, {
    hint: "Check that client and node have the same version. gRPC reflection lists the methods of the node.",
  });
  return { reason: "invalid", error };
}
