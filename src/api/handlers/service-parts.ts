/** Finds what belongs to a service: its routes, its groups, its VMs, and the problems of all these. Pure. */
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import { type Problem, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import type { Route } from "#gen/api/blixard/v1/route_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { listProblems, subjectText } from "#control/problems/list-problems.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { asServedIn } from "#kinds/declared/network/route-move.ts";
import { serviceOf, vmsOf } from "#kinds/declared/network/service.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { selects } from "#model/network/plan-connection.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export interface ServiceParts {
  readonly routes: readonly ObjectOf<Route>[];
  readonly groups: readonly ObjectOf<Group>[];
  readonly vms: readonly Vm[];
  /** They have the order of `listProblems`. One that follows from another of them is left out. */
  readonly problems: readonly Problem[];
}

/** Reads the project once. The returned function then finds the parts of any of its services. */
export function indexServiceParts(
  view: StoreView,
  project: string,
  { nowMs, withEnded }: { readonly nowMs: number; readonly withEnded: boolean },
): (service: ObjectOf<Service>) => ServiceParts {
  const routes = Map.groupBy(view.objects(routeKind, { project }), (route) => asServedIn(view, route).spec.service);
  const groups = view.objects(groupKind, { project }).toArray();
  const problems = listProblems(view, nowMs, { sees: (each) => each === project, withEnded, withConsequences: true });
  const bySubject = Map.groupBy(problems.entries(), ([, problem]) => subjectText(problem));
  return (service) => {
    const vms = vmsOf(view, serviceOf(service));
    const ownerIds = new Set(vms.map(({ intent }) => intent.owner?.id));
    const ownRoutes = routes.get(service.metadata.name) ?? [];
    const ownGroups = groups.filter((group) => ownerIds.has(group.metadata.id) || wouldSelect(service, group));
    const subjects = [
      `service/${service.metadata.name}`,
      ...ownRoutes.map(({ metadata }) => `route/${metadata.name}`),
      ...ownGroups.map(({ metadata }) => `group/${metadata.name}`),
      ...vms.map(({ intent }) => `vm/${intent.name}`),
    ];
    // A warning about the network says nothing about one service, but a proxy that does not listen does.
    const ofNetwork = bySubject.get(`network/${service.spec.network}`) ?? [];
    const ranked = [
      ...subjects.flatMap((subject) => bySubject.get(subject) ?? []),
      ...ofNetwork.filter(([, { severity }]) => severity === ProblemSeverity.FAILURE),
    ].toSorted(([one], [other]) => one - other);
    const own = ranked.map(([, problem]) => problem);
    const ids = new Set(own.map(({ id }) => id));
    return { routes: ownRoutes, groups: ownGroups, vms, problems: own.filter(({ causedBy }) => !ids.has(causedBy)) };
  };
}

/** A group has no members if its first release has failed, or its count is 0. */
function wouldSelect(service: ObjectOf<Service>, group: ObjectOf<Group>): boolean {
  const { network, labels = {} } = assignedOf(group).versions[0]?.vm ?? {};
  const isInNetwork = network?.kind.case === "private" && network.kind.value.network === service.spec.network;
  return isInNetwork && selects(serviceOf(service).selector, { ...labels, [groupKind.name]: group.metadata.name });
}
