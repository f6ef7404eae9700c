/** Addresses of the console's pages. */
import type { Period } from "#model/calls/call-query.ts";

export function vmPath(name: string): string {
  return `/vms/${encodeURIComponent(name)}`;
}

export function nodePath(id: string): string {
  return `/nodes/${encodeURIComponent(id)}`;
}

export function tracePath(traceId: string): string {
  return `/traces/${encodeURIComponent(traceId)}`;
}

export function problemPath(id: string): string {
  return `/problems?${new URLSearchParams({ id }).toString()}`;
}

export function findPath(text: string): string {
  return `/find?${new URLSearchParams({ q: text }).toString()}`;
}

/** Lists the traces of a group or a route. */
export function tracesPath(kind: "group" | "route", name: string): string {
  return `/traces?${new URLSearchParams({ of: `${kind}/${name}` }).toString()}`;
}

interface RequestFilter {
  /** `group/web`, `route/shop` or `vm/db`. */
  readonly of?: string;
  readonly attributes?: Readonly<Record<string, string>>;
  readonly failed?: boolean;
}

/** Lists the requests of a period, the slowest first. */
export function requestsPath(period: Period, { of = "", attributes = {}, failed = false }: RequestFilter): string {
  const own = { of, ...timesOf(period), order: "slowest", from: "programs", failed: failed ? "yes" : "" };
  const pairs = Object.entries(attributes).map((pair) => ["attribute", pair.join("=")]);
  return `/traces?${new URLSearchParams([...Object.entries(own).filter(([, value]) => value !== ""), ...pairs]).toString()}`;
}

/** @param sources such as `vm/db` */
export function logsPath(sources: readonly string[], period: Period, traceId: string): string {
  const { since, until } = timesOf(period);
  const parameters = { of: sources.join(), "log-since": since, "log-until": until, trace: traceId };
  return `/logs?${new URLSearchParams(parameters).toString()}`;
}

/** Somebody in another time zone may open the link. */
function timesOf({ startMs, endMs }: Period): { readonly since: string; readonly until: string } {
  return { since: new Date(startMs).toISOString(), until: new Date(endMs).toISOString() };
}

export function applyPath(id: string): string {
  return `/applies/${encodeURIComponent(id)}`;
}

export function stackPath(id: string): string {
  return `/stacks/${encodeURIComponent(id)}`;
}

export function templatePath(name: string): string {
  return `/templates/${encodeURIComponent(name)}`;
}

export function backupPath({ id, target }: { readonly id: string; readonly target: string }): string {
  return `/backups/${encodeURIComponent(id)}?target=${encodeURIComponent(target)}`;
}

export function objectPath({ plural }: { readonly plural: string }, name = ""): string {
  return `/${plural}${name === "" ? "" : `/${encodeURIComponent(name)}`}`;
}

export function releasePath(group: string, version: number): string {
  return `/groups/${encodeURIComponent(group)}/${version}`;
}

/** Adds the project to a path, unless it names one already. An empty project adds nothing. */
export function inProject(path: string, project: string): string {
  if (project === "" || /[?&]project=/.test(path)) return path;
  return `${path}${path.includes("?") ? "&" : "?"}project=${encodeURIComponent(project)}`;
}

/** The API has 32 bits for it. */
const LAST_PAGE = 2 ** 32 - 1;

/** The pages of a list count from 1 in an address, and from 0 elsewhere. */
export function parsePage(text: string): number {
  return Math.min(LAST_PAGE, Math.max(0, Math.trunc(Number(text) || 1) - 1));
}

export function formatPage(page: number): string {
  return page === 0 ? "" : String(page + 1);
}
