/**
 * Finds out afterwards that the whole cluster was down, because nobody was left to say so. Pure.
 *
 * A new daemon that becomes the leader records the gap since the last leader's sign of life (`loop/expiry.ts`). The gap
 * was a downtime if no server has outlived it, and if guests have ended with their machines or it was long. A server
 * that has outlived it has reported the lost quorum instead. Boot IDs would miss a cluster whose processes were killed.
 */
import { isWithinLast } from "#base/clock.ts";
import { formatDuration } from "#base/quantity.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import type { Node } from "#model/cluster/node.ts";
import { isAnswering } from "#model/cluster/node-verdict.ts";
import { type LeaderGap, SAVE_INTERVAL_MS } from "#model/measured-time.ts";
import { isEndOfMachine, isPlannedExit, type VmExit } from "#model/vm/vm-exit.ts";
import { exitsOf } from "#model/vm/vm-history.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { someNames } from "#view/counts.ts";
import { secondText } from "#view/time.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { type Finding, grace, type Identity, NAMED, sentences, type Survey, THE_CLUSTER } from "./finding.ts";
import { OF_CLUSTER } from "./list-problems.ts";

/** After the store is back, the leases of dead nodes last once more. By this time, it is known who has outlived a gap. */
const RETURN_MS = 2 * LEASE_TTL_MS;
/** The loops of a new leader begin at nearly the same time. */
const TAKEOVER_MS = 5_000;

type Moment = Omit<Survey, "isRecovering">;

/** The problem stays open for as long as the cluster may need to recover. */
function recentGapOf({ view, nowMs }: Moment): LeaderGap | undefined {
  const gap = view.measuredTime?.gap;
  return gap !== undefined && isWithinLast(grace.inProgressMs, gap.endTimeMs, nowMs) ? gap : undefined;
}

function identityOf({ startTimeMs }: LeaderGap, project: string): Identity {
  return { kind: "cluster_down", project, subject: THE_CLUSTER, attempt: startTimeMs };
}

export function isRecovering(moment: Moment): boolean {
  const gap = recentGapOf(moment);
  if (gap === undefined) return false;
  const isUndecided = moment.nowMs - gap.endTimeMs < RETURN_MS;
  return isUndecided || moment.isOpen(identityOf(gap, OF_CLUSTER));
}

/** Each project that runs something gets a problem of its own, which follows from that of the cluster. */
export function findDowntime(survey: Survey): readonly Finding[] {
  const { view, isOpen } = survey;
  const gap = recentGapOf(survey);
  if (gap === undefined) return [];
  const isKnown = isOpen(identityOf(gap, OF_CLUSTER));
  if (!isKnown && !hasNoSurvivor(view, gap)) return [];
  const vms = view.vms().toArray();
  const hasLostGuests = vms.some((vm) => exitsSince(gap, vm).some(isEndOfMachine));
  if (!isKnown && !hasLostGuests && !isLong(gap, vms)) return [];

  const duration = formatDuration(Math.ceil((gap.endTimeMs - gap.startTimeMs) / 1000) * 1000);
  const [from, until] = [gap.startTimeMs, gap.endTimeMs].map((timeMs) => secondText(timeToMessage(timeMs)));
  const common = {
    severity: "failure",
    title: `The cluster was down for up to ${duration}`,
    reason: sentences(
      `No server ran until ${until}. The last sign of life was at ${from}, and the cluster leaves one every minute`,
      hasLostGuests && "Guests have ended with their machines, as in a power cut",
    ),
    response: "The cluster is back. Guests that have ended start again, unless their restart policy is never",
    sinceMs: gap.startTimeMs,
    graceMs: grace.certainMs,
  } as const;
  const missing = view.nodes().flatMap((node) => (node.removed || isAnswering(node) ? [] : node.id));
  const ofCluster: Finding = {
    ...identityOf(gap, OF_CLUSTER),
    ...common,
    response: sentences(common.response, missing.length > 0 && `Still missing: ${someNames(missing, NAMED)}`),
    advice: "Check the power and the logs of the machines. What does not recover becomes a problem of its own.",
    path: "/cluster",
  };
  const projects = new Set(vms.flatMap(({ intent }) => (intent.desiredState === "running" ? intent.project : [])));
  const ofProjects = Array.from(projects, (project) => ({
    ...identityOf(gap, project),
    ...common,
    advice: "`blixard vm list` shows the state of your VMs. What does not recover becomes a problem of its own.",
    path: "/vms",
    causes: [ofCluster],
  }));
  return [ofCluster, ...ofProjects];
}

/** A majority has come back together, and the other servers are down or have started again too. */
function hasNoSurvivor(view: StoreView, { endTimeMs }: LeaderGap): boolean {
  const historyOf = ({ id }: Node) => view.nodeHistories.get(id)?.value;
  const restartOf = (node: Node): number | undefined =>
    historyOf(node)?.events.findLast(({ kind, timeMs }) => kind === "restarted" && timeMs > endTimeMs - TAKEOVER_MS)
      ?.timeMs;
  const servers = view.nodes().filter((node) => !node.removed && historyOf(node)?.server === true);
  const first = servers.filter((node) => (restartOf(node) ?? Infinity) < endTimeMs + RETURN_MS);
  const isSurvivor = (node: Node): boolean => isAnswering(node) && restartOf(node) === undefined;
  return 2 * first.length > servers.length && !servers.some(isSurvivor);
}

function exitsSince({ startTimeMs }: LeaderGap, { status }: Vm): readonly VmExit[] {
  return exitsOf(status).filter(({ timeMs }) => timeMs > startTimeMs);
}

/** A restart of the daemons, or an orderly one of the machines, gets the time of all planned work. */
function isLong(gap: LeaderGap, vms: readonly Vm[]): boolean {
  const looksPlanned = vms.some((vm) => vm.status.startTimeMs !== undefined || exitsSince(gap, vm).some(isPlannedExit));
  const certainMs = gap.endTimeMs - gap.startTimeMs - SAVE_INTERVAL_MS;
  return certainMs > (looksPlanned ? grace.inProgressMs : grace.usualMs);
}
