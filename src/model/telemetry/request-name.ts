/** Names a span of the edge for people. Pure. */

/**
 * Backends make a series for each name of a span, so the exported name has only the route's path, as in `GET /`.
 * @param path the request's own
 */
export function nameOfRequest(spanName: string, path: string | undefined): string {
  return path === undefined || path === "" ? spanName : `${spanName.split(" ", 1).join()} ${path}`;
}
