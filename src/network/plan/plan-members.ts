/** Plans the kernel's entries for each VM of a network, and the commands that lead from one state to the next. Pure. */
import type { NetworkMember, PrivateNetwork, Selector } from "#model/network/network.ts";
import { selects } from "#model/network/plan-connection.ts";
import { guestMacAddress, TAP_ADDRESS, tapNameOf } from "../guest-interface.ts";
import type { Neighbor } from "./neighbors.ts";
import type { NetworkView } from "./network-state.ts";
import { GUEST_GROUP, type OpenPort, type SetElement, TUNNEL } from "./plan-filter.ts";
import { planClosingPorts, planElements, planLostHomes } from "./plan-transactions.ts";
import { planDhcpClient } from "./plan-gateway.ts";
import { gatewayAliasesOf, USER_GATEWAY_MAC_ADDRESS } from "./plan-user-network.ts";

/** `waiting`: its guest gets no packets yet. `arrived`: it does, and its node has not yet heard that the move is over. */
export type TapState = "waiting" | "arrived" | "connected";

export interface MemberEntry {
  readonly member: NetworkMember;
  /** The route as `ip route` takes it. */
  readonly route: string;
  readonly elements: readonly SetElement[];
  /** It is on this node, or on its way here. */
  readonly isLocal: boolean;
}

export interface MemberContext {
  readonly view: NetworkView;
  /** The selectors by the name of their set. */
  readonly selectors: ReadonlyMap<string, Selector>;
  readonly openPorts: readonly OpenPort[];
  /** The taps by the name of the interface. */
  readonly taps: ReadonlyMap<string, TapState>;
}

export interface MemberChange {
  readonly before: MemberEntry | undefined;
  readonly after: MemberEntry | undefined;
}

/** Tells our routes from the default route of egress. See /etc/iproute2/rt_protos. */
export const ROUTE_PROTOCOL = 77;

export function planMember(member: NetworkMember, context: MemberContext): MemberEntry {
  const { view, selectors, openPorts, taps } = context;
  const { address, labels, nodeId, nextNodeId } = member;
  const isOwn = nodeId === view.nodeId;
  const isLocal = isOwn || nextNodeId === view.nodeId;
  // Others accept the next node early, because the guest may run there before they hear of it. The node that it leaves
  // must first forget its address translations.
  const senders = isOwn ? [] : [...new Set([nodeId, nextNodeId])].filter((id) => id !== view.nodeId);
  const homes = senders.flatMap((id) => view.neighbors.get(id ?? "") ?? []);
  const isProtected = isLocal && view.rules.values().some(({ to }) => selects(to, labels));
  const isSettled = isOwn && nextNodeId === undefined && taps.get(tapNameOf(member.id)) !== "waiting";
  const sets = [
    ...(isLocal ? ["local"] : []),
    ...(isSettled ? ["settled"] : []),
    ...(isProtected ? ["protected"] : []),
    ...selectors.entries().flatMap(([set, selector]) => (selects(selector, labels) ? [set] : [])),
  ];
  const ports = (isLocal ? openPorts : [])
    .filter(({ selector }) => selects(selector, labels))
    .map(({ protocol, targetPort }) => `${address} . ${protocol} . ${targetPort}`);
  const elements = [
    ...new Set(ports).values().map((value) => ({ set: "open_ports", value })),
    ...homes.map(({ macAddress }) => ({ set: "homes", value: `${address} . ${macAddress}` })),
    ...(isLocal ? [{ set: "hairpins", value: `${address} . ${address}` }, planDhcpClient(member.id)] : []),
    ...sets.map((set) => ({ set, value: address })),
  ];
  return { member, route: planRoute(member, isLocal, context), elements, isLocal };
}

function planRoute(member: NetworkMember, isLocal: boolean, { view, taps }: MemberContext): string {
  const { id, address, nodeId, nextNodeId } = member;
  const tap = isLocal ? taps.get(tapNameOf(id)) : undefined;
  const isOwn = nodeId === view.nodeId;
  if (tap === "arrived" || (tap === "connected" && isOwn)) return `${address} dev ${tapNameOf(id)}`;
  // A guest that has left may be gone before its node hears where. An error would end the connections that are opening.
  if (isOwn) return tap === "waiting" || nextNodeId !== undefined ? dropRoute(address) : `unreachable ${address}`;
  const home = view.neighbors.get(nodeId ?? "");
  if (home === undefined) return `unreachable ${address}`;
  return `${destinationAt(home, address, view)} via ${home.innerAddress} dev ${TUNNEL} onlink`;
}

/**
 * Between two VXLAN devices of one machine, Linux skips the encapsulation. The packet then keeps the sender's route, and is
 * lost. A route with `encap` prevents that. The device's option `nolocalbypass` would need Linux 6.5.
 */
function destinationAt(node: Neighbor, address: string, { network, neighbors, nodeId }: NetworkView): string {
  const isSameMachine = node.address.startsWith("127.") || neighbors.get(nodeId)?.hostAddresses.includes(node.address);
  return isSameMachine && !network.isEncrypted ? encapsulated(address) : address;
}

/** The device ignores this `dst`. In the JSON of iproute2 6.1, it replaces that of the route, so both are the same. */
export const encapsulated = (address: string): string => `${address} encap ip dst ${address}`;

/** Senders get no error and try again. Their packets leave no trace in the table of connections. */
export const dropRoute = (address: string): string => `blackhole ${address}`;

export const setRoute = (route: string): string => `route replace ${route} proto ${ROUTE_PROTOCOL}`;

/** The routes that belong to no member, by destination. */
export function planFixedRoutes(view: NetworkView): readonly [string, string][] {
  const { network, services, neighbors, nodeId } = view;
  const others = [...neighbors.values()].filter(({ id }) => id !== nodeId);
  // The rest of a user network follows the default route, so the node also answers ARP requests for it.
  const closed = network.isUserNetwork === true ? [] : [network.range];
  // A service or an alias needs a route only so that the node answers the guests' ARP requests for it.
  const addresses = [...[...services.values()].flatMap(({ address }) => address ?? []), ...gatewayAliasesOf(network)];
  return [
    ...closed.map((range): [string, string] => [range, `unreachable ${range}`]),
    ...others.map((to): [string, string] => [
      to.innerAddress,
      `${destinationAt(to, to.innerAddress, view)} dev ${TUNNEL}`,
    ]),
    ...addresses.map((address): [string, string] => [address, `${address} dev ${TUNNEL}`]),
  ];
}

/** Input for `ip -batch`. The interface loses its route when it is down. */
export function planTap({ id, networkId, address }: NetworkMember, { mtuBytes }: PrivateNetwork): readonly string[] {
  // A network that belongs to one VM has its ID.
  const macAddress = networkId === id ? USER_GATEWAY_MAC_ADDRESS : TAP_ADDRESS;
  const name = tapNameOf(id);
  return [
    `link set dev ${name} address ${macAddress} mtu ${mtuBytes} group ${GUEST_GROUP}`,
    `ntable change name arp_cache dev ${name} proxy_delay 0`,
    `link set dev ${name} up`,
    `neighbor replace ${address} lladdr ${guestMacAddress(id)} dev ${name} nud permanent`,
  ];
}

/** Input for `nft -f` and for `ip -batch`. One member may have given up the address that another one takes. */
export function planMemberChanges(changes: readonly MemberChange[]): { nft: readonly string[]; ip: readonly string[] } {
  const before = changes.flatMap((change) => change.before ?? []);
  const after = changes.flatMap((change) => change.after ?? []);
  const oldElements = before.flatMap(elementsOf);
  const newElements = after.flatMap(elementsOf);
  const oldRoutes = new Set(before.map(({ route }) => route));
  const newAddresses = new Set(after.map(({ member }) => member.address));
  return {
    nft: [
      ...planElements("delete", without(oldElements, newElements)),
      ...planElements("add", without(newElements, oldElements)),
      ...planAftermath(changes),
    ],
    ip: [
      ...before.filter(({ member }) => !newAddresses.has(member.address)).map(({ route }) => `route delete ${route}`),
      ...after.filter(({ route }) => !oldRoutes.has(route)).map(({ route }) => setRoute(route)),
    ],
  };
}

/**
 * Shuts out the old guests of VMs that have failed over, and closes ports with a delay. This follows from the changes
 * alone, so a table that is written again needs it too.
 */
export function planAftermath(changes: readonly MemberChange[]): readonly string[] {
  return [...planLostHomes(changes.flatMap(lostHomesOf)), ...planClosingPorts(changes.flatMap(closingPortsOf))];
}

function closingPortsOf({ before, after }: MemberChange): readonly SetElement[] {
  if (before === undefined || after?.isLocal !== true) return [];
  return without(before.elements, after.elements).filter(({ set }) => set === "open_ports");
}

function lostHomesOf({ before, after }: MemberChange): readonly SetElement[] {
  if (before === undefined || after === undefined) return [];
  const hasFailedOver = ![before.member.nodeId, before.member.nextNodeId].includes(after.member.nodeId);
  return hasFailedOver ? before.elements.filter(({ set }) => set === "homes") : [];
}

const elementsOf = ({ elements }: MemberEntry): readonly SetElement[] => elements;

function without(elements: readonly SetElement[], others: readonly SetElement[]): readonly SetElement[] {
  const keyOf = ({ set, value }: SetElement): string => `${set} ${value}`;
  const keys = new Set(others.map(keyOf));
  return elements.filter((element) => !keys.has(keyOf(element)));
}

/** Leaves out the VMs of the nodes that no packet reaches, unless there are no others. */
export function preferReachable(
  members: Iterable<NetworkMember>,
  blockedNodeIds: ReadonlySet<string> | undefined,
): readonly NetworkMember[] {
  const all = [...members];
  const reachable = all.filter(({ nodeId = "" }) => !blockedNodeIds?.has(nodeId));
  return reachable.length > 0 ? reachable : all;
}

/** A change of a service rewrites its whole list, so each node uses at most this many of its VMs. */
export const MAXIMUM_TARGETS = 256;

/**
 * The addresses that get new connections of a service from this node.
 * @param offset any number that differs between nodes, so that they do not all choose the same VMs
 */
export function planTargets(
  members: Iterable<NetworkMember>,
  blockedNodeIds: ReadonlySet<string>,
  offset: number,
): readonly string[] {
  const chosen = preferReachable(members, blockedNodeIds);
  const start = chosen.length > MAXIMUM_TARGETS ? offset % chosen.length : 0;
  const rotated = [...chosen.slice(start), ...chosen.slice(0, start)];
  return rotated.slice(0, MAXIMUM_TARGETS).map(({ address }) => address);
}
