/**
 * Keeps a cluster of two nodes as available as its server was alone. Pure.
 *
 * Without the server, nothing is decided. So a service that has a part on the agent needs both machines, unless that part
 * is replaced when the agent is lost. The scheduler therefore favours the server. This plan moves the running VMs there
 * that came to the agent in another way: by a drain, a takeover, the removal of a third node, or an earlier release.
 *
 * - A guest with two copies would be frozen on the agent while the server is off. It swaps roles with its copy.
 * - An exclusive guest is never frozen on the agent, which holds no lease. So it cannot fail over from there either.
 *
 * A VM stays if a user has moved it, or has cancelled its return. So does one with a single copy, whose disks may be large.
 * `docs/decisions.md` says why the agent cannot have both a failover and its independence.
 */
import { isWithinLast } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { goodDiskCopy } from "#disks/rules/disk-copy.ts";
import { hasDifferences } from "#disks/rules/vm-disk-sets.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { ruleOfVm } from "#model/cluster/node-loss.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { VmMigration } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { nodePairOf } from "#store/cache/node-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { planPlacements } from "../scheduler/plan-placements.ts";
import {
  countFailures,
  type Departure,
  type DrainLimits,
  isChangingDisks,
  MIGRATION_ATTEMPTS,
  tryMigration,
} from "./plan-drain.ts";

/** Nobody waits for these moves, and each attempt slows the guest down. */
const RETRY_DELAY_MS = 5 * 60_000;

/** One VM moves at a time. */
export function planReturnToServer(view: StoreView, limits: DrainLimits): Departure | undefined {
  const pair = nodePairOf(view);
  if (pair === undefined) return undefined;
  const { serverId, agentId } = pair;
  const agent = view.node(agentId);
  if (!isAnswering(agent) || agent?.draining === true) return undefined;
  const vms = [...view.vmIdsOnNode(agentId)].flatMap((vmId) => view.vm(vmId) ?? []);
  if (vms.some(({ placement }) => currentMigration(placement) !== undefined)) return undefined;
  const intents = vms.flatMap((vm) => (belongsOn(view, serverId, vm) && mayMove(vm, limits.timeMs) ? vm.intent : []));
  if (intents.length === 0) return undefined;
  const pending = intents.map((intent) => pendingOf(view, intent));
  for (const { vmId, nodeId } of planPlacements(placementSnapshot(view, intents, limits.maximumVmsPerNode), pending)) {
    const vm = nodeId === serverId ? view.vm(vmId) : undefined;
    const planned = vm && tryMigration(view, vm, { ...limits, toNodeId: serverId, reason: "only_server" });
    if (planned === undefined || planned instanceof BlixardError) continue;
    const earlierFailures = countFailures(vm && lastFailureOf(vm));
    return { kind: "migration", planned: { ...planned, migration: { ...planned.migration, earlierFailures } } };
  }
  return undefined;
}

function belongsOn(view: StoreView, serverId: string, vm: Vm): boolean {
  const { owner } = vm.intent;
  if (owner?.kind === jobKind.name || vm.placement?.move?.reason === "requested") return false;
  const rule = ruleOfVm(vm);
  // Without a complete copy, the guest has no lease.
  const copy = goodDiskCopy(vm.placement);
  if (rule === "two_copies") return copy?.toNodeId === serverId && !hasDifferences(copy);
  if (rule !== "exclusive") return false;
  return owner === undefined || view.vmsOwnedBy(owner.id).every(({ placement }) => placement?.nodeId !== serverId);
}

function mayMove(vm: Vm, nowMs: number): boolean {
  if (vm.status.state !== "running" || isChangingDisks(vm)) return false;
  const failed = lastFailureOf(vm);
  if (failed === undefined) return true;
  if (failed.isCancelled === true || countFailures(failed) >= MIGRATION_ATTEMPTS) return false;
  return !isWithinLast(RETRY_DELAY_MS, failed.failureTimeMs ?? failed.timeMs, nowMs);
}

function lastFailureOf({ placement }: Vm): VmMigration | undefined {
  return placement?.migration?.reason === "only_server" ? placement.migration : undefined;
}
