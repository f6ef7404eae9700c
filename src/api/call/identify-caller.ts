/** Identifies the callers of each listener. */
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Principal } from "#model/access/principal.ts";
import type { Secret } from "#base/secret.ts";
import { isAuthorized } from "../transport/bearer-token.ts";
import type { HttpRequest } from "../transport/http-front.ts";
import type { Call, Caller } from "./call.ts";
import { CALLER_HEADER, type ForwardedCaller, type ForwardingPolicy, readForwardedCaller } from "./forwarded-caller.ts";
import { refuseCaller, refuseRequest, type GuardPolicy } from "../transport/request-guard.ts";
import type { CertifiedPeer } from "../transport/tls-front.ts";
import type { CallRules } from "./method-rules.ts";
import { hostOf } from "./request-headers.ts";

export type IdentifyCaller = (request: HttpRequest, rules: CallRules) => Pick<Call, "caller" | "refusal">;

/** Anyone who can open the socket owns the node. Only a server's owner is an admin of the cluster. */
export const identifyOnSocket: IdentifyCaller = (_request, { requiredRole }) => {
  const principal: Principal = { kind: "owner" };
  const error = refuseCaller({ principal, requiredRole, scheme: "http" }, { tokenFile: "" });
  return { caller: { listener: "unix", principal }, refusal: error && { reason: "auth", error } };
};

export interface TcpPolicy extends GuardPolicy, ForwardingPolicy {
  /** If true, other machines may call without TLS. */
  readonly plainFromAnywhere: boolean;
}

/** The result is for one call. @param certified undefined without TLS */
export function identifyOnTcp(token: Secret, policy: TcpPolicy, certified: CertifiedPeer | undefined): IdentifyCaller {
  const readCaller = createCallerReader(certified, policy);
  /** It is decided when the call begins. A later check may find the connection closed, and then it has no address. */
  let isPlainFromAfar: boolean | undefined;
  return (request, rules) => {
    const scheme = certified === undefined ? "http" : "https";
    const hasToken = isAuthorized(request.headers.authorization, token);
    isPlainFromAfar ??=
      certified === undefined && !policy.plainFromAnywhere && !isLoopback(request.socket.remoteAddress);
    const { invalid, ...caller }: ReadCaller =
      hasToken && !isPlainFromAfar ? { principal: { kind: "owner" } } : readCaller(request);
    const { principal } = caller;
    const { origin } = request.headers;
    let error = refuseRequest({ ...rules, host: hostOf(request), origin, scheme, principal }, policy);
    if (error?.code === "UNAUTHENTICATED") error = isPlainFromAfar ? refusePlain() : (invalid ?? error);
    // This machine is no exception, because a proxy on it may have got the request from the network.
    if (certified === undefined && rules.carriesCredential) error ??= refusePlainLogin();
    return { caller: { listener: "tcp", ...caller }, refusal: error && { reason: "auth", error } };
  };
}

interface ReadCaller extends Omit<Caller, "listener"> {
  /** It is set if the certificate is not valid. */
  readonly invalid?: BlixardError;
}

/**
 * A caller with an invalid certificate has the rights of an unauthenticated one. Certificates and roles are checked again
 * while the call is open. A call that a server has begun ends when that node no longer counts as one.
 */
function createCallerReader(
  certified: CertifiedPeer | undefined,
  policy: TcpPolicy,
): (request: HttpRequest) => ReadCaller {
  let first: Principal | undefined;
  let forwarded: ForwardedCaller | undefined;
  return (request) => {
    let forwardedBy: string | undefined;
    const certificate = certified?.certificate;
    try {
      const peer: Principal = certified?.principal() ?? { kind: "anonymous" };
      first ??= peer;
      if (first.kind !== "node") return { principal: peer, certificate };
      // As an agent, it may only go on with what it could begin now.
      if (first.isServer === true && peer.kind === "node" && peer.isServer !== true) {
        first = peer;
        forwarded = undefined;
      }
      if (request.headers[CALLER_HEADER] === undefined) return { principal: first, certificate };
      forwardedBy = first.nodeId;
      forwarded ??= readForwardedCaller(request, first, policy);
      return { ...forwarded, principal: forwarded.principal(), forwardedBy };
    } catch (error) {
      const invalid = toBlixardError(error, "CERTIFICATE_INVALID");
      // With the certificate, an agent lets a server say why it is refused.
      return { principal: { kind: "anonymous" }, certificate, forwardedBy, invalid };
    }
  };
}

function refusePlain(): BlixardError {
  return new BlixardError("UNAUTHENTICATED", "calls from other machines to this address must use TLS", {
    hint: "Use the CLI after `blixard login TOKEN@HOST:PORT`, or allow calls without encryption with [node] allow_insecure_bind.",
  });
}

function refusePlainLogin(): BlixardError {
  return new BlixardError("UNAUTHENTICATED", "logins and joins must use TLS", {
    hint: "Call the same port with TLS, as `blixard login` does. Others may have read the token, so revoke it: `blixard cluster token revoke ID`.",
  });
}

function isLoopback(address: string | undefined): boolean {
  return address !== undefined && (/^(::ffff:)?127\./.test(address) || address === "::1");
}
