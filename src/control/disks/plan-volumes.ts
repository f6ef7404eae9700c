/** The leader's part of the rules in `model/vm/vm-volumes.ts`: the next step of a volume, and which nodes have its file. Pure. */
import { isDeepStrictEqual } from "node:util";
import { create } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { type VolumeFile, VolumeFileSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import {
  completeFilesOf,
  dataOf,
  hasNodeFinished,
  isCurrent,
  isEmpty,
  isGone,
  olderDisksWith,
  remainingFilesOf,
  userOf,
  type VolumeObject,
  type VolumeUser,
  withData,
} from "#kinds/volume.ts";
import type { Node } from "#model/cluster/node.ts";
import { completeDiskCopy } from "#model/vm/disk-copy.ts";
import { isSuspended, TRASH_MS } from "#model/vm/vm-intent.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { beginVolumeState, type VolumeDisk, withVolumeState } from "#model/vm/vm-volumes.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export interface VolumePlan {
  /** The same value: it does not change. Undefined: nothing is left of it. */
  readonly volume: VolumeObject | undefined;
  readonly user: VolumeUser | undefined;
  /** In the VM's spec. The same value: it does not change. Undefined: the VM gives the volume up. */
  readonly disk: VolumeDisk | undefined;
}

/** Disk space of each node that nothing has reserved. A plan takes what it needs. */
export type FreeSpace = Map<string, number>;

export function planVolume(view: StoreView, before: VolumeObject, free: () => FreeSpace, timeMs: number): VolumePlan {
  const data = dataOf(before);
  const user = userOf(view, before);
  const { deletion } = data;
  const isOver = deletion?.time !== undefined && (deletion.purged || timestampMs(deletion.time) + TRASH_MS <= timeMs);
  const planned = isOver ? data.files.map(asObsolete) : planFiles(view, before, user, free);
  const files = planned
    // A removed node will not report any more.
    .filter((file) => file.state !== "obsolete" || !isGone(view.node(file.nodeId)))
    .map((file) => ({ ...file, address: view.node(file.nodeId)?.apiAddress ?? "" }));
  const next = withData(before, { files, ...(isOver && { deletion: { ...deletion, purged: true } }) });
  const volume = isDeepStrictEqual(dataOf(next), data) ? before : next;
  const disk = user && planDisk(view, volume, user, timeMs);
  return { volume: isOver && files.length === 0 ? undefined : volume, user, disk };
}

function planDisk(view: StoreView, volume: VolumeObject, user: VolumeUser, timeMs: number): VolumeDisk | undefined {
  const { vm, disk } = user;
  const data = dataOf(volume);
  const { state } = disk.volume;
  if (state === "leaving" || state === "released") return mayGiveUp(view, volume, user) ? undefined : disk;
  const sizeBytes = Number(volume.spec.sizeBytes);
  // A guest that continues would not notice it.
  if (sizeBytes > disk.sizeBytes && !isSuspended(vm) && !vm.status.hasSavedMemory) return { ...disk, sizeBytes };
  if (state === "attached") return disk;
  const nodeId = vm.placement?.nodeId;
  const isThere = isEmpty(data) ? nodeId !== undefined : completeFilesOf(data).some((file) => file.nodeId === nodeId);
  if (state === "arriving") return isThere ? disk : withVolumeState(disk, "waiting");
  // The copies of a VM begin only when it runs. Until then, the volume is safer where it is.
  const isNeeded = isEmpty(data) || vm.intent.desiredState !== "stopped";
  if (!isThere || !isNeeded || currentMigration(vm.placement) !== undefined) return disk;
  return beginVolumeState({ ...disk, volume: { ...disk.volume, version: Number(data.version) } }, "arriving", timeMs);
}

/** The VM's copy and its older disks protect the volume until its file has a copy of its own. They end with the VM. */
function mayGiveUp(view: StoreView, volume: VolumeObject, user: VolumeUser): boolean {
  if (remainingFilesOf(view, dataOf(volume)).length >= volume.spec.copies) return true;
  if (!hasNodeFinished(view, user)) return false;
  return completeDiskCopy(user.vm.placement) === undefined && olderDisksWith(view, user).length === 0;
}

function planFiles(
  view: StoreView,
  volume: VolumeObject,
  user: VolumeUser | undefined,
  free: () => FreeSpace,
): readonly VolumeFile[] {
  const data = dataOf(volume);
  const { copies } = volume.spec;
  const isStaying = ({ nodeId }: VolumeFile): boolean => isGoodNode(view.node(nodeId));
  const hasSuccessor =
    data.vmId === ""
      ? completeFilesOf(data).filter(isStaying).length >= copies
      : user !== undefined && (copies === 1 || completeDiskCopy(user.vm.placement) !== undefined);
  const outdated = data.files
    .filter((file) => !isCurrent(data, file))
    .map((file) => (hasSuccessor || file.state === "wanted" ? asObsolete(file) : file));
  const current = data.files.filter((file) => isCurrent(data, file));
  const complete = completeFilesOf(data);
  // Without a file to copy, nothing changes, so a node that returns finds its record.
  if (!complete.some(({ nodeId }) => view.node(nodeId)?.alive === true)) return [...outdated, ...current];
  const targets = chooseNodes(view, volume, user, free);
  const hasEnough = complete.filter((file) => targets.includes(file.nodeId) && isStaying(file)).length >= copies;
  const kept = current.map((file) => {
    if (targets.includes(file.nodeId)) return file;
    return file.state === "complete" && !hasEnough ? file : asObsolete(file);
  });
  const added = targets
    .filter((nodeId) => !current.some((file) => file.nodeId === nodeId))
    .map((nodeId) => create(VolumeFileSchema, { nodeId, version: data.version, state: "wanted" }));
  return [...outdated, ...kept, ...added];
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
  const current = data.files.filter((file) => isCurrent(data, file));
  const nodesWith = (state: string) => current.filter((file) => file.state === state).map(({ nodeId }) => nodeId);
  const isAwaited = user?.disk.volume.state === "waiting" || user?.disk.volume.state === "arriving";
  const own = view.node((isAwaited && user.vm.placement?.nodeId) || "");
  const holders = [...nodesWith("complete"), ...nodesWith("wanted")].filter((id) => isGoodNode(view.node(id)));
  const chosen = [...new Set([...(own?.alive === true ? [own.id] : []), ...holders])].slice(0, copies);
  if (chosen.length === copies) return chosen;
  const [space, sizeBytes] = [free(), Number(volume.spec.sizeBytes)];
  // The other nodes with a file may have been removed.
  const source = nodesWith("complete")
    .map((id) => view.node(id))
    .find((node) => node?.alive === true);
  const roomOf = ({ id }: Node): number => space.get(id) ?? 0;
  // It has reserved the space already.
  const isKeeper = ({ id }: Node): boolean => id === completeDiskCopy(user?.vm.placement)?.toNodeId;
  const others = view
    .nodes()
    .filter((node) => isGoodNode(node) && !node.cordoned && node.apiAddress !== undefined)
    .filter((node) => node.driver === source?.driver)
    .filter((node) => !chosen.includes(node.id) && (isKeeper(node) || roomOf(node) >= sizeBytes))
    .toSorted((left, right) => Number(isKeeper(right)) - Number(isKeeper(left)) || roomOf(right) - roomOf(left))
    .slice(0, copies - chosen.length);
  for (const node of others) space.set(node.id, roomOf(node) - sizeBytes);
  return [...chosen, ...others.map(({ id }) => id)];
}

function isGoodNode(node: Node | undefined): boolean {
  return node !== undefined && node.alive && !node.draining && !node.removed;
}

function asObsolete(file: VolumeFile): VolumeFile {
  return { ...file, state: "obsolete" };
}
