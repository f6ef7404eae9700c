/** Finds the problems of the services and routes in front of VMs. Pure. */
import type { Route } from "#gen/api/blixard/v1/route_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { noMatchText } from "#kinds/declared/network/network.ts";
import { hasNoBackend, routeKind } from "#kinds/declared/network/route.ts";
import { serviceKind, serviceOf, vmsOf } from "#kinds/declared/network/service.ts";
import type { Kind, ObjectOf } from "#kinds/kind.ts";
import { selects } from "#model/network/plan-connection.ts";
import { whyNotServing } from "#model/network/service-members.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import { countText } from "#view/counts.ts";
import { objectPath } from "#view/paths.ts";
import { isOfRunningApply } from "../apply/run/authorship.ts";
import { judgeAbsence } from "./absence.ts";
import { nodesOfMembers } from "./find-group-problems.ts";
import { identityOfVm } from "./find-vm-problems.ts";
import { type Finding, grace, type Identity, sentences, type Survey } from "./finding.ts";
import { about, findWarnings, ownersIn } from "./object-findings.ts";

/** A service can select thousands of VMs, and usually they fail for the same reason. */
const EXAMINED_VMS = 20;

export function findServiceProblems(survey: Survey, service: ObjectOf<Service>): readonly Finding[] {
  const { project, name } = service.metadata;
  const warnings = serviceKind.warnings?.(service) ?? [];
  const hasBackend = service.status?.servingCount !== 0 || service.status.members.some(({ lastResort }) => lastResort);
  if (hasBackend && warnings.length === 0) return [];
  const found = explainLack(survey, service);
  if (found === undefined) return [];
  const { causes, reason, isPlanned, ...lack } = found;
  if (hasBackend) {
    // While others serve, VMs come and go, as in every release.
    if (causes.length === 0 || (isPlanned && !survey.isOpen(about(serviceKind, service, "unhealthy")))) return [];
    return findWarnings(serviceKind, service, warnings).map((each) => ({ ...each, ...lack, causes }));
  }
  const routes = survey.view.objects(routeKind, { project }).filter(({ spec }) => spec.service === name);
  return findNoBackend(survey, serviceKind, service, {
    ...found,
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
    const lack = explainLack(survey, service);
    if (lack === undefined) return [];
    return findNoBackend(survey, routeKind, route, {
      ...lack,
      reason: sentences("Clients get the status 503", lack.reason),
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

interface Lack extends Pick<Finding, "reason" | "advice" | "graceMs" | "nodeIds"> {
  readonly causes: readonly Identity[];
  /** All VMs that get no connections are on their way. */
  readonly isPlanned: boolean;
}

function findNoBackend(survey: Survey, kind: Pick<Kind, "name" | "plural">, object: ObjectOf, lack: Lack): Finding[] {
  const { name, created } = object.metadata;
  // An apply creates these before their VMs, and judges them itself.
  if (isOfRunningApply(survey.view, created)) return [];
  const title = `${kind.name === routeKind.name ? "Route" : "Service"} ${name} has no backend`;
  return [{ ...about(kind, object, "no_backend"), ...lack, severity: "failure", title, path: objectPath(kind, name) }];
}

/** Says why VMs of the service get no connections. Undefined: that is what their user wants. */
function explainLack(survey: Survey, object: ObjectOf<Service>): Lack | undefined {
  const { metadata } = object;
  const service = serviceOf(object);
  const selected = vmsOf(survey.view, service).filter(({ intent }) => !isBeingDeleted(intent));
  if (selected.length === 0) return explainEmptySelection(survey, object);
  const absent = selected.filter((vm) => whyNotServing(service, vm) !== "");
  const { planned = [], unplanned = [] } = Object.groupBy(absent, (vm) => judgeAbsence(survey, metadata.id, vm));
  const isPlanned = unplanned.length === 0;
  const failing = (isPlanned ? planned : unplanned)
    .toSorted((left, right) => (left.intent.name < right.intent.name ? -1 : 1))
    .slice(0, EXAMINED_VMS);
  const [first] = failing;
  if (first === undefined) return undefined;
  return {
    reason: `Service ${metadata.name} selects ${countText(selected.length, "VM")}. ${first.intent.name} gets no connections: ${whyNotServing(service, first)}`,
    advice: `\`blixard explain vm ${first.intent.name}\` shows why, and \`blixard explain service ${metadata.name}\` since when.`,
    graceMs: isPlanned ? grace.inProgressMs : grace.outageMs + grace.certainMs,
    causes: failing.map(problemOfMember),
    nodeIds: nodesOfMembers(survey, metadata.id, failing),
    isPlanned,
  };
}

/** A group has no member while it is scaled to zero, and for a moment in some releases. */
function explainEmptySelection(survey: Survey, object: ObjectOf<Service>): Lack | undefined {
  const { metadata, spec } = object;
  const { selector } = serviceOf(object);
  const groups = ownersIn(survey.view, groupKind, object).filter(({ labels }) => selects(selector, labels));
  const wanted = groups.map(({ owner }) => owner).filter((group) => assignedOf(group).count > 0);
  const [group] = wanted;
  if (groups.length > 0 && group === undefined) return undefined;
  const common = { nodeIds: nodesOfMembers(survey, metadata.id, []), isPlanned: group !== undefined };
  if (group === undefined) {
    return {
      ...common,
      reason: `Service ${metadata.name} selects no VM. ${noMatchText(spec.network, spec.select)}`,
      advice: `Give a VM or a group in that network these labels, or change them with \`blixard service update ${metadata.name} --select LABEL\`.`,
      graceMs: grace.usualMs,
      causes: [],
    };
  }
  return {
    ...common,
    reason: `Service ${metadata.name} selects no VM, because group ${group.metadata.name} has no member with its labels`,
    advice: `\`blixard explain group ${group.metadata.name}\` shows why.`,
    graceMs: grace.inProgressMs,
    causes: wanted.map((each) => about(groupKind, each, "down")),
  };
}

function problemOfMember(vm: Vm): Identity {
  const { project, owner } = vm.intent;
  if (owner === undefined) return identityOfVm(vm, "down");
  return { kind: "down", project, subject: { kind: owner.kind, name: owner.name } };
}
