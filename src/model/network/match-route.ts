/** Decides which route gets a request. The proxy's configuration and `explain connection` follow this rule. Pure. */
import { spellingsOfPath } from "./host-name.ts";
import type { NetworkRoute } from "./network.ts";

type Matcher = Pick<NetworkRoute, "host" | "path">;

/** Returns the only wildcard that stands for this name. */
export function wildcardOf(host: string): string {
  return host.replace(/^[^.]+/, "*");
}

/** Returns whether a name of a route or a certificate stands for this host. */
export function coversHost(name: string, host: string): boolean {
  return name === host || name === wildcardOf(host);
}

/** Returns a copy of the route for each of its host names. */
export function perHost<Route extends { readonly host: string; readonly aliases?: readonly string[] | undefined }>(
  route: Route,
): readonly Route[] {
  return [route, ...(route.aliases ?? []).map((host) => ({ ...route, host }))];
}

/** Returns the routes in the order in which they are tried: exact names before wildcards, then longer paths first. */
export function orderRoutes<Route extends Matcher>(routes: Iterable<Route>): readonly Route[] {
  const rankOf = ({ host }: Matcher): number => (host.startsWith("*") ? 1 : 0);
  return [...routes].toSorted((left, right) => rankOf(left) - rankOf(right) || right.path.length - left.path.length);
}

/** @param request its host is in lower case, without a port or a last dot. Its path has no query, and is not decoded */
export function matchRoute<Route extends Matcher>(routes: Iterable<Route>, request: Matcher): Route | undefined {
  return orderRoutes(routes).find(
    ({ host, path }) =>
      coversHost(host, request.host) &&
      (path === "/" || spellingsOfPath(path).some((each) => `${request.path}/`.startsWith(`${each}/`))),
  );
}
