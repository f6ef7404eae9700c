/** The rules of a frontend that tell the application who its client is. Pure. */
import { readRange } from "#model/address-range.ts";
import { quote } from "../haproxy/quote.ts";
import { ROUTES_MAP } from "./proxy-names.ts";
import { BALANCERS_KEY, planSkippingHttps, routeField } from "./route-value.ts";

/** CGI, and many servers that follow it, take `_` for `-`. `planTracing` reads `traceparent` before it removes that. */
const UNTRUSTED_HEADERS = "(x[-_]forwarded.*|x[-_]real[-_]ip|forwarded|tracestate|baggage)$";
const KEPT_FROM_BALANCERS = "x-forwarded-(host|port|prefix)$";
/** So many trusted load balancers can follow each other. */
const MAXIMUM_BALANCERS = 3;
const BITS_PER_DIGIT = 4;

/** These trust nobody. They are much cheaper than those that can. */
export function planForwarding(scheme: string): readonly string[] {
  return [
    `http-request del-header ${quote(`^${UNTRUSTED_HEADERS}`)} -m reg`,
    "http-request add-header x-forwarded-for %[var(sess.client)]",
    `http-request add-header x-forwarded-proto ${scheme}`,
    `http-request add-header forwarded for=%[var(sess.client)];proto=${scheme}`,
  ];
}

/** A client can write anything at the start of `X-Forwarded-For`, so these go back from its end while they find balancers. */
export function planForwardingWithTrust(scheme: string): readonly string[] {
  const setPeer = (address: string): string => `set-var-fmt(txn.peer) %[${address},ipmask(32),hex]`;
  const isBalancer = `{ var(txn.balancers),concat(,txn.peer),map_beg(${ROUTES_MAP}) -m found }`;
  const isTrusted = "{ var(txn.is_trusted) -m found }";
  const claimedScheme = "req.hdr(x-forwarded-proto,-1),lower";
  const hops = Array.from({ length: MAXIMUM_BALANCERS }, (_, index) => `req.hdr_ip(x-forwarded-for,-${index + 1})`);
  const rules = [
    `set-var(txn.balancers) ${routeField("balancers")} if { ${routeField("balancers")} -m beg ${BALANCERS_KEY} }`,
    `${setPeer("src")} if { var(txn.balancers) -m found }`,
    `set-var(txn.is_trusted) bool(1) if ${isBalancer}`,
    ...hops.flatMap((hop) => [`set-src ${hop} if ${isBalancer}`, `${setPeer(hop)} if ${isBalancer}`]),
    `set-var(txn.scheme) str(${scheme})`,
    `set-var(txn.scheme) ${claimedScheme} if ${isTrusted} { ${claimedScheme} -m str http https }`,
    `del-header ${quote(`^${UNTRUSTED_HEADERS}`)} -m reg unless ${isTrusted}`,
    `del-header ${quote(`^(?!${KEPT_FROM_BALANCERS})${UNTRUSTED_HEADERS}`)} -m reg if ${isTrusted}`,
    "add-header x-forwarded-for %[src]",
    "add-header x-forwarded-proto %[var(txn.scheme)]",
    "add-header forwarded for=%[src];proto=%[var(txn.scheme)] unless { src -m sub : }",
    `add-header forwarded ${quote('for="[%[src]]";proto=%[var(txn.scheme)]')} if { src -m sub : }`,
  ];
  return [...rules.map((rule) => `http-request ${rule}`), planSkippingHttps("{ var(txn.scheme) -m str https }")];
}

/** Returns how the addresses of the range begin, in hexadecimal. A map finds the start of a text, but not a range of one route. */
export function hexPrefixesOf(range: string): readonly string[] {
  const { base, prefixLength } = readRange(range) ?? {};
  if (base === undefined || prefixLength === undefined) return [];
  const digits = Math.ceil(prefixLength / BITS_PER_DIGIT);
  const step = 2 ** (32 - digits * BITS_PER_DIGIT);
  return Array.from({ length: 2 ** (digits * BITS_PER_DIGIT - prefixLength) }, (_, index) =>
    (base + index * step).toString(16).toUpperCase().padStart(8, "0").slice(0, digits),
  );
}
