/** Holds the cluster's desired state, grouped by network. It has no side effects. */
import { isDeepStrictEqual } from "node:util";
import type {
  NetworkMember,
  NetworkPeer,
  NetworkRoute,
  NetworkRule,
  NetworkService,
  PrivateNetwork,
} from "#model/network/network.ts";
import { drainTimeoutOf } from "#model/network/service-members.ts";
import type { Changed, NetworkChange } from "../network-plane.ts";
import { type Neighbors, planNeighbors } from "./neighbors.ts";

/** One network, as one node sees it. The maps are by ID, and change in place. */
export interface NetworkView {
  /** The ID of this node. */
  readonly nodeId: string;
  readonly network: PrivateNetwork;
  readonly members: ReadonlyMap<string, NetworkMember>;
  readonly rules: ReadonlyMap<string, NetworkRule>;
  readonly services: ReadonlyMap<string, NetworkService>;
  readonly routes: ReadonlyMap<string, NetworkRoute>;
  readonly neighbors: Neighbors;
  /** The cluster has lost these nodes. */
  readonly lostNodeIds: ReadonlySet<string>;
  /** The services that each member has served at any time. */
  readonly servedIds: ReadonlyMap<string, readonly string[]>;
}

/** Maps each network to the members that have changed, or to "all" if a change concerns all of them. */
export type Touched = ReadonlyMap<string, ReadonlySet<string> | "all">;

export interface NetworkState {
  /** Its cost depends on the size of the change. */
  apply(change: NetworkChange): Touched;
  /** Undefined: the network is gone. */
  view(networkId: string): NetworkView | undefined;
  member(vmId: string): NetworkMember | undefined;
  drainTimeoutOf(member: NetworkMember): number;
  readonly neighbors: Neighbors;
}

export function createNetworkState(nodeId: string): NetworkState {
  const networks = new Map<string, PrivateNetwork>();
  const peers = new Map<string, NetworkPeer>();
  const members = createNetworkTable<NetworkMember>();
  const rules = createNetworkTable<NetworkRule>();
  const services = createNetworkTable<NetworkService>();
  const routes = createNetworkTable<NetworkRoute>();
  let neighbors: Neighbors = new Map();
  let lostNodeIds: ReadonlySet<string> = new Set();
  const servedIds = new Map<string, readonly string[]>();

  function noteServices(vmId: string, recorded: readonly string[]): void {
    const member = members.get(vmId);
    if (member === undefined) return void servedIds.delete(vmId);
    const earlier = servedIds.get(vmId)?.filter((id) => services.get(id) !== undefined) ?? [];
    servedIds.set(vmId, [...new Set([...recorded, ...earlier, ...member.serviceIds])]);
  }

  function apply(change: NetworkChange): Touched {
    const { isComplete } = change;
    const touched = new Map<string, Set<string> | "all">();
    const changedMembers = members.apply(change.members, isComplete);
    for (const { networkId, id } of changedMembers) {
      const ids = touched.get(networkId) ?? new Set<string>();
      if (ids !== "all") touched.set(networkId, ids.add(id));
    }
    const shared = [
      ...rules.apply(change.rules, isComplete),
      ...services.apply(change.services, isComplete),
      ...routes.apply(change.routes, isComplete),
    ];
    for (const { id } of changedMembers) noteServices(id, change.servedIds?.get(id) ?? []);
    for (const { networkId } of shared) touched.set(networkId, "all");
    for (const { id } of applyChanges(networks, change.networks, isComplete)) touched.set(id, "all");
    const before = neighbors;
    if (applyChanges(peers, change.peers, isComplete).length > 0) {
      const next = planNeighbors(peers.values());
      // A node gets no peers once it needs no network, but its tunnels need them until the last network is removed.
      if (next.size > 0 && !isDeepStrictEqual(next, before)) neighbors = next;
      const lost = new Set(peers.values().flatMap(({ id, isLost }) => (isLost === true ? [id] : [])));
      if (!isDeepStrictEqual(lost, lostNodeIds)) for (const id of networks.keys()) touched.getOrInsert(id, new Set());
      lostNodeIds = lost;
    }
    if (isComplete || neighbors !== before) for (const id of networks.keys()) touched.set(id, "all");
    return touched;
  }

  return {
    apply,
    view(id) {
      const network = networks.get(id);
      if (network === undefined) return undefined;
      return {
        nodeId,
        network,
        members: members.of(id),
        rules: rules.of(id),
        services: services.of(id),
        routes: routes.of(id),
        neighbors,
        lostNodeIds,
        servedIds,
      };
    },
    member: members.get,
    drainTimeoutOf: (member) =>
      drainTimeoutOf(services.of(member.networkId).values(), member, servedIds.get(member.id) ?? []),
    get neighbors() {
      return neighbors;
    },
  };
}

/** Keeps objects by their ID, and by their network. */
export function createNetworkTable<Value extends { readonly id: string; readonly networkId: string }>() {
  const all = new Map<string, Value>();
  const byNetwork = new Map<string, Map<string, Value>>();
  return {
    get: (id: string): Value | undefined => all.get(id),
    of: (networkId: string): ReadonlyMap<string, Value> => byNetwork.get(networkId) ?? new Map(),
    apply(changes: Changed<Value>, isComplete: boolean): readonly Value[] {
      const changed = applyChanges(all, changes, isComplete);
      for (const value of changed) {
        const values = byNetwork.get(value.networkId) ?? new Map<string, Value>();
        if (all.get(value.id) === value) values.set(value.id, value);
        else values.delete(value.id);
        if (values.size === 0) byNetwork.delete(value.networkId);
        else byNetwork.set(value.networkId, values);
      }
      return changed;
    },
  };
}

/** Returns what has really changed: each old value, followed by its new one. */
export function applyChanges<Value>(values: Map<string, Value>, changes: Changed<Value>, isComplete: boolean): Value[] {
  const changed: Value[] = [];
  for (const id of isComplete ? new Set([...values.keys(), ...changes.keys()]) : changes.keys()) {
    const before = values.get(id);
    const after = changes.get(id);
    if (isDeepStrictEqual(before, after)) continue;
    if (after === undefined) values.delete(id);
    else values.set(id, after);
    changed.push(...[before, after].filter((value) => value !== undefined));
  }
  return changed;
}
