/** Finds out whether a version can get a member, before its job runs and before any old member stops. Pure. */
import type { Group, GroupVersion } from "#gen/api/blixard/v1/group_pb.ts";
import { surgeOf } from "#kinds/group/group-spec.ts";
import { goodOf } from "#kinds/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { readSecretForVm } from "#kinds/secret/secret.ts";
import { servicesOfPinned } from "#kinds/serving.ts";
import { imageOfPinned, newVmOf } from "#kinds/vm-settings.ts";
import { withVolumes } from "#kinds/volume-changes.ts";
import { fitToImage, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { growthOfVm } from "#model/quota.ts";
import type { Vm, VmSettings } from "#model/vm/vm.ts";
import { checkQuota } from "#store/cache/check-quota.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { isRefusal } from "../owner/owner-writes.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { createPlacementPlanner } from "../scheduler/plan-placements.ts";
import { createRoomCheck } from "../vm/plan-vm-update.ts";
import { isServing, type Member } from "./members.ts";
import type { Obstacle, Reason } from "./release-failure.ts";

export function findObstacle(
  view: StoreView,
  group: ObjectOf<Group>,
  version: GroupVersion,
  members: readonly Member[],
): Obstacle | undefined {
  const { project } = group.metadata;
  const image = view.images.get(imageOfPinned(project, version))?.value;
  if (image?.digest !== version.imageDigest) {
    const message = `image ${version.vm?.image} of version ${version.number} is gone, or has other content now`;
    return { reason: "image_missing", message, isFinal: true };
  }
  for (const [name, number] of Object.entries(version.secretVersions)) {
    if (readSecretForVm(view, project, name, number) !== undefined) continue;
    const message = `secret ${name} no longer has the value that version ${version.number} needs`;
    return { reason: "secret_missing", message, isFinal: true };
  }
  const unselected = whyUnselected(view, group, version);
  if (unselected !== undefined) return unselected;
  // With a surge, trying costs nothing, and the scheduler gives the better answer.
  const replaced = surgeOf(group.spec, version) === 0 ? members.find(isServing) : undefined;
  try {
    return replaced && whyNoSuccessor(view, replaced.vm, fitToImage(parseNewVmSpec(newVmOf(version), image), image));
  } catch (error) {
    return reasonOfRefusal(error);
  }
}

/** Outside its service, a member has no check and no requests. So it would look good, and replace all that serve. */
function whyUnselected(view: StoreView, group: ObjectOf<Group>, version: GroupVersion): Obstacle | undefined {
  const good = goodOf(group);
  if (good === undefined || version.release?.promoted !== undefined) return undefined;
  const namesOf = (each: GroupVersion) =>
    new Set(servicesOfPinned(view, group.metadata.project, each).map(({ name }) => name));
  const [before, after] = [namesOf(good), namesOf(version)];
  const [left] = before.difference(after);
  // A service that selects only the new version is the successor.
  if (left === undefined || !after.isSubsetOf(before)) return undefined;
  const message = `service ${left} selects version ${good.number}, but not version ${version.number}; correct its labels or its network, or promote the release while it waits`;
  return { reason: "no_service", message };
}

/** @throws the error, unless it refuses a request */
export function reasonOfRefusal(error: unknown): Reason {
  if (!isRefusal(error)) throw error;
  return { reason: error.code === "QUOTA_EXCEEDED" ? "quota_exceeded" : "refused", message: error.message };
}

/** @throws BlixardError if the admission would refuse it */
function whyNoSuccessor(view: StoreView, replaced: Vm, settings: VmSettings): Obstacle | undefined {
  const { intent, placement } = replaced;
  const successor = withVolumes(view, intent, { ...intent, ...settings });
  checkQuota(view, { ...growthOfVm(intent, successor), title: "a new member" });
  const nodeId = placement?.nodeId ?? "";
  const isCordoned = view.node(nodeId)?.cordoned === true;
  const lack = isCordoned ? `${nodeId} is cordoned` : createRoomCheck(view)(replaced, successor, nodeId);
  if (lack === undefined) return undefined;
  const elsewhere = createPlacementPlanner(placementSnapshot(view, [intent], Infinity)).place(
    pendingOf(view, successor),
  );
  if (elsewhere.nodeId !== undefined) return undefined;
  return { reason: "no_room", message: `no node is suitable, even without ${intent.name}: ${lack}` };
}
