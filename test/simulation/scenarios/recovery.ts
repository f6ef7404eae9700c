/** The ways in which a user gets earlier data back or gives it up. Each tells the checkers what it allows. */
import assert from "node:assert/strict";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import type { ClusterKeys } from "#store/secret/keyring.ts";
import { acceptRisk, allow, allowGoingBack } from "../workload/permits.ts";
import { skipDay } from "../world/skip-day.ts";
import type { Scene } from "./scene.ts";

/** The oldest ones come first. */
export async function listOlderDisks(scene: Scene, vm: string) {
  return (await scene.vm(vm)).olderDisks.map(({ nodeId, reason, state }) => ({
    nodeId,
    reason,
    unknown: state === "found",
  }));
}

/** @param index their place in `listOlderDisks`; -1 is the last */
export async function restoreOlderDisks(scene: Scene, vm: string, index = 0): Promise<void> {
  const request = await nameOlderDisks(scene, vm, index);
  await announce(scene, allowGoingBack, () => scene.client(TrashService).restoreFromTrash(request));
}

export async function deleteOlderDisks(scene: Scene, vm: string): Promise<void> {
  const request = await nameOlderDisks(scene, vm, 0);
  await announce(scene, acceptRisk, () => scene.client(TrashService).purgeFromTrash(request));
}

export async function revertVolume(scene: Scene, name: string): Promise<void> {
  const { id: item } = (await listItems(scene, "older")).findLast((each) => each.name === name) ?? { id: name };
  await announce(scene, allowGoingBack, () => scene.client(TrashService).restoreFromTrash({ item }));
}

export async function listTrash(scene: Scene): Promise<readonly string[]> {
  return (await listItems(scene, "deleted")).map(({ name }) => name).toSorted();
}

export async function restoreFromTrash(scene: Scene, item: string, newName = "", acceptMissingVolumes = false) {
  const request = { item, newName, acceptMissingVolumes };
  const answer = await scene.settle(scene.client(TrashService).restoreFromTrash(request));
  return { missingVolumes: answer.item?.missingVolumes };
}

export async function passDay(scene: Scene): Promise<void> {
  // In this time, the leader saves its periods, and later reads them again.
  const savingMs = 90_000;
  await scene.pass(savingMs);
  scene.data.letTrashExpire();
  await skipDay(scene.cluster);
  await scene.pass(savingMs + 40_000);
}

export async function listOrphans(scene: Scene) {
  return (await listItems(scene, "orphaned"))
    .map(({ name, nodeIds: [nodeId], reason }) => ({ name, nodeId, isRunning: reason.endsWith("running") }))
    .toSorted((left, right) => left.name.localeCompare(right.name));
}

export async function adoptOrphan(scene: Scene, vm: string, newName = ""): Promise<void> {
  await scene.settle(scene.client(TrashService).restoreFromTrash({ item: vm, newName }));
}

/** Its node deletes it a moment later. */
export async function deleteOrphan(scene: Scene, vm: string): Promise<void> {
  await scene.client(TrashService).purgeFromTrash({ item: vm });
}

/** Saves a snapshot of the store. The result stops these daemons and goes back to it, like `cluster recover`. */
export async function saveStore(
  scene: Scene,
  machines = scene.machines,
): Promise<(keys?: ClusterKeys) => Promise<void>> {
  const pieces = await Array.fromAsync(scene.client(ClusterService).saveSnapshot({}), ({ data }) => data);
  return async (keys) => {
    await Promise.all(machines.map((machine) => machine.stopDaemon()));
    await scene.cluster.recoverStore(pieces, keys);
  };
}

/** The next guest may find an earlier write, but the cluster must keep the last one. */
export function expectEarlierData({ ledger }: Scene): void {
  const end = allow([...ledger.disks.values()], (disk) => ({
    accepts: (content) => disk.past.has(content),
    keepsData: true,
  }));
  end({ kind: "done" });
}

async function nameOlderDisks(scene: Scene, vm: string, index: number) {
  const { id } = (await scene.vm(vm)).olderDisks.at(index) ?? assert.fail(`VM ${vm} has no older disks`);
  return { item: id };
}

async function announce(scene: Scene, permit: typeof acceptRisk, send: () => Promise<unknown>): Promise<void> {
  const end = permit([...scene.ledger.disks.values()]);
  try {
    await send();
  } catch (error) {
    end({ kind: "refused" });
    throw error;
  }
  end({ kind: "done" });
  await scene.pass();
}

export async function listItems(scene: Scene, state: string) {
  return (await scene.client(TrashService).listTrash({})).items.filter((item) => item.state === state);
}
