/** Decides which nodes have the file of a detached volume. Pure. */
import { releasedFileOf } from "../volumes/volume-changes.ts";
import {
  completeFilesOf,
  dataOf,
  isInVm,
  userOf,
  type VolumeObject,
  type VolumeUser,
  withData,
} from "#kinds/declared/volume.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { isDriveDown } from "#model/cluster/drive-fault.ts";
import { isGone, type Node } from "#model/cluster/node.ts";
import {
  changeDiskSets,
  type DiskSet,
  type DiskSetState,
  enterDiskState,
  type HasExpired,
  isLive,
  isRestorable,
  newDiskSet,
  planDeletions,
  retireDiskSet,
} from "../rules/disk-set.ts";
import { completeDiskCopy, goodDiskCopy } from "../rules/disk-copy.ts";
import { isMissing } from "../rules/vm-volumes.ts";
import type { StoreView } from "#store/cache/store-view.ts";

/** Disk space of each node that nothing has reserved. A plan takes what it needs. */
export type FreeSpace = Map<string, number>;

/** Returns undefined if nothing is left of a deleted volume. */
export function planVolume(
  view: StoreView,
  volume: VolumeObject,
  free: () => FreeSpace,
  timeMs: number,
  hasExpired: HasExpired,
): VolumeObject | undefined {
  const data = dataOf(volume);
  const user = userOf(view, volume);
  const isOver = data.deletion !== undefined && data.diskSets.some((set) => isLive(set) && hasExpired(set));
  const files = isOver
    ? data.diskSets.map((set) => retireDiskSet(set, { reason: "the volume has left the trash", timeMs }))
    : planFiles(view, volume, user, free, timeMs);
  const goodCopies = isInVm(user)
    ? 1 + Number(goodDiskCopy(user.vm.placement) !== undefined)
    : files.filter(({ state, nodeId }) => state === "current" && isGoodNode(view.node(nodeId))).length;
  const successor = { goodCopies, wantedCopies: volume.spec.copies, isUsable: true };
  const diskSets = withoutUnreachable(view, planDeletions(files, successor, timeMs, hasExpired));
  if (data.deletion !== undefined && diskSets.length === 0) return undefined;
  const addresses = diskSets.flatMap(({ nodeId }) => {
    const address = view.node(nodeId)?.apiAddress;
    return address === undefined ? [] : [[nodeId, address] as const];
  });
  // An attach needs no write of its own for the address of a node that has left the list.
  const nodeAddresses = isInVm(user) ? data.nodeAddresses : Object.fromEntries(addresses);
  const { project } = volume.metadata;
  const projectId = (diskSets.length > 0 && view.object(projectKind, project, project)?.metadata.id) || data.projectId;
  return withData(volume, { diskSets, nodeAddresses, projectId });
}

/** A removed node will neither delete its sets nor report them. If it returns, those of VMs are found again. */
export function withoutUnreachable(view: StoreView, sets: readonly DiskSet[]): readonly DiskSet[] {
  return sets.filter(({ state, nodeId }) => (state !== "obsolete" && state !== "found") || !isGone(view.node(nodeId)));
}

function planFiles(
  view: StoreView,
  volume: VolumeObject,
  user: VolumeUser | undefined,
  free: () => FreeSpace,
  timeMs: number,
): readonly DiskSet[] {
  const data = dataOf(volume);
  const hasRecord = (nodeId: string, id: string): boolean =>
    data.diskSets.some((set) => set.nodeId === nodeId && set.id === id);
  const isReleasing = user?.disk.volume.state === "released" && !isMissing(user.disk);
  const releasing = isReleasing ? user.vm.placement?.nodeId : undefined;
  // The VM has come to another node since, which makes the same file from its own disks.
  if (user !== undefined && releasing !== undefined && !hasRecord(releasing, user.disk.volume.nextSetId)) {
    return [...data.diskSets, releasedFileOf(user.disk, { nodeId: releasing, timeMs })];
  }
  const complete = completeFilesOf(data);
  const source = complete.find(({ nodeId }) => view.node(nodeId)?.alive === true);
  // Without a file to copy, nothing changes, so a node that returns finds its record.
  if (source === undefined) return data.diskSets;
  const targets = chooseNodes(view, volume, user, free);
  const staying = complete.filter(({ nodeId }) => targets.includes(nodeId) && isGoodNode(view.node(nodeId)));
  // A node that does not answer may have completed its file without a chance to say so.
  const mayBeComplete = ({ nodeId, state }: DiskSet): boolean =>
    state === "current" || (state === "receiving" && view.node(nodeId)?.alive === false && !isGone(view.node(nodeId)));
  const isNeeded = (set: DiskSet): boolean =>
    targets.includes(set.nodeId) ||
    set.nodeId === releasing ||
    (mayBeComplete(set) && staying.length < volume.spec.copies);
  const cause = { reason: `the volume is kept on ${targets.join(" and ")}`, timeMs };
  const { id, ownerId, expiry } = source;
  const added = targets
    .filter((nodeId) => !hasRecord(nodeId, id))
    .map((nodeId) => ({ ...newDiskSet({ id, nodeId, ownerId, state: "receiving", ...cause }), expiry }));
  function follow(set: DiskSet): DiskSet {
    if (!isNeeded(set)) return retireDiskSet(set, cause);
    // A node that still has the file only needs to confirm that.
    return set.id === id && isRestorable(set) ? { ...enterDiskState(set, "receiving", cause), expiry } : set;
  }
  return [...changeDiskSets(data.diskSets, follow), ...added];
}

/** The node of a VM that waits for it, then those that have it or are getting it, then the emptiest. */
function chooseNodes(
  view: StoreView,
  volume: VolumeObject,
  user: VolumeUser | undefined,
  free: () => FreeSpace,
): readonly string[] {
  const data = dataOf(volume);
  const { copies } = volume.spec;
  const nodesWith = (state: DiskSetState) =>
    data.diskSets.filter((file) => file.state === state).map(({ nodeId }) => nodeId);
  const isAwaited = user?.disk.volume.state === "waiting" || user?.disk.volume.state === "arriving";
  const own = view.node((isAwaited && user.vm.placement?.nodeId) || "");
  // The VM's node may be unable to reach it, and the VM gets no new copy before the volume has left.
  const copy = user?.vm.placement?.diskCopy;
  const lastResort = copy?.state === "ended" ? copy.toNodeId : undefined;
  const receivers = nodesWith("receiving").filter((id) => id !== lastResort);
  const holders = [...nodesWith("current"), ...receivers].filter((id) => isGoodNode(view.node(id)));
  const chosen = [...new Set([...(own?.alive === true ? [own.id] : []), ...holders])].slice(0, copies);
  if (chosen.length === copies) return chosen;
  const space = free();
  const sizeBytes = Number(volume.spec.sizeBytes);
  // The other nodes with a file may have been removed.
  const source = nodesWith("current")
    .map((id) => view.node(id))
    .find((node) => node?.alive === true);
  const roomOf = ({ id }: Node): number => space.get(id) ?? 0;
  // It has reserved the space already.
  const hasCopy = ({ id }: Node): boolean => id === completeDiskCopy(user?.vm.placement)?.toNodeId;
  const hasRoom = (node: Node): boolean =>
    hasCopy(node) || nodesWith("receiving").includes(node.id) || roomOf(node) >= sizeBytes;
  const rankOf = (node: Node): number => Number(hasCopy(node)) - Number(node.id === lastResort);
  const others = view
    .nodes()
    .filter((node) => isGoodNode(node) && !node.cordoned && node.apiAddress !== undefined)
    .filter((node) => node.driveFault === undefined)
    .filter((node) => node.driver === source?.driver)
    .filter((node) => !chosen.includes(node.id) && hasRoom(node))
    .toSorted((left, right) => rankOf(right) - rankOf(left) || roomOf(right) - roomOf(left))
    .slice(0, copies - chosen.length);
  for (const node of others) space.set(node.id, roomOf(node) - sizeBytes);
  return [...chosen, ...others.map(({ id }) => id)];
}

function isGoodNode(node: Node | undefined): boolean {
  return node !== undefined && node.alive && !node.draining && !node.removed && !isDriveDown(node);
}
