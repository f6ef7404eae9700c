/** Reads how the host looks up names, as the C library does: see resolv.conf(5) and hosts(5). */
import { isIP, isIPv4 } from "node:net";
import { hostname } from "node:os";
import { join } from "node:path";
import { readOrEmptySync } from "#process/read-file.ts";

export interface HostResolver {
  /** One to three addresses, in the order of their use. One of IPv6 may end with `%INTERFACE`. */
  readonly nameServers: readonly string[];
  /** They are in lower case, without the last dot. */
  readonly searchDomains: readonly string[];
}

export const MAXIMUM_NAME_SERVERS = 3;
/** Together with a network's own domain, they fit into one option of DHCP, and into a line that musl reads. */
export const MAXIMUM_SEARCH_BYTES = 170;
const DOMAIN = /^[\w-]{1,63}(?:\.[\w-]{1,63})*$/;

export function readHostResolver(etcDir = "/etc"): HostResolver {
  return parseResolvConf(readOrEmptySync(join(etcDir, "resolv.conf")), hostname());
}

/** @param hostName its domain is the search domain, unless the text names others */
export function parseResolvConf(text: string, hostName: string): HostResolver {
  const lines = wordsOfLines(text);
  const servers = lines.flatMap(([key, address = ""]) =>
    key === "nameserver" && isIP(address) !== 0 ? [address] : [],
  );
  const ownDomain = hostName.split(".").slice(1).join(".");
  const domains = lines.findLast(([key]) => key === "search" || key === "domain")?.slice(1) ?? [ownDomain];
  return {
    nameServers: servers.length === 0 ? ["127.0.0.1"] : servers.slice(0, MAXIMUM_NAME_SERVERS),
    searchDomains: [...new Set(domains.map(plainName))]
      .filter((domain) => DOMAIN.test(domain))
      .filter((_, index, all) => all.slice(0, index + 1).join(". ").length <= MAXIMUM_SEARCH_BYTES),
  };
}

/** Returns the IPv4 addresses of each name. It leaves out loopback addresses, which would lead a guest to itself. */
export function parseHosts(text: string): ReadonlyMap<string, readonly string[]> {
  const hosts = new Map<string, string[]>();
  for (const [address = "", ...names] of wordsOfLines(text)) {
    if (!isIPv4(address) || address.startsWith("127.")) continue;
    for (const name of names) hosts.getOrInsert(plainName(name), []).push(address);
  }
  return hosts.set("localhost", ["127.0.0.1"]);
}

function wordsOfLines(text: string): readonly (readonly string[])[] {
  return text.split("\n").map((line) => line.replace(/[#;].*/, "").match(/\S+/g) ?? []);
}

function plainName(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}
