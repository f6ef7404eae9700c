/** The settings of a route beyond its host, its path and its service: their fields, and the rules between them. Pure. */
import type { RouteSpec } from "#gen/api/blixard/v1/route_pb.ts";
import { rangeText, readRange } from "#model/address-range.ts";
import { describe, invalid } from "#model/names.ts";
import { parseHostName, parseRoutePath, readHostName } from "#model/network/host-name.ts";
import { flagField, textField, wordsField } from "#model/vm/vm-field-kinds.ts";

/** The claims of all names must fit into one transaction. */
export const MAXIMUM_ALIASES = 10;
export const MAXIMUM_TRUSTED_PROXIES = 64;

export const optionFields = {
  aliases: wordsField({
    title: "Aliases",
    summary: "Further host name, with the same path and settings",
    option: "alias",
    fileKey: "alias",
    placeholder: "NAME",
    mayBeSingle: true,
    pattern: /^/,
    expectation: "a host name",
  }),
  redirect: textField({
    title: "Redirect",
    summary:
      "Send clients to this URL instead of a service, with the status 308. The rest of the path and the query stay",
    placeholder: "URL",
    maximumLength: 512,
    expectation: "a URL such as https://example.com",
  }),
  stripPrefix: flagField({
    title: "Strip prefix",
    summary: "Remove the route's path from each request, and name it in X-Forwarded-Prefix",
    default: false,
  }),
  sticky: flagField({
    title: "Sticky",
    summary: "Use sticky sessions: a cookie keeps each client with one VM, for as long as that VM is healthy",
    default: false,
  }),
  trustedProxies: wordsField({
    title: "Trusted proxies",
    summary: "Address or range of a load balancer in front of the nodes, whose X-Forwarded-* headers are trusted",
    option: "trustedProxy",
    fileKey: "trusted_proxy",
    placeholder: "RANGE",
    mayBeSingle: true,
    pattern: /^/,
    expectation: "a range of addresses",
  }),
};

export const optionNames = Object.keys(optionFields) as readonly (keyof typeof optionFields)[];

export function hostsOf({ host, aliases }: RouteSpec): readonly string[] {
  return [host, ...aliases];
}

/** @param spec its host and its path are canonical. @throws BlixardError INVALID_ARGUMENT */
export function normalizeOptions(spec: RouteSpec): RouteSpec {
  const parseList = (name: "aliases" | "trustedProxies", maximum: number, parse: typeof parseHostName): string[] => {
    if (spec[name].length > maximum)
      throw invalid(`spec.${name}`, `${spec[name].length} items are too many`, `Use at most ${maximum}.`);
    return [...new Set(spec[name].map((text) => parse(text, `spec.${name}`)))];
  };
  const normalized = {
    ...spec,
    aliases: parseList("aliases", MAXIMUM_ALIASES, parseHostName).filter((name) => name !== spec.host),
    trustedProxies: parseList("trustedProxies", MAXIMUM_TRUSTED_PROXIES, parseRange),
    redirect: spec.redirect === "" ? "" : parseRedirect(spec.redirect),
  };
  if (spec.redirect !== "") requireRedirectAlone(normalized);
  else if (spec.service === "")
    throw invalid("spec.service", "a value is required", "Name the service whose VMs get the requests, or a redirect.");
  return normalized;
}

function parseRange(text: string, field: string): string {
  const range = readRange(text.includes("/") ? text : `${text}/32`);
  if (range !== undefined) return rangeText(range);
  throw invalid(field, `${describe(text)} is not an IPv4 address or range`, "Write it like 10.0.0.5 or 10.0.0.0/24.");
}

/** Returns the URL without a slash at its end. */
function parseRedirect(text: string): string {
  const [, scheme, name = "", port = "", path = ""] =
    /^(https?):\/\/([^/:]+)(:[1-9]\d{0,4})?(\/[^?#]*)?$/.exec(text) ?? [];
  const host = readHostName(name);
  if (host === undefined || Number(port.slice(1)) > 65_535) {
    const hint = "Write it like https://example.com or https://example.com/blog, without a query.";
    throw invalid("spec.redirect", `${describe(text)} is not a URL for a redirect`, hint);
  }
  return `${scheme}://${host}${port}${parseRoutePath(path, "spec.redirect").replace(/\/$/, "")}`;
}

function requireRedirectAlone(spec: RouteSpec): void {
  const ofService = (["service", "port", "address", "stripPrefix", "sticky"] as const).find((name) => spec[name]);
  if (ofService !== undefined) {
    const hint =
      "Remove this setting, or the redirect. A redirect also answers at the floating addresses of other routes.";
    throw invalid(`spec.${ofService}`, "a route that redirects cannot have this setting", hint);
  }
  const { hostname, port, pathname } = new URL(spec.redirect);
  if (port === "" && pathname === spec.path && hostsOf(spec).includes(hostname)) {
    const hint = "Choose another URL. A route with a certificate redirects HTTP to HTTPS by itself.";
    throw invalid("spec.redirect", "the route would redirect to itself", hint);
  }
}
