/** Snapshots, and every way in which a user gets earlier data back or gives it up. */
import { OrphanService } from "#gen/api/blixard/v1/orphan_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { statusOfVolume, volumeKind, type VolumeObject } from "#kinds/volume.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import type { Vm, VmStatus } from "#model/vm/vm.ts";
import type { OlderDisks } from "#model/vm/vm-placement.ts";
import { volumeDisksOf } from "#model/vm/vm-volumes.ts";
import type { LedgerDisk, Moment, Permit } from "../checker/ledger.ts";
import {
  aboutVm,
  type Operation,
  operation,
  pickAny,
  pickObject,
  pickVm,
  type Plan,
  listTrash,
  type Scene,
  VM_NAMES,
  VOLUME_NAMES,
} from "./operation.ts";
import { acceptRisk, allow, allowGoingBack, giveUp } from "./permits.ts";
import { isRunning, isStopped } from "./vm-operations.ts";

const { method } = VmService;
const hasSnapshots = ({ status }: Vm): boolean => status.snapshots.length > 0;
const hasOlderDisks = ({ placement }: Vm): boolean => olderDisksOf(placement).length > 0;

/** Each name is used once in a run. The moments are unknown if its request has not succeeded. */
const snapshotsOfScenes = new WeakMap<Scene, Map<string, readonly Moment[] | undefined>>();
const snapshotsOf = (scene: Scene) => snapshotsOfScenes.getOrInsertComputed(scene, () => new Map());

function planSnapshot(scene: Scene): Plan<typeof method.createVmSnapshot> | undefined {
  const vm = pickVm(scene, (each) => isRunning(each) || isStopped(each));
  const snapshots = snapshotsOf(scene);
  const name = `snapshot-${snapshots.size + 1}`;
  return (
    vm && {
      ...aboutVm(vm, { name }),
      announce() {
        const startMs = scene.cluster.scheduler.nowMs;
        snapshots.set(name, undefined);
        return ({ kind }) =>
          void (kind === "done" && snapshots.set(name, scene.moments.momentsSince(vm.intent.id, startMs)));
      },
    }
  );
}

function planSnapshotRestore(scene: Scene): Plan<typeof method.restoreVmSnapshot> | undefined {
  const vm = pickVm(scene, (each) => hasSnapshots(each) && isStopped(each));
  const name = vm && pickAny(scene.random, vm.status.snapshots);
  if (vm === undefined || name === undefined) return undefined;
  const moments = snapshotsOf(scene).get(name);
  const isInSnapshot = (disk: LedgerDisk): boolean =>
    moments?.every((moment) => moment.get(disk.name)?.disk === disk) === true;
  return {
    ...aboutVm(vm, { name }),
    announce() {
      const disks = allDisksOf(scene, vm);
      const attached = scene.moments.disksOf(vm.intent.id);
      const permits = new Map<LedgerDisk, Permit>(
        disks.map((disk) => [disk, { accepts: (content) => disk.past.has(content) }]),
      );
      const end = allow(disks, (disk) => permits.get(disk) ?? { accepts: () => false });
      return (outcome) => {
        end(outcome);
        if (outcome.kind !== "done" || moments === undefined) return;
        const named = outcome.answers[0]?.snapshot?.disks ?? [];
        const restored = attached.filter((disk) => isInSnapshot(disk) && named.includes(disk.name));
        if (restored.some((disk) => permits.get(disk)?.wasOpened === true)) return;
        for (const disk of restored) disk.permits.delete(permits.get(disk) ?? { accepts: () => false });
        scene.moments.expect(vm.intent.id, restored, moments);
      };
    },
  };
}

/** They include the volumes that are leaving. */
export function allDisksOf({ ledger }: Scene, { intent }: Vm): readonly LedgerDisk[] {
  const volumes = volumeDisksOf(intent.spec).map(({ name, volume }) =>
    ledger.diskOf(intent.id, { name, volumeId: volume.id }),
  );
  return [...ledger.ownDisksOf(intent.id), ...volumes];
}

export function aboutOlderDisks(vm: Vm, { nodeId, epoch }: OlderDisks) {
  return aboutVm(vm, { node: nodeId, epoch: BigInt(epoch) });
}

export function planGoingBack(scene: Scene, vm: Vm, older: OlderDisks): Plan<typeof method.restoreVmOlderDisks> {
  return { ...aboutOlderDisks(vm, older), announce: () => allowGoingBack(allDisksOf(scene, vm)) };
}

export function planRevert(scene: Scene, volume: VolumeObject): Plan<typeof VolumeService.method.revertVolume> {
  const { id, project } = volume.metadata;
  const version = statusOfVolume(scene.cluster.view(), volume).earlierVersion;
  return {
    request: { name: id, project, version },
    locks: [id],
    announce: () => allowGoingBack(disksWithId(scene, id)),
  };
}

/** @param id of a VM or a volume */
function disksWithId({ ledger }: Scene, id: string): readonly LedgerDisk[] {
  return [...ledger.disks.values().filter(({ key }) => key.startsWith(id))];
}

export function aboutOrphan({ vmId, orphan }: VmStatus) {
  return { request: { vm: vmId, project: orphan?.description?.project ?? "" }, locks: [vmId] };
}

/** Its files can have every disk that its VM has had. */
function disksOfOrphan({ ledger }: Scene, orphan: VmStatus): readonly LedgerDisk[] {
  return [...ledger.disks.values().filter(({ vmId }) => vmId === orphan.vmId)];
}

export function planAdoption(scene: Scene, orphan: VmStatus): Plan<typeof OrphanService.method.adoptOrphan> {
  return { ...aboutOrphan(orphan), announce: () => allowGoingBack(disksOfOrphan(scene, orphan)) };
}

export const diskOperations: readonly Operation[] = [
  operation(method.createVmSnapshot, 4, planSnapshot),
  operation(method.restoreVmSnapshot, 12, planSnapshotRestore),
  operation(method.deleteVmSnapshot, 1, (scene) => {
    const vm = pickVm(scene, hasSnapshots);
    return vm && aboutVm(vm, { name: pickAny(scene.random, vm.status.snapshots) ?? "none" });
  }),
  operation(method.restoreVmOlderDisks, 4, (scene) => {
    const vm = pickVm(scene, (each) => hasOlderDisks(each) && !isRunning(each));
    const older = pickAny(scene.random, olderDisksOf(vm?.placement));
    return vm && older && planGoingBack(scene, vm, older);
  }),
  operation(method.deleteVmOlderDisks, 1, (scene) => {
    const vm = pickVm(scene, (each) => hasOlderDisks(each) && isRunning(each));
    const older = pickAny(scene.random, olderDisksOf(vm?.placement));
    return vm && older && { ...aboutOlderDisks(vm, older), announce: () => acceptRisk(allDisksOf(scene, vm)) };
  }),
  operation(VolumeService.method.revertVolume, 4, (scene) => {
    const volume = pickObject(scene, volumeKind);
    const isLost = volume !== undefined && statusOfVolume(scene.cluster.view(), volume).state === "lost";
    return volume && (isLost || scene.random.chance(0.05)) ? planRevert(scene, volume) : undefined;
  }),
  operation(TrashService.method.restoreFromTrash, 4, (scene) => {
    const item = pickAny(scene.random, listTrash(scene));
    const newName = scene.random.chance(0.3) ? scene.random.pick(item?.kind === "vm" ? VM_NAMES : VOLUME_NAMES) : "";
    return item && { request: { item: item.id, project: item.project, newName }, locks: [item.id] };
  }),
  operation(TrashService.method.purgeFromTrash, 1, (scene) => {
    const item = pickAny(scene.random, listTrash(scene));
    return (
      item && {
        request: { item: item.id, project: item.project },
        locks: [item.id],
        announce: () => giveUp(disksWithId(scene, item.id)),
      }
    );
  }),
  operation(OrphanService.method.adoptOrphan, 6, (scene) => {
    const orphan = pickAny(scene.random, scene.cluster.view().orphans());
    return orphan && planAdoption(scene, orphan);
  }),
  operation(OrphanService.method.deleteOrphan, 2, (scene) => {
    const orphan = pickAny(scene.random, scene.cluster.view().orphans());
    return orphan && { ...aboutOrphan(orphan), announce: () => acceptRisk(disksOfOrphan(scene, orphan)) };
  }),
];
