/** Addresses of the console's pages. */

export function vmPath(name: string): string {
  return `/vms/${encodeURIComponent(name)}`;
}

export function nodePath(id: string): string {
  return `/nodes/${encodeURIComponent(id)}`;
}

export function tracePath(traceId: string): string {
  return `/traces/${encodeURIComponent(traceId)}`;
}

export function objectPath({ plural }: { readonly plural: string }, name = ""): string {
  return `/${plural}${name === "" ? "" : `/${encodeURIComponent(name)}`}`;
}
