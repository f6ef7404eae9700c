/** Identifies the callers of each listener. */
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Principal } from "#model/access/principal.ts";
import type { Secret } from "#base/secret.ts";
import type { CertificateHolder } from "#trust/certificate-holder.ts";
import type { ListenerView } from "./dispatcher.ts";
import { isAuthorized } from "../transport/bearer-token.ts";
import type { HttpRequest } from "../transport/http-front.ts";
import { CALLER_HEADER, parseForwardedCaller } from "./forwarded-caller.ts";
import { refuseCaller, refuseRequest, type GuardPolicy } from "../transport/request-guard.ts";

/** Anyone who can open the socket has full access. */
export function createSocketView(): ListenerView {
  const principal: Principal = { kind: "owner" };
  return {
    identify(_request, { requiredRole }) {
      const error = refuseCaller({ principal, requiredRole, scheme: "http" }, { tokenFile: "" });
      return { caller: { listener: "unix", principal }, refusal: asRefusal(error) };
    },
  };
}

export interface TcpPolicy extends GuardPolicy {
  /** Whether calls without TLS are accepted from other machines. */
  readonly plainFromAnywhere: boolean;
  /** Returns the owner of a client certificate. @throws BlixardError CERTIFICATE_INVALID */
  readonly identify: (certificate: Buffer) => CertificateHolder;
}

/** The client of a TLS connection. */
export interface CertifiedPeer extends CertificateHolder {
  /** Certificate in DER. Undefined if it has none. */
  readonly certificate: Buffer | undefined;
}

/** @param certified undefined without TLS */
export function createTcpView(token: Secret, policy: TcpPolicy, certified: CertifiedPeer | undefined): ListenerView {
  return {
    identify(request, { requiredRole, scope }) {
      const scheme = certified === undefined ? "http" : "https";
      const hasToken = isAuthorized(request.headers.authorization, token);
      const isPlainFromAfar =
        certified === undefined && !policy.plainFromAnywhere && !isLoopback(request.socket.remoteAddress);
      const { principal, certificate, invalid } =
        hasToken && !isPlainFromAfar
          ? { principal: { kind: "owner" } as const, certificate: undefined }
          : readCaller(certified, request.headers[CALLER_HEADER], policy.identify);
      const { origin } = request.headers;
      const error = refuseRequest({ host: hostOf(request), origin, scheme, principal, requiredRole, scope }, policy);
      return {
        caller: { listener: "tcp", principal, certificate },
        refusal: asRefusal(
          error?.code !== "UNAUTHENTICATED" ? error : isPlainFromAfar ? refusePlain() : (invalid ?? error),
        ),
      };
    },
  };
}

/**
 * A caller with an invalid certificate has the rights of an unauthenticated one. A node that forwards a call names its
 * caller.
 */
function readCaller(
  certified: CertifiedPeer | undefined,
  forwardedFor: string | string[] | undefined,
  identify: TcpPolicy["identify"],
): {
  readonly principal: Principal;
  readonly certificate: Buffer | undefined;
  /** Why the certificate is not valid. */
  readonly invalid?: BlixardError;
} {
  // This node may forward the call again. With the certificate of the first node, the caller would get its permissions.
  let certificate = forwardedFor === undefined ? certified?.certificate : undefined;
  try {
    const principal: Principal = certified?.principal() ?? { kind: "anonymous" };
    if (principal.kind !== "node" || typeof forwardedFor !== "string") {
      return { principal, certificate: certified?.certificate };
    }
    const caller = parseForwardedCaller(forwardedFor);
    if (!Buffer.isBuffer(caller)) return { principal: caller, certificate: undefined };
    certificate = caller;
    return { principal: identify(caller).principal(), certificate };
  } catch (error) {
    return { principal: { kind: "anonymous" }, certificate, invalid: toBlixardError(error, "CERTIFICATE_INVALID") };
  }
}

function refusePlain(): BlixardError {
  return new BlixardError("UNAUTHENTICATED", "calls from other machines to this address must use TLS", {
    hint: "Use the CLI after `blixard login TOKEN@HOST:PORT`, or allow calls without encryption with [node] allow_insecure_bind.",
  });
}

function asRefusal(error: BlixardError | undefined): ReturnType<ListenerView["identify"]>["refusal"] {
  return error === undefined ? undefined : { reason: "auth", error };
}

function hostOf(request: HttpRequest): string | undefined {
  return "authority" in request ? request.authority : request.headers.host;
}

function isLoopback(address: string | undefined): boolean {
  return address !== undefined && (/^(::ffff:)?127\./.test(address) || address === "::1");
}
