/**
 * Keeps services up to date while the store is away. The health of a VM usually travels through the store, so nodes would
 * go on sending requests to a member that has crashed, or that fails its check because its node is cut off. Instead, they
 * ask its node.
 */
import type { NetworkMember as MemberMessage } from "#gen/api/blixard/node/v1/network_pb.ts";
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import { memberKind, peerKind } from "#kinds/declared/network/network-members.ts";
import { healthOf, type ReportedHealth } from "#model/network/service-members.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import type { NodeObjects } from "./node-objects.ts";

interface OwnVm {
  readonly assignment: VmAssignment | undefined;
  readonly status: VmStatus;
}

export interface MemberHealthOptions {
  readonly nodeId: string;
  readonly objects: Pick<NodeObjects, "list">;
  readonly clock: Clock;
  readonly ownVms: () => readonly OwnVm[];
  /** The time since the store has last confirmed a heartbeat. */
  readonly heartbeatAgeMs: () => number;
  askPeer(apiAddress: string, vmIds: readonly string[], signal: AbortSignal): Promise<readonly ReportedHealth[]>;
  /** Undefined: what the servers have delivered counts again. */
  setHealth(vmId: string, health: ReportedHealth | undefined): void;
}

/** This is longer than the pause between two heartbeats. */
const STORE_IS_AWAY_MS = 4_000;
/** When the store is back, the nodes' reports need a moment. */
const CATCH_UP_MS = 10_000;
const INTERVAL_MS = 500;
/** In a large cluster, a node makes at most 50 calls a second. */
const REST_PER_NODE_MS = 20;

/** Leaves out the VMs that this node does not run. */
export function reportHealth(vms: readonly OwnVm[], vmIds: readonly string[]): readonly ReportedHealth[] {
  const wanted = new Set(vmIds);
  return vms.flatMap(({ assignment, status }) => {
    if (assignment?.role !== "primary" || !wanted.has(status.vmId)) return [];
    const { epoch, migration } = assignment;
    const placement = { nodeId: status.nodeId, epoch, migration, isLeaving: false };
    return { vmId: status.vmId, ...healthOf({ intent: assignment, placement, status }) };
  });
}

/** Ends when the signal is aborted. */
export async function followMemberHealth(options: MemberHealthOptions, signal: AbortSignal): Promise<void> {
  const { nodeId, objects, clock } = options;
  const heardIds = new Set<string>();
  /** A node that does not answer must not hold up the questions to the others. */
  const calls = new Map<string, Promise<void>>();
  let awayUntilMs = -Infinity;

  async function ask(homeId: string, members: readonly MemberMessage[]): Promise<void> {
    const vmIds = members.map(({ vmId }) => vmId);
    const { apiAddress = "" } = objects.list(peerKind).get(homeId) ?? {};
    if (homeId !== nodeId && apiAddress === "") return;
    // Its last answer stays. The probes of the path show whether its machine is dead.
    const answers =
      homeId === nodeId
        ? reportHealth(options.ownVms(), vmIds)
        : await options.askPeer(apiAddress, vmIds, signal).catch(() => []);
    for (const health of answers) {
      // A node can speak only for its own VMs.
      if (objects.list(memberKind).get(health.vmId)?.nodeId !== homeId) continue;
      heardIds.add(health.vmId);
      options.setHealth(health.vmId, health);
    }
  }

  for (let delayMs = INTERVAL_MS; await pause(clock, delayMs, signal);) {
    if (options.heartbeatAgeMs() > STORE_IS_AWAY_MS) awayUntilMs = clock.monotonicMs() + CATCH_UP_MS;
    const isAway = clock.monotonicMs() < awayUntilMs;
    const homes = Map.groupBy(isAway ? objects.list(memberKind).values() : [], (member) => member.nodeId);
    for (const [homeId, members] of homes) {
      if (calls.has(homeId)) continue;
      const call = ask(homeId, members).finally(() => calls.delete(homeId));
      calls.set(homeId, call);
    }
    delayMs = Math.max(INTERVAL_MS, homes.size * REST_PER_NODE_MS);
    if (isAway) continue;
    for (const vmId of heardIds) options.setHealth(vmId, undefined);
    heardIds.clear();
  }
  await Promise.all(calls.values());
}
