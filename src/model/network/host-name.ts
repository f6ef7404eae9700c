/** Host names and paths of routes. They become part of the proxy's configuration, so they have few characters. Pure. */
import { describe, invalid } from "../names.ts";

export const MAXIMUM_HOST_LENGTH = 253;
const LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;

/** Returns the name as clients send it: in lower-case ASCII, without a dot at its end. Undefined: it is not a name. */
export function readHostName(text: string): string | undefined {
  // The parser of URLs would also take a port or a path, decode `%41`, and drop line breaks.
  if (!/^[\p{L}\p{M}\p{N}.-]+$/u.test(text)) return undefined;
  const name = URL.parse(`http://${text}`)?.hostname.replace(/\.$/, "") ?? "";
  const isValid = name.length <= MAXIMUM_HOST_LENGTH && name.split(".").every((label) => LABEL.test(label));
  return isValid && !/^[\d.]+$/.test(name) ? name : undefined;
}

/** Also accepts a wildcard, such as `*.example.com`. @throws BlixardError INVALID_ARGUMENT */
export function parseHostName(text: string, field: string): string {
  const wildcard = text.startsWith("*.") ? "*." : "";
  const name = readHostName(text.slice(wildcard.length));
  if (name === undefined || wildcard.length + name.length > MAXIMUM_HOST_LENGTH) {
    const hint = "Write it like shop.example.com or *.example.com, without a scheme, a port or a path.";
    throw invalid(field, `${describe(text)} is not a host name`, hint);
  }
  if (wildcard === "" || name.includes(".")) return `${wildcard}${name}`;
  throw invalid(field, `*.${name} stands for a whole top-level domain`, `Write it like *.example.${name}.`);
}

/** Returns the path without a slash at its end, or `/`. @throws BlixardError INVALID_ARGUMENT */
export function parseRoutePath(text: string, field: string): string {
  const path = text.replace(/\/$/, "");
  const hasDotSegment = path.split("/").some((segment) => segment === "." || segment === "..");
  if (/^(?:\/[\w.~-]+)*$/.test(path) && !hasDotSegment) return path || "/";
  const hint = "Write it like /api/v1, with letters, digits and . _ ~ -. It also matches all paths below it.";
  throw invalid(field, `${describe(text)} is not a path for a route`, hint);
}
