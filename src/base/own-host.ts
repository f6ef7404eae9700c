/**
 * Decides whether an HTTP request is meant for this node, or was sent by a web page of another site. Pure.
 *
 * Browsers let any page send requests to any address. The page can only read the responses if its own host name
 * resolves to the node (DNS rebinding), and then the request contains that name. So only requests for the node's own
 * names are served, and for names without a dot, such as those of containers: nobody can register one.
 */
import { BlixardError } from "./errors.ts";

export interface AddressedRequest {
  /** `:authority` or `Host`. */
  readonly host: string | undefined;
  readonly origin: string | undefined;
  readonly scheme: "http" | "https";
}

/** Returns why the request is refused, or undefined. `allowedHosts`: additional host names of this node. */
export function refuseForeignRequest(
  request: AddressedRequest,
  allowedHosts: readonly string[],
): BlixardError | undefined {
  const name = hostNameOf(request.host ?? "");
  if (name === undefined || !isOwnName(name, allowedHosts)) {
    return new BlixardError("PERMISSION_DENIED", "the request names another host", {
      hint: "Call the node by an address, by a name without a dot, or by one that [api] allowed_hosts lists.",
    });
  }
  if (request.origin !== undefined && !isOwnOrigin(request)) {
    return new BlixardError("PERMISSION_DENIED", "the request comes from a web page of another origin", {
      hint: "Web pages may call only the node that served them.",
    });
  }
  return undefined;
}

function hostNameOf(host: string): string | undefined {
  // Node.js's HTTP/2 clients omit the brackets of an IPv6 address.
  const bare = /^([0-9a-f.:]+):\d{1,5}$/i.exec(host)?.[1] ?? "";
  if (/:.*:/.test(bare)) return bare.toLowerCase();
  const match = /^(?:\[([0-9a-f:.]+)\]|([^:[\]/@\s]+))(?::\d{1,5})?$/i.exec(host);
  return (match?.[1] ?? match?.[2])?.toLowerCase();
}

function isOwnName(name: string, allowedHosts: readonly string[]): boolean {
  return isAddress(name) || /^[\w-]+$/.test(name) || allowedHosts.some((allowed) => allowed.toLowerCase() === name);
}

function isOwnOrigin({ origin = "", host = "", scheme }: AddressedRequest): boolean {
  return origin.toLowerCase() === `${scheme}://${host.toLowerCase()}`;
}

/** No registered domain contains a colon or ends with a number, so this is an IP address. */
function isAddress(host: string): boolean {
  return host.includes(":") || /^\d{1,3}(\.\d{1,3}){3}$/.test(host);
}
