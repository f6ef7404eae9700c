/** Reads the headers of a request that select the method and the protocol. */
import type { HttpRequest } from "../transport/http-front.ts";

/** `/blixard.v1.VmService/GetVm`, without a query. */
export function pathOf(request: HttpRequest): string {
  return (request.url ?? "").split("?", 1)[0] ?? "";
}

/** Returns the type in lower case, because the header is case-insensitive. */
export function contentTypeOf(request: HttpRequest): string {
  return (request.headers["content-type"] ?? "").toLowerCase();
}

export function headerOf(request: HttpRequest, name: string): string | undefined {
  const value = request.headers[name];
  return Array.isArray(value) ? value.join(",") : value;
}

export function hostOf(request: HttpRequest): string | undefined {
  return "authority" in request ? request.authority : request.headers.host;
}
