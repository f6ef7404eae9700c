/** The leader creates the VMs of a group or a job without a caller. So the request for the object must pass their checks. */
import type { Kind, KindMessage, KindView } from "#kinds/kind.ts";
import type { ObjectPlan } from "#kinds/plan-object.ts";
import { powersOfPinned } from "#kinds/vm-settings.ts";
import { type Requester, requirePowers } from "#model/access/host-access.ts";
import { requireSamePolicies } from "../vm/keep-policies.ts";
import { checkUserData } from "../vm/user-data.ts";

export interface ObjectRequester extends Requester {
  readonly view: KindView;
}

/** @throws BlixardError PERMISSION_DENIED, INVALID_ARGUMENT */
export function checkVmSettings<T extends KindMessage>(
  kind: Kind<T>,
  requester: ObjectRequester,
  { before, after }: ObjectPlan<T>,
): void {
  const pinned = (after && kind.vm?.pinned(after)) ?? [];
  const [wanted] = pinned;
  if (after === undefined || wanted?.vm === undefined) return;
  const earlier = (before && kind.vm?.pinned(before)) ?? [];
  // A power that two versions have is held once, or each release could add one more port.
  const held = earlier
    .map(powersOfPinned)
    .reduce((all, next) => [...all, ...next.filter(({ value }) => !all.some((each) => each.value === value))], []);
  requirePowers(requester, powersOfPinned(wanted), held);
  // Each further VM takes further ports of the hosts.
  const ports = pinned.flatMap(powersOfPinned).filter(({ port }) => port !== undefined);
  const countOf = (object = after): number => kind.vm?.largestCount?.(object) ?? 1;
  if (countOf(after) > countOf(before)) requirePowers(requester, ports, []);
  const { userData, labels } = wanted.vm;
  if (userData !== earlier[0]?.vm?.userData) checkUserData(userData, "spec.vm.userData");
  const [latest] = earlier;
  if (latest?.vm !== undefined)
    requireSamePolicies(requester.view, requester.principal, { ...after.metadata, spec: latest.vm }, labels, kind.name);
}
