/**
 * A node may still be starting a guest when the node of its copy takes the VM over. That guest boots from the older disks,
 * but its link stays down, because it never gets a lease. What it finds matters only if somebody can learn of it.
 */
import type { HostEvent } from "#runtime/simulated/simulated-host.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";

type Check = (machine: SimulatedMachine, event: HostEvent) => void;

/** Keeps the events of such a guest from `check` until the guest gets its network, or a write of its own is confirmed. */
export function whenVisible(cluster: SimulatedCluster, check: Check): Check {
  const unseen = new Map<string, HostEvent[]>();

  function isLate({ id, host }: SimulatedMachine, vmId: string): boolean {
    const nodeId = cluster.view().placements.get(vmId)?.value.nodeId ?? id;
    return nodeId !== id && host.guests.get(vmId)?.isNetworkHeld === true;
  }

  return (machine, event) => {
    if (!("vmId" in event)) return check(machine, event);
    const key = `${machine.id} ${event.vmId}`;
    if (event.kind === "disks_opened" && event.how !== "plug") {
      if (event.how !== "arrival" && isLate(machine, event.vmId)) unseen.set(key, []);
      else unseen.delete(key);
    }
    const events = unseen.get(key);
    if (events === undefined) return check(machine, event);
    events.push(event);
    const isConfirmed = event.kind === "synced" && events.some(({ kind }) => kind === "written");
    if (event.kind !== "connected" && !isConfirmed) return;
    unseen.delete(key);
    for (const each of events) check(machine, each);
  };
}
