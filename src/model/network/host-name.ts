/** Host names and paths of routes. They become part of the proxy's configuration, so they have few characters. Pure. */
import { percentDecoded } from "#base/url-parts.ts";
import { describe, invalid } from "../names.ts";

export const MAXIMUM_HOST_LENGTH = 253;
export const MAXIMUM_PATH_LENGTH = 256;
const SEGMENT = /^(?!\.\.?$)(?:[\w.~ -]|[^\p{ASCII}\p{C}])+$/u;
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

/** Returns the path as browsers send it, without a slash at its end, or `/`. @throws BlixardError INVALID_ARGUMENT */
export function parseRoutePath(text: string, field: string): string {
  const [first, ...encoded] = text.replace(/\/$/, "").split("/");
  const segments = encoded.map((segment) => percentDecoded(segment) ?? "");
  if (first !== "" || !segments.every((segment) => SEGMENT.test(segment))) {
    const hint = "Write it like /api/v1, with letters, digits, spaces and . _ ~ -. It also matches all paths below it.";
    throw invalid(field, `${describe(text)} is not a path for a route`, hint);
  }
  const path = `/${segments.map(encodeURIComponent).join("/")}`;
  if (path.length <= MAXIMUM_PATH_LENGTH) return path;
  throw invalid(field, `the path has ${path.length} characters in a URL`, `Use at most ${MAXIMUM_PATH_LENGTH}.`);
}

/** Browsers write `é` as `%C3%A9`, and some versions of curl as `%c3%a9`. */
export function spellingsOfPath(path: string): readonly string[] {
  return [...new Set([path, path.replaceAll(/%../g, (escape) => escape.toLowerCase())])];
}
