/** Gives every disk to a guest, so that the checker sees its content. */
import { type TrashItem, TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { statusOfVolume, type VolumeObject } from "#kinds/declared/volume.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import type { Vm } from "#model/vm/vm.ts";
import { hasArrived, isOwn, volumesOf } from "#disks/rules/vm-volumes.ts";
import { isWanted, type LedgerDisk } from "../checker/ledger.ts";
import { planRestore } from "../workload/disk-operations.ts";
import { aboutVm, ask, carryOut, listTrash, listVolumes, type Scene } from "../workload/operation.ts";
import { hasNoPlace } from "./debts.ts";
import { isHurt, isOnDestroyedMachine, LOOK_MS, settle } from "./settle.ts";

const { method } = VmService;

/** Where faults have destroyed data, the operator goes back to what is left. */
export async function rescueData(scene: Scene): Promise<void> {
  const { cluster } = scene;
  for (const item of listTrash(scene)) if (item.state === "orphaned") await restore(scene, item);
  for (const vm of cluster.view().vms().toArray()) if (isOnDestroyedMachine(scene, vm)) await goBack(scene, vm);
  for (const volume of listVolumes(scene)) {
    if (statusOfVolume(cluster.view(), volume).state === "lost")
      await restore(scene, newestOf(scene, volume.metadata.id));
  }
}

function newestOf(scene: Scene, id: string): TrashItem | undefined {
  return listTrash(scene).findLast(({ ownerId }) => ownerId === id);
}

async function restore(scene: Scene, item: TrashItem | undefined): Promise<void> {
  if (item !== undefined) await carryOut(scene, TrashService.method.restoreFromTrash, planRestore(scene, item));
}

async function goBack(scene: Scene, vm: Vm): Promise<void> {
  const item = newestOf(scene, vm.intent.id);
  const older = olderDisksOf(vm.placement).find(({ id }) => id === item?.id);
  const lacked = volumesOf(vm).filter(
    (disk) => hasArrived(disk) && !isOwn(disk) && older?.volumeIds.includes(disk.volume.id) === false,
  );
  if (lacked.length > 0) {
    await ask(scene, method.updateVm, aboutVm(vm, { removedVolumes: lacked.map(({ name }) => name) }).request);
    await scene.cluster.clock.delay(LOOK_MS);
  }
  await restore(scene, item);
}

export async function openEveryDisk(scene: Scene): Promise<void> {
  const { cluster } = scene;
  for (const [index, item] of listTrash(scene).entries()) {
    if (item.state !== "deleted") continue;
    await carryOut(scene, TrashService.method.restoreFromTrash, planRestore(scene, item, `back-${index}`));
  }
  const refused = new Set<string>();
  for (const vm of cluster.view().vms().toArray()) {
    if (vm.status.state === "running") continue;
    if (!(await ask(scene, method.startVm, aboutVm(vm, {}).request))) refused.add(vm.intent.id);
  }
  // A paused VM lets a volume go only when it runs again.
  await settle(scene);
  await readDetachedVolumes(scene);
  const blocked = cluster
    .view()
    .vms()
    .filter((vm) => refused.has(vm.intent.id) || hasNoPlace(vm) || isHurt(scene, vm.intent.id));
  checkOpenDisks(scene, blocked.toArray());
}

/** Another volume can become detached meanwhile, when the lifetime of its VM ends. */
async function readDetachedVolumes(scene: Scene): Promise<void> {
  const tried = new Set<string>();
  const isDue = (volume: VolumeObject): boolean =>
    !tried.has(volume.metadata.id) && statusOfVolume(scene.cluster.view(), volume).state === "detached";
  while (listVolumes(scene).some(isDue)) {
    for (const { metadata } of listVolumes(scene).filter(isDue)) {
      const { id, name, project } = metadata;
      const spec = { image: "small", volumes: [name] };
      await ask(scene, method.createVm, { name: `reader-${tried.size}`, project, spec });
      tried.add(id);
    }
    await settle(scene);
  }
}

/** @param blocked their settings or their damaged disks keep them from running */
function checkOpenDisks(scene: Scene, blocked: readonly Vm[]): void {
  const { cluster, ledger, data, moments } = scene;
  for (const { intent, status } of cluster.view().vms()) {
    if (status.state === "running" || blocked.some((vm) => vm.intent.id === intent.id)) continue;
    cluster.history.violate(`VM ${intent.id} does not start: ${status.message}`, intent.id);
  }
  if (cluster.wasRecovered) return;
  const guests = cluster.machines.flatMap(({ host }) => [...host.guests.values()]);
  const reached = new Set([
    ...guests.flatMap(({ vmId, disks }) => disks.map((disk) => ledger.diskOf(vmId, disk))),
    ...blocked.flatMap(({ intent }) => moments.disksOf(intent.id)),
  ]);
  const isExcused = (disk: LedgerDisk): boolean =>
    data.isDamaged(disk) ||
    data.mayHaveExpired(disk) ||
    isHurt(scene, disk.vmId) ||
    listTrash(scene).some(({ id }) => disk.key.startsWith(id));
  for (const disk of ledger.disks.values()) {
    if (!isWanted(disk) || reached.has(disk) || isExcused(disk)) continue;
    cluster.history.violate(`no guest can open ${disk.key}, although nobody has given it up`, disk.key, disk.vmId);
  }
}
