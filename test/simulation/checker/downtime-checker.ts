/**
 * No VM stays down while a good copy and a node for it exist. The checker looks at the machines themselves, and not at
 * what the cluster believes of them. Anything may be wrong with the VM's own machine, as long as the others work.
 */
import { goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { failoverDelayMsOf } from "#model/cluster/failover-delay.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { STORE } from "../world/remote-store.ts";

const LOOK_INTERVAL_MS = 5_000;
/** In the worst case, a daemon stands still for 30 s, another server becomes the leader, and a node's lease must end. */
export const LONGEST_DOWNTIME_MS = 75_000;

export function checkDowntime(cluster: SimulatedCluster): void {
  const { scheduler, history } = cluster;
  let downSinceMs = new Map<string, number>();
  /** The keys are the IDs of VMs, and the values say when their open write began. */
  const openWrites = new Map<string, number | undefined>();

  function hasWorkingGuest(vmId: string): boolean {
    const guests = cluster.machines.flatMap(({ host }) => host.guests.get(vmId) ?? []);
    const guest = guests.find(({ state, isNetworkHeld }) => ["ready", "booting"].includes(state) && !isNetworkHeld);
    const isStuck = guest?.waitingSinceMs !== undefined && guest.waitingSinceMs === openWrites.get(vmId);
    openWrites.set(vmId, guest?.waitingSinceMs);
    return guest !== undefined && !isStuck;
  }

  function look(): void {
    const before = downSinceMs;
    downSinceMs = new Map();
    for (const vm of cluster.view().vms()) {
      const { id } = vm.intent;
      const copyNodeId = goodDiskCopy(vm.placement)?.toNodeId;
      if (copyNodeId === undefined || hasWorkingGuest(id) || !couldRunOn(cluster, vm, copyNodeId)) continue;
      const sinceMs = before.get(id) ?? scheduler.nowMs;
      downSinceMs.set(id, sinceMs);
      const delayMs = failoverDelayMsOf(
        cluster.view().node(vm.placement?.nodeId ?? "") ?? { removed: true },
        vm.intent,
      );
      if (scheduler.nowMs - sinceMs > LONGEST_DOWNTIME_MS + delayMs)
        history.violate(`VM ${id} stays down, although ${copyNodeId} has a complete copy and could run it`, id);
    }
    scheduler.after(LOOK_INTERVAL_MS, look);
  }

  scheduler.after(0, look);
}

function couldRunOn(cluster: SimulatedCluster, vm: Vm, copyNodeId: string): boolean {
  const { machines, network, scheduler, hostFaults } = cluster;
  const own = machines.find(({ id }) => id === vm.placement?.nodeId);
  const copy = machines.find(({ id }) => id === copyNodeId);
  if (own === undefined || copy === undefined || !isWell(copy) || !shouldRun(vm, own)) return false;
  if ([...Object.values(hostFaults), ...Object.values(network.faults)].some((chance) => chance > 0)) return false;
  const others = machines.filter((machine) => machine !== own && machine.power === "on");
  // If its own machine has the only server that runs, that has to decide.
  const needed = others.some(isServing) ? others : [...others, own];
  const isLinked = (left: string, right: string): boolean =>
    left === right || !network.wasCutSince(left, right, scheduler.nowMs - LOOK_INTERVAL_MS);
  return (
    needed.some(isServing) &&
    needed.every(
      ({ id, isServer }) => needed.every((other) => isLinked(id, other.id)) && (!isServer || isLinked(id, STORE)),
    )
  );
}

/** The run of a job starts only once. A guest that has ended on a healthy machine follows its restart policy. */
function shouldRun(vm: Vm, own: SimulatedMachine): boolean {
  const { intent, status } = vm;
  if (intent.desiredState !== "running" || intent.owner?.kind === jobKind.name || isEnding(vm)) return false;
  const hasEnded = status.completion !== undefined || status.nextRestartTimeMs !== undefined;
  return !hasEnded || (!isWell(own) && intent.spec.restartPolicy === "always");
}

function isWell({ daemon, host }: SimulatedMachine): boolean {
  return daemon !== undefined && host.driveState === "well";
}

function isServing({ isServer, daemon }: SimulatedMachine): boolean {
  return isServer && daemon !== undefined;
}
