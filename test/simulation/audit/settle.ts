/** Waits until the cluster owes nothing any more. */
import { completeFilesOf, dataOf, volumeKind } from "#kinds/declared/volume.ts";
import { liveDisksOn } from "#model/vm/move-vm.ts";
import type { Vm } from "#model/vm/vm.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { isVolume, isWanted, type LedgerDisk } from "../checker/ledger.ts";
import { allDisksOf } from "../workload/disk-operations.ts";
import type { Scene } from "../workload/operation.ts";
import { findDebts } from "./debts.ts";

/** A copy that has failed several times in a row begins again after five minutes. */
const SETTLING_MS = 420_000;
export const LOOK_MS = 2_000;

/** Resolves with false if that does not happen in time. */
export async function waitUntil({ cluster }: Scene, isDone: () => boolean): Promise<boolean> {
  const endMs = cluster.scheduler.nowMs + SETTLING_MS;
  while (!isDone()) {
    if (cluster.scheduler.nowMs > endMs) return false;
    await cluster.clock.delay(LOOK_MS);
  }
  return true;
}

/** @param quietMs for so long, no VM may change either */
export async function settle(scene: Scene, { quietMs = 0 } = {}): Promise<void> {
  const { scheduler, observers, history } = scene.cluster;
  const debts = () => findDebts(scene.cluster, (id) => isHurt(scene, id));
  let last = { vmId: "", timeMs: scheduler.nowMs };
  const observer = {
    onStoreChanged(vmIds: Iterable<string>): void {
      for (const vmId of vmIds) if (!isHurt(scene, vmId)) last = { vmId, timeMs: scheduler.nowMs };
    },
  };
  observers.add(observer);
  const hasSettled = await waitUntil(scene, () => scheduler.nowMs - last.timeMs >= quietMs && debts().length === 0);
  observers.delete(observer);
  if (hasSettled) return;
  const [debt = { subject: last.vmId, message: `VM ${last.vmId} keeps changing` }] = debts();
  history.violate(`the cluster does not settle: ${debt.message}`, debt.subject);
}

/** A VM or a volume whose data a fault has damaged needs a user's decision, so it need not settle. */
export function isHurt(scene: Scene, id: string): boolean {
  const { cluster, ledger, data } = scene;
  const vm = cluster.view().vm(id);
  if (vm !== undefined && (isOnDestroyedMachine(scene, vm) || hasItsDisksElsewhere(scene, vm))) return true;
  if (vm !== undefined && (hasChosenUnusableDisks(scene, vm) || hasFailedForVolume(scene, vm))) return true;
  // The snapshot of the store may have VMs and volumes whose data was deleted, has moved since, or was never restored.
  if (cluster.wasRecovered && cluster.view().objectById(volumeKind, id) !== undefined) return true;
  const isOutdated = (disk: LedgerDisk): boolean => cluster.wasRecovered && (isVolume(disk) || !isWanted(disk));
  const disks = vm === undefined ? [ledger.disks.get(id) ?? []].flat() : allDisksOf(scene, vm);
  if ([id, ...disks.map(({ key }) => key)].some((key) => isDestroyedRestore(scene, key))) return true;
  // Empty disks look alike, so the checker cannot tell which of them a destroyed machine had.
  const mayBeDestroyed = (disk: LedgerDisk): boolean =>
    isVolume(disk) && disk.expected.has(EMPTY) && cluster.machines.some(({ power }) => power === "destroyed");
  return disks.some((disk) => data.isDamaged(disk) || disk.hasRotted || isOutdated(disk) || mayBeDestroyed(disk));
}

/** The VM cannot boot from the disks on its node, and the cluster cannot go to the others by itself. */
function hasItsDisksElsewhere({ cluster }: Scene, { placement, status }: Vm): boolean {
  const isDestroyed = (nodeId: string) =>
    cluster.machines.some(({ id, power }) => id === nodeId && power === "destroyed");
  return (placement?.diskSets ?? []).some(({ state, nodeId }) =>
    state === "found"
      ? cluster.wasRecovered && status.reason === "start_failed"
      : isDestroyed(nodeId) && status.reason === "copy_unusable",
  );
}

/** A damaged volume has kept the VM from starting. It may have left since, but only a user starts the VM again. */
function hasFailedForVolume({ ledger, data }: Scene, { intent, status }: Vm): boolean {
  const isCause = (disk: LedgerDisk): boolean => disk.users.has(intent.id) && data.isDamaged(disk);
  return status.reason === "copy_unusable" && ledger.disks.values().some(isCause);
}

/**
 * A user has chosen disks that a fault has damaged, or that were never made. The VM must not start from them, and must not
 * get empty ones.
 */
function hasChosenUnusableDisks({ cluster, ledger }: Scene, { intent, placement, status }: Vm): boolean {
  const isChosen = placement?.move?.reason === "older_disks" && placement.move.caller !== undefined;
  const files = cluster.machines.find(({ id }) => id === placement?.nodeId)?.host.storedDisks() ?? [];
  const setId = placement && liveDisksOn(placement, placement.nodeId)?.id;
  const exists = files.some(({ path }) => path.includes(`/${intent.id}/`) || path.includes(`/${setId}/`));
  if (status.reason === "copy_unusable") return isChosen && ledger.damagedSetIds.has(setId ?? "");
  return isChosen && status.reason === "start_failed" && !exists;
}

/** The checker follows a volume's files only after a guest has opened it. Until then, its backup has all its data. */
function isDestroyedRestore({ cluster, ledger }: Scene, id: string): boolean {
  const volume = cluster.view().objectById(volumeKind, id);
  if (volume === undefined || (ledger.disks.get(id)?.users.size ?? 0) > 0) return false;
  const [file, ...others] = completeFilesOf(dataOf(volume));
  return others.length === 0 && cluster.machines.some((each) => each.id === file?.nodeId && each.power === "destroyed");
}

export function isOnDestroyedMachine({ cluster }: Scene, { placement }: Vm): boolean {
  return cluster.machines.some(({ id, power }) => power === "destroyed" && id === placement?.nodeId);
}
