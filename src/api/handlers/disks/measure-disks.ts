/** Both ends of the call by which the leader learns how full volumes are. */
import { withDeadline } from "#base/waiting.ts";
import type { DiskUse } from "#disks/rules/volume-growth.ts";
import { NodeUsageService } from "#gen/api/blixard/node/v1/usage_pb.ts";
import type { NodePorts, ServerPorts } from "../../ports.ts";
import { askNodes, NODE_TIMEOUT_MS } from "../ask-nodes.ts";

/** A guest that hangs must not cost the answers of the others. */
const GUEST_TIMEOUT_MS = 0.75 * NODE_TIMEOUT_MS;

export async function measureLocalDisks({ guests, clock }: NodePorts, vmIds: readonly string[]) {
  const measure = async (vmId: string) => {
    const disks = await withDeadline(clock, GUEST_TIMEOUT_MS, undefined, (until) => guests.measureDisks(vmId, until));
    return disks.map((disk) => ({ ...disk, vmId }));
  };
  return { disks: (await Promise.all(vmIds.map((vmId) => measure(vmId).catch(() => [])))).flat() };
}

/** Returns the readings by the IDs of their VMs. */
export async function measureDisks(ports: ServerPorts, vmIds: readonly string[]) {
  const { placements } = ports.cache.snapshot();
  const byNode = Map.groupBy(vmIds, (vmId) => placements.get(vmId)?.value.nodeId ?? "");
  const readings = new Map<string, readonly DiskUse[]>();
  await askNodes(ports, [...byNode.keys()], new AbortController().signal, async (nodeId, options) => {
    const own = byNode.get(nodeId) ?? [];
    const { disks } =
      nodeId === ports.nodeId
        ? await measureLocalDisks(ports, own)
        : await ports.nodeClient(NodeUsageService, nodeId).measureDisks({ vmIds: own }, options);
    const byVm = Map.groupBy<string, DiskUse & { readonly vmId: string }>(disks, ({ vmId }) => vmId);
    // A node is not trusted with the VMs of others.
    for (const vmId of own) readings.set(vmId, byVm.get(vmId) ?? []);
  });
  return readings;
}
