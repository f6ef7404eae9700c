/** Finds the problems of a group, and of the services and routes in front of VMs. Pure. */
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import type { Route } from "#gen/api/blixard/v1/route_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { isWithinLast } from "#base/clock.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import {
  failedVersionOf,
  otherWarningsOfGroup,
  releaseHints,
  releaseReason,
  servingMembersOf,
  servingText,
} from "#kinds/declared/group/group-texts.ts";
import { assignedOf, goodOf } from "#kinds/declared/group/versions.ts";
import { hasNoBackend, routeKind } from "#kinds/declared/network/route.ts";
import { serviceKind, serviceOf, vmsOf } from "#kinds/declared/network/service.ts";
import { noMatchText } from "#kinds/declared/network/network.ts";
import type { Kind, ObjectOf } from "#kinds/kind.ts";
import { whyNotServing } from "#model/network/service-members.ts";
import { standingOf } from "#model/network/serving.ts";
import { describeCrashes } from "#model/vm/crash-loop.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import { countText } from "#view/counts.ts";
import { objectPath, releasePath } from "#view/paths.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { isOfRunningApply } from "../apply/run/lineage.ts";
import { identityOfVm, lostNodesOf, PROGRAM_RESTARTS, RESTARTS } from "./find-vm-problems.ts";
import { type Finding, grace, type Identity, sentences, type Survey } from "./finding.ts";
import { about, findWarnings } from "./object-findings.ts";

/** A member that a lost node has cost counts as the cause for this long, also after its record is gone. */
const REPLACEMENT_MS = 10 * 60_000;
/** A service can select thousands of VMs, and usually they fail for the same reason. */
const EXAMINED_VMS = 20;

export function findGroupProblems(survey: Survey, group: ObjectOf<Group>): readonly Finding[] {
  const members = survey.view.vmsOwnedBy(group.metadata.id).filter(({ intent }) => !isBeingDeleted(intent));
  const release = findFailedRelease(group);
  const down = findCrashLoop(survey, group, members) ?? findShortage(survey, group, members);
  // Without a good version, the failed release is why nothing serves.
  const causes = release !== undefined && goodOf(group) === undefined ? [release] : [];
  const others = findWarnings(groupKind, group, otherWarningsOfGroup(group)).map((finding) => ({
    ...finding,
    severity: "warning" as const,
    causes: [release, down].filter((cause) => cause !== undefined),
  }));
  return [release, down && { ...down, causes }, ...others].filter((finding) => finding !== undefined);
}

function findFailedRelease(group: ObjectOf<Group>): Finding | undefined {
  const version = failedVersionOf(group);
  if (version?.release === undefined) return undefined;
  const { number, before, release } = version;
  const { name } = group.metadata;
  const good = goodOf(group)?.number;
  const isGoingBack = group.status?.members.some((member) => member.version === number) === true;
  const response = `The group ${isGoingBack ? "goes back to" : "keeps"} version ${good}`;
  return {
    ...about(groupKind, group, "release_failed"),
    attempt: number,
    severity: "failure",
    title: `The release of version ${number} of group ${name} has failed`,
    reason: releaseReason(version),
    response: good === undefined ? "The group has no good version to go back to." : response,
    advice: sentences("Correct the cause, and release again", ...releaseHints(group, version)),
    path: releasePath(name, number),
    traceId: (release.trace ?? version.created?.trace)?.traceId,
    sinceMs: timeFromMessage(release.stateTime),
    graceMs: grace.certainMs,
    evidence:
      release.reason === "job_failed" && release.jobRun !== 0
        ? { logSource: `job/${before}`, logVersion: release.jobRun }
        : { logSource: `group/${name}`, logVersion: number, failedTraceId: release.evidence?.failedTraceId },
  };
}

function findCrashLoop({ nowMs }: Survey, group: ObjectOf<Group>, members: readonly Vm[]): Finding | undefined {
  const loops = members.flatMap((vm) => {
    const crashes = describeCrashes(vm, nowMs);
    return crashes === undefined ? [] : { ...crashes, member: vm.intent.name };
  });
  const [first] = loops.toSorted((left, right) => (left.member < right.member ? -1 : 1));
  if (first === undefined) return undefined;
  const { name } = group.metadata;
  const who = loops.length === 1 ? "A member" : `${loops.length} members`;
  return {
    ...about(groupKind, group, "crash_loop"),
    severity: "failure",
    title: first.isOfProgram
      ? `A program of group ${name} keeps crashing`
      : `${who} of group ${name} ${loops.length === 1 ? "keeps" : "keep"} crashing`,
    reason: `${first.member} has ${first.text}`,
    response: first.isOfProgram ? PROGRAM_RESTARTS : RESTARTS,
    advice: `\`blixard logs group/${name}\` shows why. \`blixard group undo ${name}\` returns to the version before.`,
    sinceMs: first.sinceMs,
    graceMs: grace.certainMs,
    evidence: { logSource: `vm/${first.member}`, logVersion: 0 },
  };
}

function findShortage(survey: Survey, group: ObjectOf<Group>, members: readonly Vm[]): Finding | undefined {
  const identity = about(groupKind, group, "down");
  const serving = servingMembersOf(group).length;
  // A new request hides a shortage for a while, which must not end its problem.
  const isShort = group.status?.isShort === true || (survey.isOpen(identity) && serving < assignedOf(group).count);
  if (!isShort) return undefined;
  const { name, id } = group.metadata;
  const member = group.status?.members.find(({ problem, isLeaving }) => problem !== "" && !isLeaving);
  const isFirstStart = goodOf(group) === undefined && failedVersionOf(group) === undefined;
  return {
    ...identity,
    severity: serving === 0 ? "failure" : "warning",
    title: serving === 0 ? `No member of group ${name} serves` : `Group ${name} lacks members`,
    reason: sentences(servingText(group), member && `${member.name} does not: ${member.problem}`),
    response: "The cluster restarts members that end, and replaces those that are lost.",
    advice: `\`blixard explain group ${name}\` shows what has happened to them.`,
    graceMs: isFirstStart ? grace.inProgressMs : serving === 0 ? grace.outageMs : 2 * grace.usualMs,
    nodeIds: nodesOfMembers(survey, id, members),
  };
}

/** @param objectId of a group or a service */
function nodesOfMembers({ view, nowMs }: Survey, objectId: string, vms: readonly Vm[]): Finding["nodeIds"] {
  const events = view.servingHistories.get(objectId)?.value.events ?? [];
  const recent = events.filter(
    ({ kind, timeMs }) => (kind === "not_serving" || kind === "left") && isWithinLast(REPLACEMENT_MS, timeMs, nowMs),
  );
  return [...vms.flatMap(lostNodesOf), ...recent.map(({ nodeId }) => nodeId)];
}

export function findServiceProblems(survey: Survey, service: ObjectOf<Service>): readonly Finding[] {
  const { project, name } = service.metadata;
  const warnings = serviceKind.warnings?.(service) ?? [];
  const hasBackend = service.status?.servingCount !== 0 || service.status.members.some(({ lastResort }) => lastResort);
  if (hasBackend && warnings.length === 0) return [];
  const { causes, reason, ...lack } = explainLack(survey, service);
  // Only VMs that are being deleted get no connections, as in every release.
  if (hasBackend && causes.length === 0) return [];
  if (hasBackend) return findWarnings(serviceKind, service, warnings).map((each) => ({ ...each, ...lack, causes }));
  const routes = survey.view.objects(routeKind, { project }).filter(({ spec }) => spec.service === name);
  return findNoBackend(survey, serviceKind, service, {
    ...lack,
    reason,
    causes: [...causes, ...routes.map((route) => about(routeKind, route, "no_backend"))],
  });
}

export function findRouteProblems(survey: Survey, route: ObjectOf<Route>): readonly Finding[] {
  const { metadata, spec, status } = route;
  // A user has asked for that.
  if (spec.disabled) return [];
  const service = survey.view.object(serviceKind, metadata.project, spec.service);
  if (service !== undefined && hasNoBackend(route) && status?.refusingCount === 0) {
    const { reason, ...lack } = explainLack(survey, service);
    return findNoBackend(survey, routeKind, route, {
      ...lack,
      reason: sentences("Clients get the status 503", reason),
    });
  }
  const certificate = { kind: "certificate", name: spec.certificate };
  const causes = (["certificate_expiring", "unhealthy"] as const).map((kind) => {
    return { kind, project: metadata.project, subject: certificate };
  });
  const isWaiting = status?.certificateState === "pending" || route.assigned?.former !== undefined;
  return findWarnings(routeKind, route).map((finding) => ({
    ...finding,
    ...(isWaiting && { graceMs: grace.inProgressMs }),
    causes: ["pending", "expired"].includes(status?.certificateState ?? "") ? causes : [],
  }));
}

type Lack = Pick<Finding, "reason" | "advice" | "graceMs" | "nodeIds"> & { readonly causes: readonly Identity[] };

function findNoBackend(survey: Survey, kind: Pick<Kind, "name" | "plural">, object: ObjectOf, lack: Lack): Finding[] {
  const { name, created } = object.metadata;
  // An apply creates these before their VMs, and judges them itself.
  if (isOfRunningApply(survey.view, created)) return [];
  const title = `${kind.name === routeKind.name ? "Route" : "Service"} ${name} has no backend`;
  return [{ ...about(kind, object, "no_backend"), ...lack, severity: "failure", title, path: objectPath(kind, name) }];
}

/** Says why VMs of the service get no connections. */
function explainLack(survey: Survey, object: ObjectOf<Service>): Lack {
  const { metadata, spec } = object;
  const service = serviceOf(object);
  const selected = vmsOf(survey.view, service).filter(({ intent }) => !isBeingDeleted(intent));
  const failing = selected
    .filter((vm) => whyNotServing(service, vm) !== "")
    .toSorted((left, right) => (left.intent.name < right.intent.name ? -1 : 1))
    .slice(0, EXAMINED_VMS);
  const nodeIds = nodesOfMembers(survey, metadata.id, failing);
  const [first] = failing;
  if (first === undefined) {
    return {
      reason: `Service ${metadata.name} selects no VM. ${noMatchText(spec.network, spec.select)}`,
      advice: `Give a VM or a group in that network these labels, or change them with \`blixard service update ${metadata.name} --select LABEL\`.`,
      graceMs: grace.usualMs,
      causes: [],
      nodeIds,
    };
  }
  // The checks of a new guest fail until its program listens. While others serve, that is no outage.
  const events = survey.view.servingHistories.get(metadata.id)?.value.events ?? [];
  const isJoining = ({ intent }: Vm): boolean =>
    object.status?.servingCount !== 0 &&
    !events.some(({ kind, vmName }) => kind === "not_serving" && vmName === intent.name);
  const isFirstBoot = (vm: Vm): boolean =>
    vm.status.lastExit === undefined && (standingOf(vm, [service]).phase === "starting" || isJoining(vm));
  return {
    reason: `Service ${metadata.name} selects ${countText(selected.length, "VM")}. ${first.intent.name} gets no connections: ${whyNotServing(service, first)}`,
    advice: `\`blixard explain vm ${first.intent.name}\` shows why, and \`blixard explain service ${metadata.name}\` since when.`,
    graceMs: failing.every(isFirstBoot) ? grace.inProgressMs : grace.outageMs + grace.certainMs,
    causes: failing.map(problemOfMember),
    nodeIds,
  };
}

function problemOfMember(vm: Vm): Identity {
  const { project, owner } = vm.intent;
  if (owner === undefined) return identityOfVm(vm, "down");
  return { kind: "down", project, subject: { kind: owner.kind, name: owner.name } };
}
