/**
 * The value that the map of routes gives a request in the variable `txn.route`: how it is written, and how rules read it. Pure.
 *
 *   to a service   BACKEND|BACKEND FOR GRPC|PREFIX TO STRIP|BALANCERS|STICKY|TIMEOUT|NAME|SAMPLING
 *   to a URL       redirect|redirect|-|PREFIX TO REPLACE|URL|BALANCERS|0|0|NAME|0
 *   to HTTPS       redirect|redirect|-|+|the value with TLS
 *   another answer BACKEND|BACKEND|0|NAME|0
 *
 * The processes of the previous release follow the same map, so every field must keep its position.
 */
import { SAMPLING_SCALE } from "./plan-telemetry.ts";
import type { ProxyEntrance, ProxyRedirect, ProxyRoute } from "./proxy-goal.ts";
import { backendNameOf } from "./proxy-names.ts";

/** HAProxy searches byte by byte, so the fields after the long names are counted from the end. */
const FIELDS = {
  ...{ backend: 1, grpcBackend: 2, strippedPrefix: 3, replacedPrefix: 4, url: 5 },
  ...{ balancers: -5, sticky: -4, timeout: -3, name: -2, sampling: -1 },
};
const NONE = "-";
const TO_HTTPS = `redirect|redirect|${NONE}|+|`;
/** Hosts are looked up in lower case, so no request matches a key that begins like this. */
export const BALANCERS_KEY = "BALANCERS:";

export const routeField = (name: keyof typeof FIELDS): string => `var(txn.route),field(${FIELDS[name]},|)`;

/** The same as an expression of Lua. */
export const luaRouteField = (name: keyof typeof FIELDS): string =>
  `txn.c:field(txn:get_var("txn.route"), ${FIELDS[name]}, "|")`;

/** A rule, for a request that has come over TLS as far as a load balancer. */
export function planSkippingHttps(condition: string): string {
  return `http-request set-var(txn.route) var(txn.route),bytes(${TO_HTTPS.length}) if ${condition} { var(txn.route) -m beg ${TO_HTTPS} }`;
}

/** The keys of the addresses whose headers the route trusts begin like this. */
export const balancersKeyOf = ({ id }: ProxyEntrance): string => `${BALANCERS_KEY}${id}:`;

const balancersOf = (route: ProxyEntrance): string => (route.trustedProxies?.length ? balancersKeyOf(route) : NONE);

export function toOwnAnswer(backend: string, id: string): string {
  return [backend, backend, 0, id, 0].join("|");
}

export const toHttps = (valueWithTls: string): string => `${TO_HTTPS}${valueWithTls}`;

/** @param path the route's, as the request spells it */
export function toService(route: ProxyRoute, path: string, isPatient: boolean): string {
  const backends = [route.protocol, "http2" as const].map((protocol) =>
    backendNameOf({ ...route, protocol, isPatient }),
  );
  const options = [route.stripsPrefix && path !== "/" ? path : NONE, balancersOf(route), route.isSticky ? 1 : 0];
  const sampling = Math.round(route.samplingRatio * SAMPLING_SCALE);
  return [...backends, ...options, route.timeoutMs, route.name, sampling].join("|");
}

/** @param path as for `toService` */
export function toUrl(redirect: ProxyRedirect, path: string): string {
  const url = path === "/" ? `${redirect.url}/` : redirect.url;
  return ["redirect", "redirect", NONE, path, url, balancersOf(redirect), 0, 0, redirect.name, 0].join("|");
}
