/** Selectors, ports and checks as users write them. Pure. */
import { parseLabelTerm } from "../vm/label-term.ts";
import { ANY_ADDRESS, isOnEveryMachine } from "../vm/vm-network.ts";
import { addressToNumber } from "../address-range.ts";
import type { HealthCheck, NetworkRule, PortRange, Selector, ServicePort } from "./network.ts";

export const OUTSIDE = "outside";
/** In flows, the name of the address from which nodes check and forward. */
export const GATEWAY = "gateway";
/** In flows, this follows the name of a VM or service that is gone, because a new one may have that name. */
export const DELETED_SUFFIX = " (deleted)";
const HIGHEST_PORT = 65_535;

/** @param terms valid */
export function readSelector(terms: readonly string[]): Selector {
  return terms.flatMap((term) => parseLabelTerm(term) ?? []);
}

export function readSource(terms: readonly string[]): NetworkRule["from"] {
  return terms.includes(OUTSIDE) ? OUTSIDE : readSelector(terms);
}

/** Reads `5432`, `8000-8100`, `53/udp` or `icmp`. Undefined: the text is none of them. */
export function readPortRange(text: string): PortRange | undefined {
  if (text === "icmp") return { protocol: "icmp", first: 0, last: 0 };
  const [, firstText, lastText = firstText, protocol] = /^(\d+)(?:-(\d+))?(?:\/(tcp|udp))?$/.exec(text) ?? [];
  const first = Number(firstText);
  const last = Number(lastText);
  if (!(first >= 1 && first <= last && last <= HIGHEST_PORT)) return undefined;
  return { protocol: protocol === "udp" ? "udp" : "tcp", first, last };
}

export function portRangeText({ protocol, first, last }: PortRange): string {
  if (protocol === "icmp") return protocol;
  return `${first === last ? first : `${first}-${last}`}${protocol === "udp" ? "/udp" : ""}`;
}

/** Reads `8080`, which is on the loopback interface, or `0.0.0.0:8080`. Undefined: every node cannot listen there. */
export function readPublished(text: string): ServicePort["published"] {
  const [, hostAddress = "127.0.0.1", portText] = /^(?:([\d.]+):)?(\d+)$/.exec(text) ?? [];
  const hostPort = Number(portText);
  const isValid = addressToNumber(hostAddress) !== undefined && hostPort >= 1 && hostPort <= HIGHEST_PORT;
  return isValid && isOnEveryMachine(hostAddress) ? { hostAddress, hostPort } : undefined;
}

/** Returns whether one machine of a LAN can have this address. */
export function isLanAddress(text: string): boolean {
  const isSpecial = text === ANY_ADDRESS || /^(?:0|127|169\.254)\./.test(text) || Number.parseInt(text, 10) >= 224;
  return addressToNumber(text) !== undefined && !isSpecial;
}

/** Reads `tcp`, `http:/path`, `https:/path`, `grpc` or `grpc:SERVICE`. Undefined: the text is none of them. */
export function readCheck(text: string, port: number, host: string | undefined): HealthCheck | undefined {
  if (text === "tcp") return { kind: "tcp", port };
  const grpc = /^grpc(?::([\w./-]{1,120}))?$/.exec(text);
  if (grpc !== null) return { kind: "grpc", port, service: grpc[1] ?? "", host };
  const [, scheme, path] = /^(https?):(\/(?!\/)[!-~]*)$/.exec(text) ?? [];
  return path === undefined ? undefined : { kind: scheme === "https" ? "https" : "http", port, path, host };
}
