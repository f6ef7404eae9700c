/** Answers ListStacks. Pure. */
import type { ApplyHeader, ListStacksRequest } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Stack } from "#gen/api/blixard/v1/stack_pb.ts";
import { allServersHave } from "#model/cluster/rolling-upgrade.ts";
import { hasRole, type Principal, requireRole } from "#model/access/principal.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { checkStackRequest, checkTexts } from "./check-request.ts";
import { findPortUses, planSubstitutes } from "./plan-substitutes.ts";
import { describeStack, findStacks, idsOf, stacksNamed } from "./read-stacks.ts";
import { findRenamed, kinshipOf, livingStacks, recogniseStack, requireOwnName } from "./recognise-stack.ts";
import { statusOfService } from "./service-status.ts";

/** Returns them in the order of their names. @param name empty for all */
export function listStacksIn(
  view: StoreView,
  project: string,
  { name, withoutStatus }: Pick<ListStacksRequest, "name" | "withoutStatus">,
): Stack[] {
  return stacksNamed(view, project, name)
    .map((found) => shown(view, describeStack(view, found), withoutStatus))
    .toSorted((left, right) => (left.name < right.name ? -1 : 1));
}

/** @throws BlixardError INVALID_ARGUMENT, PERMISSION_DENIED, STACK_CONFLICT */
export function findStackOfFile(
  view: StoreView,
  principal: Principal,
  header: ApplyHeader,
  request: ListStacksRequest,
) {
  const { project, addresses, withoutStatus } = request;
  // A request for all projects has passed no check of this one.
  requireRole(principal, "viewer", project);
  const isOperator = hasRole(principal, "operator", project);
  // The answer to a fingerprint would tell a viewer whether a guess of the variables is right.
  const given = isOperator ? request.services : request.services.map((each) => ({ ...each, fingerprint: "" }));
  const services = header.compose === undefined ? [] : given;
  checkStackRequest(header, services);
  checkTexts(addresses, "addresses");
  const all = findStacks(view, project);
  const declared = given.map(({ kind, object }) => ({ kind, project, name: object }));
  const file = { header, services, declared };
  const living = header.compose === undefined ? [] : livingStacks(view, all);
  const id = findRenamed(living, file)?.id ?? recogniseStack(all, file).id;
  requireOwnName(living, id, file);
  const found = all.find(({ record }) => idsOf(record).includes(id));
  const own = found && (living.find((stack) => stack.id === id) ?? describeStack(view, found));
  const similar = living.some((stack) => stack.id === id)
    ? []
    : living.filter((stack) => kinshipOf(stack, file) !== "none");
  return {
    stacks: own === undefined ? [] : [shown(view, own, withoutStatus)],
    similar: similar.map((stack) => shown(view, stack, true)),
    substitutes: isOperator ? planSubstitutes(view, { ...file, project, own, addresses }) : {},
    portUses: findPortUses(view, project, addresses),
    refusesCheckTimes: !allServersHave(view.nodes(), "checkTimes"),
  };
}

function shown(view: StoreView, stack: Stack, withoutStatus: boolean): Stack {
  const services = stack.services.map((service) => ({
    ...service,
    fingerprint: "",
    status: withoutStatus ? undefined : statusOfService(view, stack.project, service, stack.services),
  }));
  return { ...stack, services };
}
