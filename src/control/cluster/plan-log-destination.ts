/** Decides where a node sends what it has of the serial log of a VM that is not there. Pure. */
import type { Node } from "#model/cluster/node.ts";
import type { LogDestination } from "#model/vm/vm-log.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export function planLogDestination(view: StoreView, vmId: string, senderId: string): LogDestination {
  if ((view.intents.get(vmId)?.value.desiredState ?? "deleted") === "deleted") return { kind: "discard" };
  const addressOf = (node: Node | undefined): string | undefined =>
    node?.alive === true && node.id !== senderId ? node.apiAddress : undefined;
  const ownerId = view.placements.get(vmId)?.value.nodeId ?? "";
  const isLeaving = view.assignment(ownerId, vmId)?.value.role === "former";
  const owner = isLeaving ? undefined : addressOf(view.node(ownerId));
  if (owner !== undefined) return { kind: "owner", address: owner };
  // The VM's next node takes a log only from a server, or from a node that has had the VM.
  const relays = view.nodes().filter(({ server, draining }) => server && !draining);
  const others = view.node(senderId)?.draining === true ? relays : [];
  const relay = others.map(addressOf).find((address) => address !== undefined);
  return relay === undefined ? { kind: "later" } : { kind: "relay", address: relay };
}
