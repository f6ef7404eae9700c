/** Finds out whether a version can get a member, before its job runs and before any old member stops. Pure. */
import type { Group, GroupVersion } from "#gen/api/blixard/v1/group_pb.ts";
import { surgeOf } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, goodOf } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { readSecretForVm } from "#kinds/declared/secret/secret.ts";
import { servicesOfPinned } from "#kinds/declared/network/vm-services.ts";
import { findPinnedImage, newVmOf } from "#kinds/vm-settings.ts";
import { withVolumes } from "#disks/volumes/volume-changes.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { fitToImage, newIntent, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { growthOfVm } from "#model/quota.ts";
import { summarizeRefusals } from "#model/vm/refusal-groups.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import { volumesOf } from "#disks/rules/vm-volumes.ts";
import { STEADY_MS } from "#model/network/serving.ts";
import { checkQuota } from "#store/cache/check-quota.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { isRefusal } from "../owner/owner-writes.ts";
import { pendingOf, placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { createPlacementPlanner } from "../scheduler/plan-placements.ts";
import { createRoomCheck } from "../vm/plan-vm-update.ts";
import { isCounted, isServing, isSteady, isStopping, type Member, nodeOf } from "../judge/members.ts";
import { splitByVersion } from "./plan-members.ts";
import { whyCopyIsAwaited } from "#disks/volumes/optional-copy.ts";
import type { Reason } from "../judge/verdict.ts";
import type { Obstacle } from "./plan-release.ts";

const UNNAMED = {
  name: "",
  desiredState: "running",
  operationId: "",
  timeMs: 0,
  trace: undefined,
  caller: "",
} as const;

export function findObstacle(
  view: StoreView,
  group: ObjectOf<Group>,
  version: GroupVersion,
  members: readonly Member[],
): Obstacle | undefined {
  const { project } = group.metadata;
  if (findPinnedImage(view, project, version) === undefined) {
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
  if (surgeOf(group.spec, version) > 0 || assignedOf(group).count === 0) return undefined;
  // The good version is at stake also while none of its members serves, because it could not heal beside the new one.
  if (goodOf(group) === undefined && !members.some(isServing)) return undefined;
  const counted = members.filter(isCounted);
  return whyNoSuccessor(view, project, version, findReplaced(counted)) ?? whyVolumeStays(view, counted);
}

/** Members that are down must not keep the room or the quota from the version that would mend them. */
export function mustMakeRoom(
  view: StoreView,
  { metadata: { project } }: ObjectOf<Group>,
  version: GroupVersion,
  members: readonly Member[],
  refusal: Reason | undefined,
): boolean {
  const { own: fresh, others: old } = splitByVersion(members, version.number);
  const hasQuota = refusal?.reason !== "quota_exceeded";
  if ((hasQuota && !fresh.some(isUnplaced)) || !old.every(isDown)) return false;
  if (old.length === 0 && members.some(isStopping)) return true;
  return whyNoSuccessor(view, project, version, findReplaced(old), hasQuota) === undefined;
}

/**
 * Returns a member of a failed version that keeps the room or the quota from the good one. One goes at a time, and only
 * while all good members that have a node serve: the good version may no longer work.
 * @param refusal the admission has refused a member of the good version
 */
export function findMemberInTheWay(
  view: StoreView,
  group: ObjectOf<Group>,
  members: readonly Member[],
  refusal: Reason | undefined,
): Member | undefined {
  const good = goodOf(group);
  if (good === undefined || members.some(isStopping) || members.filter(isServing).length < 2) return undefined;
  const { own, others } = splitByVersion(members, good.number);
  const hasQuota = refusal?.reason !== "quota_exceeded";
  const hasWaited = (member: Member): boolean => isUnplaced(member) && member.phaseMs >= STEADY_MS;
  if ((hasQuota && !own.some(hasWaited)) || !own.every((member) => isSteady(member) || hasWaited(member)))
    return undefined;
  const fitsWithout = (vm: Vm | undefined): boolean =>
    whyNoSuccessor(view, group.metadata.project, good, vm, hasQuota) === undefined;
  // The member before may just have freed its room.
  if (others.length === 0 || fitsWithout(undefined)) return undefined;
  return others.find((member) => isServing(member) && fitsWithout(member.vm));
}

function isUnplaced({ phase }: Member): boolean {
  return phase === "unplaced";
}

/** A member that only restarts is not down. */
function isDown(member: Member): boolean {
  return !isServing(member) && (isUnplaced(member) || member.waitedMs >= STEADY_MS);
}

/**
 * A deleted member keeps a volume until that has both copies, and no version could serve meanwhile. A member that is down
 * is no loss, and may never get its copy.
 */
function whyVolumeStays(view: StoreView, members: readonly Member[]): Obstacle | undefined {
  const ids = members.flatMap((member) => (isDown(member) ? [] : volumesOf(member.vm).map(({ volume }) => volume.id)));
  for (const volume of ids.flatMap((id) => view.objectById(volumeKind, id) ?? [])) {
    const message = whyCopyIsAwaited(view, volume);
    if (message === undefined) continue;
    const need = `volume ${volume.metadata.name} needs both copies to go to a new member`;
    return { reason: "copy_missing", message: `${need}, but ${message}` };
  }
  return undefined;
}

function findReplaced(members: readonly Member[]): Vm | undefined {
  return (members.find(isServing) ?? members.find((member) => nodeOf(member) !== undefined) ?? members[0])?.vm;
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

/** @param hasQuota the new member exists, so the quota counts it already */
function whyNoSuccessor(
  view: StoreView,
  project: string,
  version: GroupVersion,
  replaced: Vm | undefined,
  hasQuota = false,
): Obstacle | undefined {
  const image = findPinnedImage(view, project, version);
  const before = replaced?.intent;
  try {
    const spec = parseNewVmSpec(newVmOf(version), image);
    const asked = before
      ? { ...before, ...fitToImage(spec, image) }
      : newIntent("", { ...UNNAMED, project, spec }, image);
    const successor = withVolumes(view, before, asked, ({ id }) => id === before?.id);
    if (!hasQuota) checkQuota(view, { ...growthOfVm(before, successor), title: "a new member" });
    return whyNoRoom(view, successor, replaced);
  } catch (error) {
    return reasonOfRefusal(error);
  }
}

function whyNoRoom(view: StoreView, successor: VmIntent, replaced: Vm | undefined): Obstacle | undefined {
  const planner = createPlacementPlanner(placementSnapshot(view, replaced ? [replaced.intent] : [], Infinity));
  const elsewhere = planner.place(pendingOf(view, successor));
  if (elsewhere.nodeId !== undefined) return undefined;
  const nodeId = replaced?.placement?.nodeId;
  if (replaced === undefined || nodeId === undefined)
    return { reason: "no_room", message: `no node is suitable: ${summarizeRefusals(elsewhere.refusals).join("; ")}` };
  const isCordoned = view.node(nodeId)?.cordoned === true;
  const lack = isCordoned ? `${nodeId} is cordoned` : createRoomCheck(view)(replaced, successor, nodeId);
  if (lack === undefined) return undefined;
  return { reason: "no_room", message: `no node is suitable, even without ${replaced.intent.name}: ${lack}` };
}
