/**
 * Finds the services whose requests keep failing, in what the proxies of all nodes have counted. Pure.
 *
 * The share of failures in a fixed period would be wrong at both ends: one second of failures would stay a problem for the
 * whole period, and a quiet service would never have enough requests in a short one. So failures form an episode, which
 * ends when more requests have succeeded in a row than its share of failures makes likely.
 */
import type { CheckNodeResponse, RecentRequests } from "#gen/api/blixard/node/v1/problem_pb.ts";
import { type Group, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, goodOf, isInProgress } from "#kinds/declared/group/versions.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { serviceKind, serviceOf, vmsOf } from "#kinds/declared/network/service.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { RECENT_TRAFFIC_MS } from "#model/network/traffic.ts";
import { recentUsage } from "#model/usage.ts";
import type { Vm } from "#model/vm/vm.ts";
import { countText } from "#view/counts.ts";
import { failedShare } from "../judge/compare-source.ts";
import { type Finding, grace, type Survey } from "./finding.ts";
import { about } from "./object-findings.ts";

type Counts = Pick<RecentRequests, "requests" | "failures">;

export interface Episode {
  /** It began so long before the nodes were asked. */
  readonly ageMs: number;
  readonly requests: number;
  readonly failures: number;
}

/** The share is that of the alert BlixardServiceRequestsFailing. With its grace, a problem opens after about a minute. */
const LEAST = { share: 0.05, failures: 5, ageMs: 20_000 } as const;
/** An episode ends when the good requests since its last failures are less likely than this. */
const UNLIKELY = 0.01;
/** A guest that a VM has given up still fails requests while it stops, and a node's counts are up to one check old. */
const AFTER_UNDO_MS = 60_000;
const { stepMs } = recentUsage;

export function findFailingRequests(survey: Survey, checks: readonly CheckNodeResponse[]): readonly Finding[] {
  const all = checks.flatMap(({ recentRequests }) => recentRequests);
  return [...Map.groupBy(all, ({ serviceId }) => serviceId)].flatMap(([serviceId, own]) => {
    const service = survey.view.objectById(serviceKind, serviceId);
    // Most services have none, and finding their VMs costs more.
    const hasEpisode = findEpisode(own, RECENT_TRAFFIC_MS) !== undefined;
    return (service !== undefined && hasEpisode && findInService(survey, service, own)) || [];
  });
}

function findInService(
  survey: Survey,
  service: ObjectOf<Service>,
  ofNodes: readonly RecentRequests[],
): Finding | undefined {
  const { view, nowMs } = survey;
  const { project, name } = service.metadata;
  const identity = about(serviceKind, service, "requests_failing");
  const vms = vmsOf(view, serviceOf(service));
  const isOpen = survey.isOpen(identity);
  // A release that repairs the service must not end its problem before it has.
  const periodMs = isOpen ? RECENT_TRAFFIC_MS : Math.min(RECENT_TRAFFIC_MS, timeSinceTrialsMs(survey, vms));
  const episode = findEpisode(ofNodes, periodMs);
  if (episode === undefined || !(isOpen || isLasting(episode))) return undefined;
  const { requests, failures } = episode;
  const routes = view.objects(routeKind, { project }).filter(({ spec }) => spec.service === name);
  return {
    ...identity,
    severity: "failure",
    title: `Requests to service ${name} fail`,
    reason: `Of its last ${countText(requests, "request")}, ${failures.toLocaleString("en")} got a server error, a broken answer or none`,
    advice: `\`blixard service get ${name}\` shows which VMs fail, and \`blixard trace list --failed\` the requests.`,
    sinceMs: nowMs - episode.ageMs,
    // It is longer than the time between two checks of the nodes, so one check alone opens no problem.
    graceMs: grace.usualMs,
    causes: [
      ...routes.map((route) => about(routeKind, route, "no_backend")),
      about(serviceKind, service, "no_backend"),
    ],
    evidence: exampleOf(ofNodes, vms),
  };
}

/** Returns the episode that has not ended. */
export function findEpisode(ofNodes: readonly Counts[], periodMs: number): Episode | undefined {
  let episode: Episode | undefined;
  let goodInRow = 0;
  for (let age = Math.floor(periodMs / stepMs) - 1; age >= 0; age--) {
    const sumOf = (figure: keyof Counts): number =>
      ofNodes.reduce((sum, counts) => sum + (counts[figure][age] ?? 0), 0);
    const [requests, failures] = [sumOf("requests"), sumOf("failures")];
    const isBad = failures > 0 && failures >= LEAST.share * requests;
    goodInRow = isBad ? 0 : goodInRow + requests;
    if (isBad) episode ??= { ageMs: age * stepMs, requests: 0, failures: 0 };
    if (episode === undefined) continue;
    episode = { ...episode, requests: episode.requests + requests, failures: episode.failures + failures };
    // Two more requests keep a single failure from counting as a share of 100 %.
    const share = episode.failures / (episode.requests - goodInRow + 2);
    if (!isBad && (1 - share) ** goodInRow < UNLIKELY) episode = undefined;
  }
  return episode;
}

export function isLasting({ ageMs, requests, failures }: Episode): boolean {
  return ageMs >= LEAST.ageMs && failures >= LEAST.failures && failures >= LEAST.share * requests;
}

/**
 * The failures of a version that can go back are left to its release. The nodes forget those of a deleted member, but a
 * single VM stays the same VM.
 */
function timeSinceTrialsMs({ view, nowMs }: Survey, vms: readonly Vm[]): number {
  const timesMs = vms.map(({ intent: { owner, release }, status }) => {
    // Its record stays for as long as its node is away.
    if (status.state === "lost") return Infinity;
    const group = owner === undefined ? undefined : view.objectById(groupKind, owner.id);
    if (release?.earlier !== undefined || (group !== undefined && isOnTrial(group, owner?.version))) return 0;
    return release?.state === "undone" ? nowMs - release.timeMs - AFTER_UNDO_MS : Infinity;
  });
  return timesMs.reduce((least, timeMs) => Math.min(least, timeMs), Infinity);
}

function isOnTrial(group: Group, number: number | undefined): boolean {
  const version = assignedOf(group).versions.find((each) => each.number === number);
  if (goodOf(group) === undefined || version?.release === undefined) return false;
  // If the old version fails most requests too, going back will not help.
  const ofRequests = version.release.evidence?.sources.filter(({ source }) => source !== "queries") ?? [];
  const shares = ofRequests.map(({ oldTotal }) => failedShare(oldTotal));
  if (shares.some(({ bad, all }) => bad > all / 2)) return false;
  return isInProgress(version) || version.release.state === ReleaseState.FAILED;
}

/** A node is not trusted, so its example counts only if it names a VM of the service. */
function exampleOf(ofNodes: readonly RecentRequests[], vms: readonly Vm[]): Finding["evidence"] {
  const newestFailure = ({ failures }: RecentRequests): number => failures.findIndex((count) => count > 0);
  const failing = ofNodes.filter((counts) => newestFailure(counts) >= 0);
  for (const { failedVmId, failedTraceId } of failing.toSorted(
    (one, other) => newestFailure(one) - newestFailure(other),
  )) {
    const { owner, name } = vms.find(({ intent }) => intent.id === failedVmId)?.intent ?? {};
    if (name === undefined || !/^[0-9a-f]{32}$/.test(failedTraceId)) continue;
    return { logSource: owner?.kind === "group" ? `group/${owner.name}` : `vm/${name}`, logVersion: 0, failedTraceId };
  }
  return undefined;
}
