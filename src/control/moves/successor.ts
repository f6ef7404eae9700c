/** The last member of a group that serves is not restarted for a drain. Its group starts a successor, and then deletes it. Pure. */
import { groupKind } from "#kinds/declared/group/group.ts";
import { surgeOf } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, goodOf, isInProgress } from "#kinds/declared/group/versions.ts";
import { membersWithServices } from "#kinds/declared/network/vm-services.ts";
import { standingOf } from "#model/network/serving.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Expiry } from "../loop/expiry.ts";
import { drainTimeOf } from "./plan-migration.ts";

/** A successor may lack quota, or never serve. The drain then restarts the member after all. */
const SUCCESSOR_TIMEOUT_MS = 300_000;

export function needsSuccessor(view: StoreView, { intent }: Vm): boolean {
  const group = view.objectById(groupKind, intent.owner?.id ?? "");
  const good = group && goodOf(group);
  if (group === undefined || good === undefined || surgeOf(group.spec, good) === 0) return false;
  // A release replaces members by rules of its own.
  if (isInProgress(assignedOf(group).versions[0])) return false;
  const [only, ...others] = membersWithServices(view, group.metadata.id).filter(
    ({ vm, services }) => services.length > 0 && standingOf(vm, services).phase === "serving",
  );
  return only?.vm.intent.id === intent.id && others.length === 0;
}

/** The request ends with its drain. */
export function awaitsSuccessor(view: StoreView, { placement }: Vm): boolean {
  const { nodeId = "", successorTimeMs, isLeaving } = placement ?? {};
  if (successorTimeMs === undefined || isLeaving) return false;
  return view.node(nodeId)?.draining === true && successorTimeMs >= drainTimeOf(view, nodeId);
}

export function hasWaitedTooLong({ intent, placement }: Vm, expiry: Expiry): boolean {
  const subject = `the successor of VM ${intent.id}`;
  return expiry({ subject, startTimeMs: placement?.successorTimeMs ?? 0, durationMs: SUCCESSOR_TIMEOUT_MS }) <= 0;
}
