/**
 * Handles an HTTP request: identifies the caller and the method, checks access and limits, and starts the span.
 * `answer-call.ts` does the rest, in the async context of the call's span until the last message.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createTurnQueue } from "#base/turns.ts";
import { describePrincipal, maySee } from "#model/access/principal.ts";
import type { ManualSpan, Telemetry } from "#telemetry/port.ts";
import type { Routes } from "../routes.ts";
import type { HttpRequest, HttpResponse } from "../transport/http-front.ts";
import { destroyResponse } from "../transport/late-destroy.ts";
import { type ActiveCalls, shuttingDown } from "./active-calls.ts";
import { answerCall, type AnswerLimits, type Exchange } from "./answer-call.ts";
import { createDenialAudit } from "./audit.ts";
import type { Call, Caller, Refusal, RejectionReason } from "./call.ts";
import { recheckProject } from "./call-project.ts";
import { type CallShareLimits, createCallShares } from "./call-shares.ts";
import { type CallTelemetry, OTHER_METHOD } from "./call-telemetry.ts";
import { statusNameOf } from "./errors.ts";
import { carriesGuestTraffic, createGuestTraffic } from "./guest-traffic.ts";
import type { IdentifyCaller } from "./identify-caller.ts";
import { foreignRules } from "./method-rules.ts";
import { contentTypeOf, headerOf, hostOf, pathOf } from "./request-headers.ts";
import { planSpanPlace, SAMPLING_HEADER } from "./trace-headers.ts";

export interface CallLimits extends CallShareLimits, AnswerLimits {}

export interface DispatcherOptions {
  /** The routes change with the node's role. */
  readonly routes: () => Routes;
  readonly active: ActiveCalls;
  readonly telemetry: Telemetry;
  readonly callTelemetry: CallTelemetry;
  readonly limits: CallLimits;
  readonly clock: Clock;
}

const MAXIMUM_METHOD_LENGTH = 128;

/** Returns a function that begins to answer a request, and returns who has called. */
export function createDispatcher(options: DispatcherOptions) {
  const { telemetry, limits, active } = options;
  const serve = createCallServer(options);
  const takeSlot = createCallShares(limits);
  const traffic = createGuestTraffic(options.clock);

  return (identify: IdentifyCaller, request: HttpRequest, response: HttpResponse): Caller => {
    response.on("error", () => undefined);
    const { byPath, unknown } = options.routes();
    const path = pathOf(request);
    const known = byPath.get(path);
    const method = known?.handler.method;
    const rules = known?.rules ?? foreignRules;
    const contentType = contentTypeOf(request);
    const handler = known?.handler ?? (contentType.startsWith("application/connect+") ? unknown.stream : unknown.unary);
    const { caller, refusal } = identify(request, rules);
    // The connection may be closed before the call has its turn, and then it has no address.
    const { remoteAddress, remotePort } = request.socket;
    const peerAddress = caller.listener === "unix" ? undefined : remoteAddress;
    const closing: Refusal | undefined = active.isDraining
      ? { reason: "shutting_down", error: shuttingDown() }
      : undefined;
    const place = refusal ?? closing ?? takeSlot(caller, peerAddress, method);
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
        const now = identify(request, rules);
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
    const served = serve({ call, handler, request, response }, remotePort)
      .catch((error: unknown) => {
        telemetry.logger.error("a call could not be served", { "rpc.method": call.rpcMethod }, error);
        destroyResponse(response);
      })
      .finally(() => (isRefused ? undefined : place[Symbol.dispose]()));
    active.add(call, served);
    return caller;
  };
}

/** Returns a function that answers a call in its turn, and records its span, its metrics and its denial. */
function createCallServer({ telemetry, callTelemetry, limits, clock }: DispatcherOptions) {
  const auditDenial = createDenialAudit(telemetry.logger, () => clock.monotonicMs());
  const turns = createTurnQueue(clock);
  const heartbeatTurns = createTurnQueue(clock);

  function startSpan(call: Call, request: HttpRequest, peerPort: number | undefined): ManualSpan {
    const isKnown = call.caller.principal.kind !== "anonymous";
    const incoming = telemetry.tracing.extract(
      { get: (name) => headerOf(request, name), names: () => Object.keys(request.headers) },
      isKnown ? "known" : "stranger",
    );
    const place = planSpanPlace(incoming, isKnown, headerOf(request, SAMPLING_HEADER));
    const authority = hostOf(request);
    const peer = { listener: call.caller.listener, address: call.peerAddress, port: peerPort, authority };
    return callTelemetry.startSpan(call, place, peer, pathOf(request).slice(1, MAXIMUM_METHOD_LENGTH + 1));
  }

  return async (exchange: Exchange, peerPort: number | undefined): Promise<void> => {
    const { call, request } = exchange;
    const measurement = callTelemetry.measure(call);
    // After a restart of this server, thousands of nodes register and ask for their VMs. Heartbeats, which are not traced,
    // overtake them: otherwise, nodes would count as lost. After a pause, these can be many, too.
    await (call.rules.traced || call.method?.methodKind === "server_streaming" ? turns : heartbeatTurns).enter();
    const span = isTraced(call) ? startSpan(call, request, peerPort) : undefined;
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
  const isCheckedLate = selection !== undefined || caller.proof !== undefined || caller.principal.kind === "node";
  return isHidden || status === "UNAUTHENTICATED" || (isCheckedLate && status === "PERMISSION_DENIED");
}

function unknownMethod(path: string): Refusal {
  const error = new BlixardError("UNIMPLEMENTED", `the node has no method ${JSON.stringify(path.slice(0, 128))}`, {
    hint: "Check that client and node have the same version. gRPC reflection lists the methods of the node.",
  });
  return { reason: "invalid", error };
}
