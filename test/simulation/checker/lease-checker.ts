/**
 * Checks the promises about leases, at every event of every host:
 *
 * - No write is confirmed after a later guest has opened the VM's disks.
 * - No guest is frozen or ended for its node's lease while the machines are up and reach each other, whatever happens
 *   to the store and the daemons.
 * - A guest that thaws or gets its network is the only one of its VM. `data-checker.ts` checks that for guests that start.
 */
import { WITNESS_SILENCE_MS } from "#model/cluster/guest-lease.ts";
import type { HostEvent } from "#runtime/simulated/simulated-host.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { checkGuests } from "./data-checker.ts";
import { whenVisible } from "./late-guests.ts";

const LOOK_INTERVAL_MS = 1000;

export function checkLeases(cluster: SimulatedCluster): void {
  const { machines, network, scheduler, history } = cluster;
  /** The keys are the IDs of VMs, and the values those of machines. */
  const lastOpeners = new Map<string, string>();
  /** Says when each machine was last unable to get an answer from every server's guardian. */
  const disturbedMs = new Map<string, number>();

  function look(): void {
    const servers = machines.filter(({ isServer }) => isServer);
    for (const { id } of machines) {
      const answers = (server: SimulatedMachine): boolean => network.isLinked(id, server.id) && server.host.isWitness;
      // A short cut is enough for this verdict, and only the node's daemon can refute it. A removed node gets no answers.
      const { verdict, removed = true } = cluster.view().node(id) ?? {};
      if (!servers.every(answers) || verdict === "dead" || removed) disturbedMs.set(id, scheduler.nowMs);
    }
    scheduler.after(LOOK_INTERVAL_MS, look);
  }

  function checkFreeze({ id, host }: SimulatedMachine, vmId: string): void {
    history.record("state", `guest ${vmId} on ${id} is frozen`);
    const isCalm = scheduler.nowMs - (disturbedMs.get(id) ?? 0) > WITNESS_SILENCE_MS;
    if (isCalm && host.guests.get(vmId)?.freeze?.awaitsDaemon === true)
      history.violate(`guest ${vmId} on ${id} is frozen, although its machine reaches those of all servers`, vmId, id);
  }

  function checkEnd(machine: SimulatedMachine, event: HostEvent & { readonly kind: "ended" }): void {
    if (event.cause !== "fenced" || event.wasFrozen) return;
    if (cluster.view().node(machine.id)?.removed === false)
      history.violate(`guest ${event.vmId} on ${machine.id} was ended for its lease`, event.vmId, machine.id);
  }

  function onHostEvent(machine: SimulatedMachine, event: HostEvent): void {
    if (event.kind === "frozen") checkFreeze(machine, event.vmId);
    if (event.kind === "ended") checkEnd(machine, event);
    if (event.kind === "thawed" || event.kind === "connected") {
      history.record("state", `guest ${event.vmId} on ${machine.id} is ${event.kind}`);
      checkGuests(cluster);
    }
    if (event.kind === "disks_opened" && event.how !== "plug") lastOpeners.set(event.vmId, machine.id);
    if (event.kind !== "synced" || !event.disks.some(({ isPersistent }) => isPersistent)) return;
    const { vmId } = event;
    const opener = lastOpeners.get(vmId) ?? machine.id;
    if (opener !== machine.id && !cluster.hasForgottenMove(vmId))
      history.violate(
        `a write of VM ${vmId} is confirmed on ${machine.id}, after ${opener} has opened its disks`,
        vmId,
      );
  }

  scheduler.after(0, look);
  cluster.observers.add({ onHostEvent: whenVisible(cluster, onHostEvent) });
}
