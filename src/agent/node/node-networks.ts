/**
 * Connects the data plane of private networks with the cluster.
 *
 *   delivered objects ─► who serves which service ─► plane ─► results of health checks ─► status of the VM
 */
import type { Message } from "@bufbuild/protobuf";
import type {
  NetworkMember as MemberMessage,
  NetworkPeer as PeerMessage,
  Publication,
} from "#gen/api/blixard/node/v1/network_pb.ts";
import type { Clock } from "#base/clock.ts";
import { hasSameContent } from "#base/same-content.ts";
import { setOrDelete } from "#base/maps.ts";
import { certificateKind, certificateOf } from "#kinds/declared/certificate/certificate.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { serviceOfGroup } from "#kinds/declared/group/group-address.ts";
import { networkKind, networkOf } from "#kinds/declared/network/network.ts";
import {
  clusterAddressesOf,
  memberKind,
  nodeAddressesKind,
  peerKind,
} from "#kinds/declared/network/network-members.ts";
import { redirectOf, routeKind, routeOf } from "#kinds/declared/network/route.ts";
import { asServed } from "#kinds/declared/network/route-move.ts";
import { ownNetworkOf, publicationKind, serviceOfPublication } from "#kinds/declared/network/publication.ts";
import { ruleKind, ruleOf } from "#kinds/declared/network/rule.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import type { ClusterAddresses } from "#model/network/egress.ts";
import type { NetworkMember, NetworkPeer, NetworkRoute, NetworkService } from "#model/network/network.ts";
import { isAwaited, isLastResort, type ReportedHealth, serves } from "#model/network/service-members.ts";
import { qualifiedName } from "#model/project.ts";
import type { VmCheck } from "#model/vm/vm.ts";
import type { Changed, MemberUses, NetworkChange, NetworkPlane } from "#network/network-plane.ts";
import { createMemberDrains, type MemberDrains } from "./drain-members.ts";
import { changesOf, type NodeObjects, type ObjectChange } from "./node-objects.ts";
import { createServiceDirectory } from "./service-directory.ts";

/** The part that the VMs of this node have in services. */
export interface NodeServices extends Pick<MemberDrains, "drainOf"> {
  /** Undefined: no check has reported since the daemon started. */
  checksOf(vmId: string): readonly VmCheck[] | undefined;
  onChecks(listener: (vmId: string, checks: readonly VmCheck[]) => void): void;
}

export interface NodeNetworks extends NodeServices {
  /** Ends when the signal is aborted. */
  follow(signal: AbortSignal): Promise<void>;
  /** Replaces what the servers have delivered about the VM's health. Undefined: that counts again. */
  setHealth(vmId: string, health: ReportedHealth | undefined): void;
}

export interface NodeNetworksOptions {
  readonly nodeId: string;
  readonly plane: Pick<NetworkPlane, "update" | "onChecks" | "planDrain" | "usesOf">;
  readonly objects: Pick<NodeObjects, "list" | "subscribe">;
  readonly clock: Clock;
  /** Calls `usesOf` of the plane of another node. */
  askPeer(apiAddress: string, vmId: string, signal: AbortSignal): Promise<MemberUses>;
}

export function createNodeNetworks({ nodeId, plane, objects, clock, askPeer }: NodeNetworksOptions): NodeNetworks {
  const directory = createServiceDirectory();
  /** The services of each member, as the plane has them. Members without any have no entry. */
  const servedIds = new Map<string, string>();
  /** The members that fail a check only by a timeout. */
  const busyIds = new Set<string>();
  const reported = new Map<string, ReportedHealth>();
  const checks = new Map<string, readonly VmCheck[]>();
  const listeners = new Set<Parameters<NodeServices["onChecks"]>[0]>();
  const updated = Promise.withResolvers<void>();
  const drains = createMemberDrains({
    plane,
    whenUpdated: updated.promise,
    clock,
    async askNode(id, vmId, signal) {
      if (id === nodeId) return plane.usesOf(vmId, nodeId);
      const { apiAddress = "" } = objects.list(peerKind).get(id) ?? {};
      return apiAddress === "" ? undefined : askPeer(apiAddress, vmId, signal);
    },
  });

  plane.onChecks((vmId, results) => {
    const known = objects.list(serviceKind);
    const named = results.map((result) => ({
      ...result,
      serviceName: known.get(result.serviceId)?.metadata.name ?? "",
    }));
    if (named.length > 0) checks.set(vmId, named);
    else checks.delete(vmId);
    for (const listener of listeners) listener(vmId, named);
  });

  function withReport(message: MemberMessage): MemberMessage {
    const health = reported.get(message.vmId);
    if (health === undefined) return message;
    return {
      ...message,
      isReady: health.isReady && message.staysUp,
      isHeld: message.isHeld && !health.isReady && !health.hasEnded,
      hasEnded: health.hasEnded,
      passingServiceIds: [...health.passingServiceIds],
      failingServiceIds: [...health.failingServiceIds],
      busyServiceIds: [...health.busyServiceIds],
    };
  }

  function translate(changes: readonly ObjectChange[], isComplete: boolean): NetworkChange {
    const self = objects.list(peerKind).get(nodeId);
    const ofVm = (publication: Publication) => self && serviceOfPublication(publication, self);
    const publications = changesOf(publicationKind, changes);
    const services = new Map([
      ...convert(changesOf(serviceKind, changes), serviceOf),
      ...convert(changesOf(groupKind, changes), serviceOfGroup),
      ...convert(publications, ofVm),
    ]);
    if (changesOf(peerKind, changes).some(({ id }) => id === nodeId))
      for (const [id, publication] of objects.list(publicationKind)) services.set(id, ofVm(publication));
    const [all, changed] = [objects.list(memberKind), changesOf(memberKind, changes)];
    for (const { id, before, after } of changed) directory.setMember(id, before, after);
    const replaced = new Map(services.keys().map((id) => [id, directory.service(id)]));
    const selectedIds = [...services].flatMap(([id, service]) => directory.setService(id, service));
    const byOwnHealth = (message: MemberMessage): NetworkMember => {
      const ids = servedIds.get(message.vmId)?.split(",") ?? [];
      const served = ids
        .flatMap((id) => (replaced.has(id) ? replaced.get(id) : directory.service(id)) ?? [])
        .filter(({ networkId }) => networkId === message.networkId);
      return toMember(withReport(message), directory.candidatesOf(message), served);
    };
    for (const { id, after } of changed) {
      if (after !== undefined && withReport(after).busyServiceIds.length > 0) busyIds.add(id);
      else busyIds.delete(id);
    }
    const withMembers = new Set(busyIds.size > 0 ? all.values().flatMap((each) => byOwnHealth(each).serviceIds) : []);
    const memberOf = (message: MemberMessage): NetworkMember => {
      const member = byOwnHealth(message);
      const candidates = busyIds.has(member.id) ? directory.candidatesOf(message) : [];
      const inNeed = candidates.filter(
        (service) => !withMembers.has(service.id) && isLastResort(service, withReport(message)),
      );
      return { ...member, serviceIds: [...member.serviceIds, ...inNeed.map(({ id }) => id)] };
    };
    const members = new Map(convert(changed, memberOf));
    // A VM that has not changed can join or leave when a service changes, and a busy one when another VM does.
    const affected = [...new Set([...selectedIds, ...busyIds])].flatMap((id) => all.get(id) ?? []);
    for (const member of affected.map(memberOf)) {
      if (member.serviceIds.join() !== (servedIds.get(member.id) ?? "")) members.set(member.id, member);
    }
    for (const [vmId, member] of members) noteServices(vmId, member);
    return {
      isComplete,
      networks: new Map([
        ...convert(changesOf(networkKind, changes), networkOf),
        ...convert(publications, ownNetworkOf),
      ]),
      rules: convert(changesOf(ruleKind, changes), ruleOf),
      peers: convert(changesOf(peerKind, changes), toPeer),
      services,
      routes: changedRoutes(objects, changes),
      redirects: convert(changesOf(routeKind, changes), redirectOf),
      certificates: convert(changesOf(certificateKind, changes), certificateOf),
      members,
    };
  }

  function noteServices(vmId: string, member: NetworkMember | undefined): void {
    if (member !== undefined && member.serviceIds.length > 0) servedIds.set(vmId, member.serviceIds.join());
    else servedIds.delete(vmId);
  }

  return {
    async follow(signal) {
      let isComplete = true;
      for await (const changes of objects.subscribe(signal)) {
        plane.update(translate(changes, isComplete));
        updated.resolve();
        isComplete = false;
      }
    },
    setHealth(vmId, health) {
      if (hasSameContent(reported.get(vmId), health)) return;
      setOrDelete(reported, vmId, health);
      const member = objects.list(memberKind).get(vmId);
      if (member !== undefined)
        plane.update(translate([{ kind: memberKind.name, id: vmId, before: member, after: member }], false));
    },
    checksOf: (vmId) => checks.get(vmId),
    onChecks: (listener) => void listeners.add(listener),
    drainOf: drains.drainOf,
  };
}

/** A route takes its network and its port from its service, so it also changes with that. */
function changedRoutes(objects: Pick<NodeObjects, "list">, changes: readonly ObjectChange[]): Changed<NetworkRoute> {
  const routes = new Map<string, NetworkRoute | undefined>(
    changesOf(routeKind, changes).map(({ id }) => [id, undefined]),
  );
  const changed = changesOf(serviceKind, changes).flatMap(({ before, after }) => [before ?? [], after ?? []].flat());
  const names = new Set(changed.map(({ metadata }) => metadata.name));
  if (routes.size + names.size === 0) return routes;
  const services = new Map(
    objects
      .list(serviceKind)
      .values()
      .map((each) => [qualifiedName(each.metadata), each]),
  );
  for (const [id, stored] of objects.list(routeKind)) {
    if (!routes.has(id) && !names.has(stored.spec.service) && !names.has(stored.assigned?.former?.service ?? ""))
      continue;
    const findService = (name: string) => services.get(qualifiedName({ project: stored.metadata.project, name }));
    const route = asServed(stored, findService);
    const service = findService(route.spec.service);
    routes.set(id, service && routeOf(route, service));
  }
  return routes;
}

function convert<T extends Message, Value>(
  changes: readonly ObjectChange<T>[],
  valueOf: (message: T) => Value,
): Changed<Value> {
  return new Map(changes.map(({ id, after }) => [id, after && valueOf(after)]));
}

function toMember(
  message: MemberMessage,
  services: readonly NetworkService[] = [],
  served: readonly NetworkService[] = [],
): NetworkMember {
  const { vmId: id, networkId, name, labels, address, isReady, hasEnded, hasFailedOver } = message;
  return {
    id,
    networkId,
    name,
    labels,
    address,
    ...(message.aliases.length > 0 && { aliases: message.aliases }),
    isReady,
    hasEnded,
    hasFailedOver,
    ...(message.isFormer && { isFormer: true }),
    ...(message.owner && { owner: message.owner }),
    nodeId: message.nodeId || undefined,
    epoch: Number(message.epoch),
    nextNodeId: message.nextNodeId || undefined,
    serviceIds: services.filter((service) => serves(service, message, served)).map((service) => service.id),
    ...(message.isHeld && {
      awaitingServiceIds: services.filter((each) => isAwaited(each, message)).map(({ id }) => id),
    }),
  };
}

function toPeer(message: PeerMessage): NetworkPeer {
  const { nodeId: id, address, port, isHealthy, hostAddresses, wireGuardPublicKey: publicKey, wireGuardPort } = message;
  return {
    id,
    address,
    port,
    isHealthy,
    isLost: !isHealthy && message.apiAddress === "",
    hostAddresses,
    mtuBytes: message.mtuBytes,
    wireGuard: publicKey === "" ? undefined : { publicKey, port: wireGuardPort },
  };
}

export function deliveredAddresses(objects: Pick<NodeObjects, "list">): ClusterAddresses {
  return clusterAddressesOf(
    [...objects.list(nodeAddressesKind).values()],
    [...objects.list(serviceKind).values()],
    [...objects.list(routeKind).values()],
  );
}

/** Tells the egress guard the addresses of the cluster, and each change. Ends when the signal is aborted. */
export async function followClusterAddresses(
  objects: Pick<NodeObjects, "list" | "subscribe">,
  guard: { follow(cluster: ClusterAddresses): Promise<void> },
  signal: AbortSignal,
): Promise<void> {
  let known: string | undefined;
  for await (const changes of objects.subscribe(signal)) {
    const mayDiffer = changes.some(({ kind }) =>
      [nodeAddressesKind, serviceKind, routeKind].some(({ name }) => name === kind),
    );
    if (known !== undefined && !mayDiffer) continue;
    const cluster = deliveredAddresses(objects);
    if (JSON.stringify(cluster) !== known) await guard.follow(cluster);
    known = JSON.stringify(cluster);
  }
}
