/** Names the span of a request for people. Pure. */

/**
 * Backends make a series for each name of a span, so the exported name has only the route's path, as in `GET /`.
 * @param path the request's own
 */
export function nameOfRequest(spanName: string, path: string | undefined): string {
  return path === undefined || path === "" ? spanName : `${spanName.split(" ", 1).join()} ${path}`;
}

/** An SDK that knows no route names a request only `GET`. @param target its path, perhaps with a query */
export function nameOfServedRequest(spanName: string, target: string | undefined): string {
  const method = /^(?:HTTP )?([A-Z]+)$/.exec(spanName)?.[1];
  return method === undefined || pathOf(target) === "" ? spanName : `${method} ${pathOf(target)}`;
}

const LONGEST_PATH = 200;

export function pathOf(target: string | undefined): string {
  return /^\/[^?#]*/.exec(target ?? "")?.[0].slice(0, LONGEST_PATH) ?? "";
}
