/**
 * A group in a private network has an address there, at which its members answer on every port. Nodes make a service of
 * it. Answering its name with the members' own addresses would not do: programs such as nginx resolve a name once, and
 * every release replaces the members. Pure.
 */
import { create } from "@bufbuild/protobuf";
import { type Group, type GroupAssigned, GroupSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { GROUP_LABEL } from "#model/network/service-members.ts";
import type { NetworkService } from "#model/network/network.ts";
import type { Claim, DeliveryGroup, KindView, ObjectOf } from "../../kind.ts";
import { claimOfAddress, findFreeAddress, networkKind, useOfNetwork } from "../network/network.ts";
import { assignedOf, goodOf } from "./versions.ts";

/** Docker gives a container this long to end. A declared service decides for its own members. */
const DRAIN_TIMEOUT_MS = 10_000;

/** The address and the further names move when a release has succeeded. */
function servingVmOf(group: ObjectOf<Group>) {
  return (goodOf(group) ?? assignedOf(group).versions[0])?.vm;
}

/** The leader does this, so that groups of Blixard 0.1.0 get an address too. Undefined: nothing changes. */
export function followNetwork(group: ObjectOf<Group>, view: KindView): GroupAssigned | undefined {
  const assigned = assignedOf(group);
  const { project, id } = group.metadata;
  const wanted = servingVmOf(group)?.network?.kind;
  const network = wanted?.case === "private" ? view.object(networkKind, project, wanted.value.network) : undefined;
  if (assigned.networkId === (network?.metadata.id ?? "")) return undefined;
  const address = network && findFreeAddress(view, network, id);
  if (network !== undefined && address !== undefined) return { ...assigned, networkId: network.metadata.id, address };
  return assigned.networkId === "" ? undefined : { ...assigned, networkId: "", address: "" };
}

export function claimsOfGroup(group: ObjectOf<Group>): readonly Claim[] {
  const { networkId, address } = assignedOf(group);
  return address === "" ? [] : [claimOfAddress(networkId, address)];
}

export function deliveryGroupsOf(group: ObjectOf<Group>, view: KindView): readonly DeliveryGroup[] {
  const network = view.objectById(networkKind, assignedOf(group).networkId);
  return network === undefined ? [] : [useOfNetwork(network.metadata.name)];
}

/** Nodes must not get the settings of VMs that do not run there, and need not hear of each step of a release. */
export function deliveredPartOf(group: ObjectOf<Group>): Group {
  const { id, project, name } = group.metadata;
  const { networkId, address } = assignedOf(group);
  const versions = [{ vm: { aliases: servingVmOf(group)?.aliases ?? [] } }];
  return create(GroupSchema, { metadata: { id, project, name }, spec: {}, assigned: { networkId, address, versions } });
}

export function serviceOfGroup(group: ObjectOf<Group>): NetworkService {
  const { id, name } = group.metadata;
  const { networkId, address } = assignedOf(group);
  return {
    id,
    networkId,
    name,
    isGroup: true,
    aliases: servingVmOf(group)?.aliases ?? [],
    address,
    selector: [{ key: GROUP_LABEL, value: id, negated: false }],
    ports: [],
    floatingAddress: undefined,
    sendsProxyHeader: false,
    check: undefined,
    drainTimeoutMs: DRAIN_TIMEOUT_MS,
  };
}
