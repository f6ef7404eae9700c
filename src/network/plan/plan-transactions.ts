/** Input for `nft -f` that writes the table of plan-filter.ts, or changes a part of it. Each is one transaction. Pure. */
import type { NetworkService } from "#model/network/network.ts";
import type { Neighbor } from "./neighbors.ts";
import {
  type Chains,
  type Filter,
  hooks,
  serviceChains,
  type SetElement,
  trafficSets,
  verdictChains,
} from "./plan-filter.ts";

export const TABLE_NAME = "blixard";
const TABLE = `ip ${TABLE_NAME}`;

export interface TableObject {
  readonly kind: "chain" | "set" | "counter";
  readonly name: string;
}

/**
 * Makes the table what it should be.
 * @param existing what it contains now, which keeps its counts. Undefined: the table is replaced
 */
export function planTable(
  { chains, sets, counters, elements }: Filter,
  ofMembers: readonly SetElement[],
  existing: readonly TableObject[] | undefined,
): readonly string[] {
  const allSets = new Map([...Object.entries(trafficSets), ...sets]);
  const wanted = { chain: chains, set: allSets, counter: new Set(counters) };
  const stale = (existing ?? []).filter(({ kind, name }) => !wanted[kind].has(name));
  return [
    `add table ${TABLE}`,
    ...(existing === undefined ? [`delete table ${TABLE}`, `add table ${TABLE}`] : [`flush table ${TABLE}`]),
    ...stale.map(({ kind, name }) => `delete ${kind} ${TABLE} ${name}`),
    ...counters.map((name) => `add counter ${TABLE} ${name}`),
    ...allSets.entries().map(([name, declaration]) => `add set ${TABLE} ${name} { ${declaration}; }`),
    ...sets.keys().map((name) => `flush set ${TABLE} ${name}`),
    ...chains.keys().map((name) => `add chain ${TABLE} ${name}${name in hooks ? ` { ${hooks[name]}; }` : ""}`),
    ...chains.entries().flatMap(([name, rules]) => rules.map((rule) => `add rule ${TABLE} ${name} ${rule}`)),
    ...planElements("add", [...elements, ...ofMembers]),
  ];
}

export function planElements(verb: "add" | "delete", elements: readonly SetElement[]): readonly string[] {
  return [...Map.groupBy(elements, ({ set }) => set)].map(
    ([set, ofSet]) => `${verb} element ${TABLE} ${set} { ${ofSet.map(({ value }) => value).join(", ")} }`,
  );
}

export const planGeneration = (generation: number): readonly string[] => planChains(verdictChains(generation));

export function planServiceTargets(service: NetworkService, targets: readonly string[]): readonly string[] {
  return planChains(serviceChains(service, targets));
}

/** Other nodes learn of a change within moments. */
const TRANSITION_TIMEOUT = "timeout 30s";

export function planRelay(address: string, from: Neighbor): readonly string[] {
  return planExpiringElements([{ set: "relays", value: `${address} . ${from.macAddress}` }]);
}

/** @param homes elements of VMs that have left their nodes without a migration */
export function planLostHomes(homes: readonly SetElement[]): readonly string[] {
  return planExpiringElements(homes.map(({ value }) => ({ set: "lost_homes", value })));
}

export function planClosingPorts(ports: readonly SetElement[]): readonly string[] {
  return planExpiringElements(ports.map(({ value }) => ({ set: "closing_ports", value })));
}

/**
 * An element that is added again keeps its earlier expiry (nftables 1.0.6), so it is deleted first. Only an element that
 * exists can be deleted, so it is also added before that.
 */
function planExpiringElements(elements: readonly SetElement[]): readonly string[] {
  const expiring = elements.map(({ set, value }) => ({ set, value: `${value} ${TRANSITION_TIMEOUT}` }));
  return [...planElements("add", expiring), ...planElements("delete", elements), ...planElements("add", expiring)];
}

function planChains(chains: Chains): readonly string[] {
  return Object.entries(chains).flatMap(([name, rules]) => [
    `flush chain ${TABLE} ${name}`,
    ...rules.map((rule) => `add rule ${TABLE} ${name} ${rule}`),
  ]);
}
