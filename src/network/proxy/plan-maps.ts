/**
 * Routes and certificates as HAProxy's maps and its list of certificates, which change while it runs. Pure.
 *
 * The key of a route is `HOST/PATH/`, and the longest prefix wins. With TLS it is `HOST:PROJECT/PATH/`, where the project
 * is that of the name in the handshake. `route-value.ts` describes its value. The same map has the addresses of the load
 * balancers that each route trusts.
 */
import { spellingsOfPath } from "#model/network/host-name.ts";
import { hash } from "node:crypto";
import { perHost } from "#model/network/match-route.ts";
import { CHALLENGE_PATH } from "./plan-configuration.ts";
import { hexPrefixesOf } from "./plan-forwarding.ts";
import type { ProxyEntrance, ProxyGoal } from "./proxy-goal.ts";
import { HELD_MAP, OWNERS_MAP, ROUTES_MAP } from "./proxy-names.ts";
import { balancersKeyOf, toHttps, toOwnAnswer, toService, toUrl } from "./route-value.ts";

export interface ServedCertificate {
  /** It changes with the other fields. */
  readonly fileName: string;
  readonly pem: string;
  /** The hosts of its routes. The names in the certificate do not count, because they may be another project's. */
  readonly hosts: readonly string[];
}

export interface ProxyMaps {
  /** The entries of each map, by its name. */
  readonly maps: ReadonlyMap<string, ReadonlyMap<string, string>>;
  readonly certificates: readonly ServedCertificate[];
}

/** A line of the list must fit into one command. */
const HOSTS_PER_LINE = 50;

export function planMaps(goal: ProxyGoal): ProxyMaps {
  const [routes, owners] = [new Map<string, string>(), new Map<string, string>()];
  const certificates = new Map(goal.certificates.map((certificate) => [certificate.id, certificate]));
  const movingIds = new Set(goal.services.flatMap(({ id, isMoving }) => (isMoving ? id : [])));
  const hostsByPem = new Map<string, Set<string>>();
  const certificateOf = ({ certificateId = "", project }: ProxyEntrance) =>
    certificates.get(certificateId)?.project === project ? certificates.get(certificateId) : undefined;
  const isPending = (route: ProxyEntrance): boolean =>
    certificateOf(route)?.pendingHosts?.includes(route.host) === true;
  const entrances = [...goal.routes, ...goal.redirects].flatMap(perHost);
  // The handshake comes before the path. So a host has one certificate: that of its route with the shortest path.
  for (const route of entrances.toSorted(byPath)) {
    const pem = certificateOf(route)?.pem;
    if (pem === undefined || isPending(route) || owners.has(route.host)) continue;
    owners.set(route.host, route.project);
    hostsByPem.getOrInsert(pem, new Set()).add(route.host);
  }
  for (const route of entrances) {
    const { id, host, project, certificateId } = route;
    const isPlain = certificateId === undefined || (isPending(route) && !owners.has(host));
    for (const path of spellingsOfPath(route.path)) {
      const value = "url" in route ? toUrl(route, path) : toService(route, path, movingIds.has(route.serviceId));
      const withoutTls = owners.has(host) ? toHttps(value) : toOwnAnswer("no_certificate", id);
      const prefix = path === "/" ? "/" : `${path}/`;
      routes.set(`${host}${prefix}`, isPlain ? value : withoutTls);
      routes.set(`${host}:${project}${prefix}`, value);
    }
    for (const start of route.trustedProxies?.flatMap(hexPrefixesOf) ?? [])
      routes.set(`${balancersKeyOf(route)}${start}`, "1");
  }
  for (const { hosts, thumbprint } of goal.certificates.flatMap(({ challenge }) => challenge ?? [])) {
    for (const host of hosts) routes.set(`${host}${CHALLENGE_PATH}`, toOwnAnswer("challenge", thumbprint));
  }
  return {
    maps: new Map([
      [OWNERS_MAP, owners],
      [ROUTES_MAP, routes],
      [HELD_MAP, new Map(goal.services.flatMap(({ id, isHeld }) => (isHeld ? [[id, "1"] as const] : [])))],
    ]),
    certificates: [...hostsByPem].flatMap(([pem, all]) =>
      [...Map.groupBy([...all].toSorted(), (_, index) => Math.floor(index / HOSTS_PER_LINE)).values()].map((hosts) => ({
        fileName: `${hash("sha256", `${pem}${hosts.join(" ")}`)}.pem`,
        pem,
        hosts,
      })),
    ),
  };
}

function byPath(one: ProxyEntrance, other: ProxyEntrance): number {
  return one.path.length - other.path.length || Number(one.path > other.path) - Number(one.path < other.path);
}

export function listLineOf({ fileName, hosts }: ServedCertificate): string {
  return `${fileName} ${hosts.join(" ")}\n`;
}
