/** Collects what the nodes see of a network, and replaces addresses by names. */
import type { Network } from "#gen/api/blixard/v1/network_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { causeChain } from "#base/errors.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { addressScope, networkOf, objectsIn, vmsIn } from "#kinds/declared/network/network.ts";
import { publicationKind } from "#kinds/declared/network/publication.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { asServedIn } from "#kinds/declared/network/route-move.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { gatewayOf } from "#model/address-range.ts";
import { DELETED_SUFFIX, GATEWAY, OUTSIDE } from "#model/network/network-texts.ts";
import { isInRange } from "#model/network/plan-address.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { needsOf, whyNodeCannotJoin } from "#model/cluster/network-support.ts";
import type { NetworkFlow, NetworkReport, NodePlanes } from "#network/network-plane.ts";
import type { StoreView } from "#store/cache/store-view.ts";

type InspectedView = KindView & Pick<StoreView, "formerHolder">;

export interface NetworkOnNode {
  readonly nodeId: string;
  readonly vmCount: number;
  readonly problems: string[];
  readonly floatingAddresses: string[];
}

export interface NamedFlow extends Pick<NetworkFlow, "protocol" | "port" | "packets" | "bytes"> {
  readonly source: string;
  readonly target: string;
  readonly targetIsService?: boolean;
  readonly refused: boolean;
}

export interface InspectedNetwork {
  readonly nodes: readonly NetworkOnNode[];
  readonly flows: readonly NamedFlow[];
  readonly truncated: boolean;
}

const CONCURRENT_CALLS = 16;
const MAXIMUM_FLOWS = 1_000;

export async function inspectNetwork(
  planes: NodePlanes,
  view: () => InspectedView,
  network: ObjectOf<Network>,
  signal: AbortSignal,
): Promise<InspectedNetwork> {
  const services = objectsIn(view(), serviceKind, network.metadata);
  const routes = view().objects(routeKind, { project: network.metadata.project });
  const routedNames = new Set(
    routes.filter(({ spec }) => !spec.disabled).map((route) => asServedIn(view(), route).spec.service),
  );
  const vms = [...vmsIn(view(), network)];
  const isEverywhere =
    vms.some((vm) => publicationKind.derive?.(vm, view())?.isEverywhere) ||
    services.some((service) => serviceKind.delivery?.isEverywhere?.(service) || routedNames.has(service.metadata.name));
  const vmsByNode = Map.groupBy(vms, ({ placement }) => placement?.nodeId);
  const asked = view()
    .nodes()
    .filter(({ id, removed }) => vmsByNode.has(id) || (isEverywhere && !removed));
  const needs = needsOf(networkOf(network).isEncrypted, view().nodes());
  const nodes: NetworkOnNode[] = [];
  const reports: NetworkReport[] = [];
  await forEachConcurrently(asked, CONCURRENT_CALLS, async (node) => {
    const base = { nodeId: node.id, vmCount: vmsByNode.get(node.id)?.length ?? 0, floatingAddresses: [] };
    const obstacle = node.alive ? whyNodeCannotJoin(node, needs) : "the node is lost";
    const answer =
      obstacle ??
      (await planes
        .inspect(node.id, network.metadata.id, signal)
        .then((report) => report ?? "the node does not have the network yet")
        .catch((error: unknown) => `the node does not answer: ${causeChain(error).join(": ")}`));
    if (typeof answer === "string") return void nodes.push({ ...base, problems: [answer] });
    reports.push(answer);
    nodes.push({
      ...base,
      problems: [
        ...answer.problems,
        ...answer.paths.filter(({ state }) => state !== "good").map(({ message }) => message),
      ],
      floatingAddresses: [...answer.floatingAddresses],
    });
  });
  signal.throwIfAborted();
  const flows = nameFlows(
    view(),
    network,
    reports.flatMap((report) => report.flows),
  );
  return {
    nodes: nodes.toSorted((left, right) => (left.nodeId < right.nodeId ? -1 : 1)),
    flows: flows.slice(0, MAXIMUM_FLOWS),
    truncated: flows.length > MAXIMUM_FLOWS || reports.some(({ isTruncated }) => isTruncated),
  };
}

/** Adds up the flows that have the same names: a VM that has moved has flows on two nodes. Pure. */
function nameFlows(
  view: InspectedView,
  network: ObjectOf<Network>,
  flows: readonly NetworkFlow[],
): readonly NamedFlow[] {
  const { id, range } = networkOf(network);
  const holders = view.claims(addressScope(id));
  const nameOf = (address: string): string =>
    holders.get(address)?.name ??
    findDeletedName(view, id, address) ??
    (address === gatewayOf(range) ? GATEWAY : address);
  const sums = new Map<string, NamedFlow>();
  for (const { sourceAddress, targetAddress, protocol, port, verdict, packets, bytes } of flows) {
    const source = isInRange(range, sourceAddress) ? nameOf(sourceAddress) : OUTSIDE;
    const targetIsService = holders.get(targetAddress)?.kind === serviceKind.name;
    const target = { target: nameOf(targetAddress), targetIsService };
    const flow = { source, ...target, protocol, port, refused: verdict === "refused" };
    const key = JSON.stringify(flow);
    const before = sums.get(key) ?? { packets: 0, bytes: 0 };
    sums.set(key, { ...flow, packets: before.packets + packets, bytes: before.bytes + bytes });
  }
  return [...sums.values()].toSorted((left, right) => +right.refused - +left.refused || right.bytes - left.bytes);
}

/** Flows outlast their ends, such as a canary or the run of a job. */
function findDeletedName(view: InspectedView, networkId: string, address: string): string | undefined {
  const holder = view.formerHolder(addressScope(networkId), address);
  if (holder === undefined) return undefined;
  const vm = view.vm(holder.id);
  const isDeleted =
    vm === undefined ? view.objectById(serviceKind, holder.id) === undefined : isBeingDeleted(vm.intent);
  return isDeleted ? holder.name + DELETED_SUFFIX : undefined;
}
