/**
 * Finds the bridges on which the host's firewall drops the packets of guests. Docker before 27.3 causes this: it loads
 * br_netfilter, and lets the chain FORWARD drop what no rule accepts. Pure.
 */

/** Docker has rules for its own bridges. */
const DOCKER_BRIDGE = /^(?:docker0|docker_gwbridge|br-[0-9a-f]{12})$/;

/** @param firewall the output of `iptables -S` and `nft list ruleset` */
export function findBlockedBridges(names: readonly string[], firewall: string): readonly string[] {
  // Tables of the other families do not see IPv4 on a bridge in this way.
  const text = firewall.replaceAll(/^table (?!ip |inet )[^]*?^\}/gm, "");
  if (!/^-P FORWARD DROP$|hook forward .*policy drop;/m.test(text)) return [];
  const accepting = text
    .split("\n")
    .filter((line) => /-j ACCEPT|\baccept\b/.test(line) && !/^-A (?:INPUT|OUTPUT) |--ctstate|ct state/.test(line));
  if (accepting.some((line) => /(?<!! )--physdev-is-bridged/.test(line))) return [];
  const accepted = accepting.map((line) => /(?:(?<!! )-i |iif(?:name)? ")([^\s"]+)/.exec(line)?.[1]);
  return names.filter((name) => !DOCKER_BRIDGE.test(name) && !accepted.includes(name));
}
