/**
 * Makes the namespace of one network a router: one route for each VM, to its tap or through the tunnel to its node.
 *
 * It remembers what it has told the kernel, so that a change costs only its own commands. After any failure, that memory
 * may be wrong, and the caller must `sync`. The caller also makes only one call at a time.
 */
import { createHash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import type { NetworkMember } from "#model/network/network.ts";
import { TAP_PREFIX, tapNameOf } from "../guest-interface.ts";
import type { KeptNamespace } from "../host/kept-namespace.ts";
import { applySettings } from "../host/network-tools.ts";
import { requireSelf } from "../host/tunnel-options.ts";
import type { Tunnels } from "../host/tunnels.ts";
import type { NetworkView } from "../plan/network-state.ts";
import { type HandOver, planArrival, planDeparture } from "../plan/plan-connections.ts";
import {
  type ConnectionLimits,
  type Filter,
  openPortsOf,
  planFilter,
  selectorsOf,
  TUNNEL,
} from "../plan/plan-filter.ts";
import { planGeneration, planRelay, planServiceTargets, planTable } from "../plan/plan-transactions.ts";
import {
  dropRoute,
  type MemberChange,
  type MemberEntry,
  planFixedRoutes,
  planAftermath,
  planMember,
  planMemberChanges,
  planTap,
  setRoute,
  type TapState,
} from "../plan/plan-members.ts";
import { planLinks, planVxlan, routerSettings } from "../plan/plan-tunnels.ts";
import { changeConnections, listConnections } from "./move-connections.ts";
import { readLinks, readRouter, type RouterReading } from "./read-router.ts";
import { type ConnectionResets, createConnectionResets } from "./reset-connections.ts";
import { createServiceTargets, type ServiceTargets, type TargetChoice } from "./service-targets.ts";

export interface RouterOptions {
  readonly namespace: KeptNamespace;
  readonly view: () => NetworkView;
  readonly tunnels: Tunnels;
  readonly limits: ConnectionLimits;
  /** Nodes that no packet reaches. */
  readonly blockedNodeIds: () => ReadonlySet<string>;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  readonly tasks: Tasks;
  readonly warn: (message: string, error: unknown) => void;
}

export interface Router extends RouterOptions {
  /** The keys are the IDs of VMs. */
  readonly entries: Map<string, MemberEntry>;
  /** The members of those entries that are local. */
  readonly locals: Map<string, NetworkMember>;
  /** The taps by the name of the interface. */
  readonly taps: Map<string, TapState>;
  /** Counts the taps that were connected or removed. A new tap has the name of the old one, but another index. */
  tapChanges: number;
  /** Interfaces that somebody has deleted under a running guest. */
  readonly lostTaps: Set<string>;
  readonly targets: ServiceTargets;
  readonly resets: ConnectionResets;
  /** Undefined until the first `sync`. */
  filter: Filter | undefined;
  generation: number;
}

/** Another node's verdicts must not pass for ours, nor those of an earlier daemon. So generations begin anywhere. */
const GENERATIONS = 2 ** 31;

/** Changes nothing. The view has the local members that an earlier daemon has routed, if there was one. */
export async function openRouter(options: RouterOptions, isAdopted: boolean): Promise<Router> {
  const links = isAdopted ? [...(await readLinks(options.namespace))] : [];
  const taps = links.filter(([name]) => name.startsWith(TAP_PREFIX));
  const router: Router = {
    ...options,
    entries: new Map(),
    locals: new Map(),
    taps: new Map(taps.map(([name, { isUp }]) => [name, isUp ? "connected" : "waiting"])),
    tapChanges: 0,
    lostTaps: new Set(),
    targets: createServiceTargets(Math.floor(options.random() * GENERATIONS)),
    resets: createConnectionResets(options),
    filter: undefined,
    generation: Math.floor(options.random() * GENERATIONS),
  };
  if (isAdopted) planEntries(router, options.view().members.keys());
  return router;
}

/** Brings everything up to date. Packets that were right before and after it pass all the time. */
export async function syncRouter(router: Router): Promise<void> {
  const { namespace, entries, taps, targets } = router;
  const [reading, carrier] = await Promise.all([
    readRouter(namespace),
    router.tunnels.ensure(router.view().network.isEncrypted),
  ]);
  for (const [name, state] of taps) {
    if (state !== "waiting" && !reading.links.has(name) && taps.delete(name)) router.lostTaps.add(name);
  }

  const view = router.view();
  const self = requireSelf(view.neighbors, view.nodeId);
  const changes = planEntries(router, new Set([...entries.keys(), ...view.members.keys()]));
  targets.follow(changes);
  targets.keepOnly(view.services);
  const choices = new Map(
    view.services.entries().map(([id, one]) => [id, targets.choose(one, router.blockedNodeIds())]),
  );
  const generation = nextGeneration(router);
  const filter = planFilter(view, {
    self,
    limits: router.limits,
    generation,
    targetsOf: ({ id }) => choices.get(id)?.addresses ?? [],
  });
  const elements = [...entries.values().flatMap((entry) => entry.elements)];
  const routes = routesOf(router);
  const links = planLinks(view, self);

  const departed = await releaseDeparted(router, changes);
  const aftermath = planAftermath(changes);
  // Updating can fail if another version made the existing table, or somebody changed it. It is then replaced.
  if (!(await succeeds(namespace.nft([...planTable(filter, elements, reading.objects), ...aftermath])))) {
    await namespace.nft([...planTable(filter, elements, undefined), ...aftermath]);
  }
  router.filter = filter;
  await endConnections(router, [...choices.values()], changes);

  const vxlan = planVxlan(view, self);
  const alias = createHash("sha256").update(`${carrier.id} ${self.innerAddress} ${vxlan}`).digest("hex");
  const tunnel = reading.links.get(TUNNEL);
  if (tunnel?.alias !== alias) {
    if (tunnel !== undefined) await namespace.ip([`link delete dev ${TUNNEL}`]);
    await carrier.ip([`link add ${TUNNEL} netns ${namespace.path} ${vxlan}`]);
  }
  if (tunnel?.alias !== alias || !tunnel.isUp) await openTunnel(namespace, alias, self.port);
  await applySettings(namespace, routerSettings);
  const isKept = (address: string, route: string): boolean =>
    tunnel?.alias === alias && !departed.has(address) && reading.routes.get(address) === route;
  const stale = [...reading.routes].filter(([address]) => !routes.has(address));
  const down = router.locals.values().filter(({ id }) => hasTapThatIsDown(router, reading, id));
  await namespace.ip([
    ...links.ip,
    ...down.flatMap((member) => planTap(member, view.network)),
    ...stale.flatMap(([, route]) =>
      tunnel?.alias === alias || !route.includes(TUNNEL) ? [`route delete ${route}`] : [],
    ),
    ...routes.entries().flatMap(([address, route]) => (isKept(address, route) ? [] : [setRoute(route)])),
  ]);
  await namespace.bridge(links.bridge);
}

/** Call it only after `sync`. @param serviceIds their targets are chosen again, too */
export async function updateRouter(
  router: Router,
  vmIds: Iterable<string>,
  serviceIds: Iterable<string>,
): Promise<readonly MemberChange[]> {
  const { namespace, targets } = router;
  const { services } = router.view();
  const changes = planEntries(router, vmIds);
  const { nft, ip } = planMemberChanges(changes);
  const choices = [...new Set([...targets.follow(changes), ...serviceIds])]
    .flatMap((id) => (targets.has(id) ? (services.get(id) ?? []) : []))
    .map((service) => targets.choose(service, router.blockedNodeIds()))
    .filter(({ isChanged }) => isChanged);

  const departed = await releaseDeparted(router, changes);
  await namespace.nft([
    ...nft,
    ...(nft.length > 0 ? planGeneration(nextGeneration(router)) : []),
    ...choices.flatMap(({ service, addresses }) => planServiceTargets(service, addresses)),
  ]);
  await endConnections(router, choices, changes);
  const again = changes.flatMap(({ after }) => (after && departed.has(after.member.address) ? [after.route] : []));
  await namespace.ip([...ip, ...again.map(setRoute)]);
  return changes;
}

/** Call it before the routes change. Until then, no connection can have reached the next guest of a VM. */
async function endConnections(router: Router, choices: readonly TargetChoice[], changes: readonly MemberChange[]) {
  const endFlows = router.taps.size === 0 ? [] : choices.flatMap((choice) => choice.endFlows);
  await changeConnections(router.namespace, endFlows);
  await router.resets.follow(changes, isHere(router));
}

/** Names the part of the router that differs from what the kernel was told, or returns undefined. */
export function findDamage(router: Router, reading: RouterReading): string | undefined {
  const { filter, entries } = router;
  if (filter === undefined) return undefined;
  if (reading.links.get(TUNNEL)?.isUp !== true) return "its tunnel";
  const routes = routesOf(router);
  const isRouted = ([address, route]: [string, string]): boolean => reading.routes.get(address) === route;
  if (routes.size !== reading.routes.size || !routes.entries().every(isRouted)) return "its routes";
  const ruleCount = filter.chains.values().reduce((sum, { length }) => sum + length, 0);
  const elementCount = entries.values().reduce((sum, { elements }) => sum + elements.length, filter.elements.length);
  const found = filter.sets.keys().reduce((sum, set) => sum + (reading.sets.get(set)?.length ?? 0), 0);
  return ruleCount === reading.ruleCount && elementCount === found ? undefined : "its firewall rules";
}

// --- Guests

/** The next guest of the VM gets a new interface. */
export async function prepareTap(router: Router, vmId: string): Promise<void> {
  await removeTap(router, vmId);
  router.taps.set(tapNameOf(vmId), "waiting");
}

export async function connectTap(router: Router, member: NetworkMember, handOver: HandOver | undefined): Promise<void> {
  const { namespace, taps } = router;
  const name = tapNameOf(member.id);
  if ((taps.get(name) ?? "waiting") !== "waiting") return;
  if (handOver !== undefined) {
    await receiveConnections(router, member, handOver).catch((error: unknown) => {
      router.warn("could not take over the connections of a guest that has arrived", error);
    });
  }
  taps.set(name, member.nodeId === router.view().nodeId ? "connected" : "arrived");
  router.tapChanges++;
  await namespace.ip([...planTap(member, router.view().network), ...reroute(router, member.id)]);
}

export async function removeTap(router: Router, vmId: string): Promise<void> {
  const name = tapNameOf(vmId);
  router.lostTaps.delete(name);
  if (!router.taps.delete(name)) return;
  // The runtime may have failed to create it. The route comes first, so it is right in any case.
  await succeeds(router.namespace.ip([...reroute(router, vmId), `link delete dev ${name}`]));
  router.tapChanges++;
}

export async function saveConnections(router: Router, { address }: NetworkMember): Promise<HandOver> {
  const { nodeId, network } = router.view();
  const [own = [], incoming = []] = await Promise.all(
    (["client", "server"] as const).map((end) => listConnections(router.namespace, network.range, address, end)),
  );
  return { nodeId, connections: [...own, ...incoming.filter(({ client }) => client.address !== address)] };
}

async function receiveConnections(router: Router, { address }: NetworkMember, handOver: HandOver): Promise<void> {
  const { namespace } = router;
  const from = router.view().neighbors.get(handOver.nodeId);
  // A packet that passed meanwhile would make an entry of its own, without the service's address.
  await Promise.all([
    namespace.ip([setRoute(dropRoute(address))]),
    namespace.nft(from ? planRelay(address, from) : []),
  ]);
  await changeConnections(namespace, planArrival(address, handOver.connections, isHere(router)));
}

/** Returns the addresses whose routes must be set again. */
async function releaseDeparted(router: Router, changes: readonly MemberChange[]): Promise<ReadonlySet<string>> {
  const { namespace } = router;
  const { nodeId, network } = router.view();
  const addresses = changes.flatMap(({ before, after }) =>
    before?.member.nodeId === nodeId && after !== undefined && after.member.nodeId !== nodeId
      ? [after.member.address]
      : [],
  );
  try {
    await namespace.ip(addresses.map(dropRoute).map(setRoute));
    for (const address of addresses) {
      const connections = await listConnections(namespace, network.range, address, "client");
      if (connections.length > 0)
        await changeConnections(namespace, planDeparture(address, connections, isHere(router)));
    }
  } catch (error) {
    router.warn("could not release the connections of a guest that has left", error);
  }
  return new Set(addresses);
}

function isHere(router: Router): (address: string) => boolean {
  const { nodeId, neighbors } = router.view();
  const own = router.locals.values().flatMap((member) => (member.nodeId === nodeId ? [member.address] : []));
  const addresses = new Set([neighbors.get(nodeId)?.innerAddress, ...own]);
  return (address) => addresses.has(address);
}

// --- What the kernel should have

function planEntries(router: Router, vmIds: Iterable<string>): readonly MemberChange[] {
  const { entries, locals, taps } = router;
  const view = router.view();
  const context = { view, selectors: selectorsOf(view), openPorts: openPortsOf(view), taps };
  return [...vmIds].map((id) => {
    const before = entries.get(id);
    const member = view.members.get(id);
    const hasArrived = member?.nodeId === view.nodeId && taps.get(tapNameOf(id)) === "arrived";
    if (hasArrived) taps.set(tapNameOf(id), "connected");
    const after = member && planMember(member, context);
    if (after === undefined) entries.delete(id);
    else entries.set(id, after);
    if (after?.isLocal === true) locals.set(id, after.member);
    else locals.delete(id);
    return { before, after };
  });
}

/**
 * It changes only the route, which is quick. The set `settled` can follow with the next update: it only speeds up
 * refusals and spares lookups, and a tap never decides whether the route of this node's VM leads into the tunnel.
 */
function reroute(router: Router, vmId: string): readonly string[] {
  const entry = router.entries.get(vmId);
  if (entry === undefined) return [];
  const { route } = planMember(entry.member, {
    view: router.view(),
    selectors: new Map(),
    openPorts: [],
    taps: router.taps,
  });
  router.entries.set(vmId, { ...entry, route });
  return [setRoute(route)];
}

function routesOf(router: Router): ReadonlyMap<string, string> {
  const ofMembers = router.entries.values().map(({ member, route }) => [member.address, route] as const);
  return new Map([...planFixedRoutes(router.view()), ...ofMembers]);
}

function hasTapThatIsDown({ taps }: Router, { links }: RouterReading, vmId: string): boolean {
  const name = tapNameOf(vmId);
  return (taps.get(name) ?? "waiting") !== "waiting" && links.get(name)?.isUp === false;
}

function nextGeneration(router: Router): number {
  router.generation = (router.generation % GENERATIONS) + 1;
  return router.generation;
}

async function openTunnel(namespace: KeptNamespace, alias: string, port: number): Promise<void> {
  await namespace.ip([`link set dev ${TUNNEL} alias ${alias}`, `link set dev ${TUNNEL} up`]).catch((cause: unknown) => {
    throw new BlixardError("NETWORK_UNAVAILABLE", "cannot open the tunnel", {
      cause,
      hint: `Check that no other program uses UDP port ${port}, or set network.tunnel_port.`,
    });
  });
}
