/**
 * Decides whether a caller may make a request on a listener. Pure.
 *
 *   unix socket   0600: whoever can open it owns the node
 *   TCP, TLS      a client certificate of the cluster says who calls
 *   TCP, plain    the node's token; from this machine alone, unless the operator allows more
 *
 * On TCP, the Host must be an IP address or localhost, which prevents DNS rebinding by web pages, and the Origin must
 * be the node's own.
 */
import { BlixardError } from "#base/errors.ts";
import { type AddressedRequest, refuseForeignRequest } from "#base/own-host.ts";
import {
  describePrincipal,
  isUserRole,
  mayCall,
  type Principal,
  type RequiredRole,
  type Scope,
} from "#model/access/principal.ts";

export interface GuardedRequest extends AddressedRequest {
  readonly principal: Principal;
  readonly requiredRole: RequiredRole;
  /** Default: the whole cluster. */
  readonly scope?: Scope;
  /** Nodes may make the call, although they have no role. Default false. */
  readonly isOpenToNodes?: boolean;
}

export interface GuardPolicy {
  /** Host names that resolve to this node. */
  readonly allowedHosts: readonly string[];
  readonly tokenFile: string;
}

const places: Readonly<Record<Scope, string>> = {
  project: "",
  "any-project": "",
  nodes: " in the whole cluster, or with the right nodes,",
  cluster: " in the whole cluster",
};

/** Returns why the request is refused, or undefined. */
export function refuseRequest(request: GuardedRequest, policy: GuardPolicy): BlixardError | undefined {
  return refuseForeignRequest(request, policy.allowedHosts) ?? refuseCaller(request, policy);
}

/** Returns why the caller's role does not allow the call, or undefined. */
export function refuseCaller(
  request: Omit<GuardedRequest, "host" | "origin">,
  { tokenFile }: Pick<GuardPolicy, "tokenFile">,
): BlixardError | undefined {
  const { principal, requiredRole, scope = "cluster", scheme, isOpenToNodes = false } = request;
  if (mayCall(principal, requiredRole, scope)) return undefined;
  if (principal.kind === "node") return isOpenToNodes ? undefined : refuseNode(principal, requiredRole);
  if (principal.kind !== "anonymous") {
    const where = principal.kind === "user" && principal.projects !== undefined ? places[scope] : "";
    const needed = isUserRole(requiredRole)
      ? `Only callers with the role ${requiredRole}${where}`
      : "Only nodes of the cluster";
    return new BlixardError("PERMISSION_DENIED", `${describePrincipal(principal)} may not make this call`, {
      hint: `${needed} may make this call. An admin can change your role: \`blixard access create NAME --role ROLE\`.`,
    });
  }
  return scheme === "https"
    ? new BlixardError("UNAUTHENTICATED", "the connection has no client certificate", {
        hint: "Log in with a token of the cluster: `blixard login TOKEN@HOST:PORT`.",
      })
    : new BlixardError("UNAUTHENTICATED", "the request has no valid token", {
        hint: `Send the header "Authorization: Bearer TOKEN" with the token in ${tokenFile}, or use the unix socket.`,
      });
}

/** Usually somebody has run a command on the machine of an agent. */
function refuseNode({ nodeId, isServer }: Principal & { readonly kind: "node" }, required: RequiredRole): BlixardError {
  const message =
    isServer === true
      ? `node ${nodeId} may not make this call`
      : `node ${nodeId} is not a server, so it may not make this call`;
  const hint =
    required === "server"
      ? "Only servers may make this call."
      : "Run the command on a server; `blixard node list` shows them. Or log in with a token from `blixard access create NAME --role ROLE`: `blixard login TOKEN@HOST:PORT`.";
  return new BlixardError("PERMISSION_DENIED", message, { hint });
}
