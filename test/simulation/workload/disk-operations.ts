/** Snapshots, and every way in which a user gets earlier data back or gives it up. */
import { type TrashItem, TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Vm } from "#model/vm/vm.ts";
import { volumesOf } from "#disks/rules/vm-volumes.ts";
import { GARBAGE } from "#runtime/simulated/simulated-host.ts";
import { isVolume, type LedgerDisk, type Moment, type Permit } from "../checker/ledger.ts";
import {
  aboutVm,
  type Operation,
  operation,
  pickAny,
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
export function allDisksOf({ ledger }: Scene, { intent, placement }: Vm): readonly LedgerDisk[] {
  const volumes = volumesOf({ intent, placement }).map(({ name, volume }) =>
    ledger.diskOf(intent.id, { name, volumeId: volume.id }),
  );
  return [...ledger.ownDisksOf(intent.id), ...volumes];
}

/** A disk set of a VM can have every volume that the VM has had. */
function disksOfItem(scene: Scene, { ownerId, state }: TrashItem): readonly LedgerDisk[] {
  const vm = scene.cluster.view().vm(ownerId);
  if (vm !== undefined && state !== "found") return allDisksOf(scene, vm);
  const isIn = ({ key, vmId, users }: LedgerDisk): boolean =>
    key.startsWith(ownerId) || (state !== "deleted" && (vmId === ownerId || users.has(ownerId)));
  return [...scene.ledger.disks.values().filter(isIn)];
}

/** A recovered store cannot know whether a copy became complete. The list has warned of that, and this disk did not. */
function isIncompleteAsWarned(
  { cluster }: Scene,
  { id, ownerId, reason, nodeIds }: TrashItem,
  disk: LedgerDisk,
): boolean {
  if (!reason.endsWith("incomplete")) return false;
  const files = cluster.machines.find((machine) => machine.id === nodeIds[0])?.host.storedDisks() ?? [];
  const ending = `${id}/${disk.users.get(ownerId) ?? disk.name}`;
  return files.some(({ path, content }) => path.endsWith(ending) && content === GARBAGE);
}

export function planRestore(
  scene: Scene,
  item: TrashItem,
  newName = "",
): Plan<typeof TrashService.method.restoreFromTrash> {
  function announce() {
    const disks = disksOfItem(scene, item);
    // The volumes of an orphan become its own disks. A recovered store may know them by earlier names.
    for (const { name, users, past } of item.state === "orphaned" ? disks.filter(isVolume) : []) {
      allow([scene.ledger.diskOf(item.id, { name: users.get(item.id) ?? name, volumeId: undefined })], () => ({
        accepts: (content) => past.has(content),
      }));
    }
    // A file that a VM has given up comes back as a new volume, with something that a disk of its name has had.
    if (item.kind === "volume" && item.state === "found" && disks.length === 0) {
      const earlier = [...scene.ledger.disks.values()].filter(({ users }) =>
        users.values().some((name) => name === item.name),
      );
      const volume = scene.ledger.diskOf("", { name: item.name, volumeId: item.ownerId });
      for (const { past, hasRotted } of earlier) {
        for (const content of past) volume.past.add(content);
        volume.hasRotted ||= hasRotted;
      }
      return allowGoingBack([volume]);
    }
    for (const disk of disks) disk.hasRotted ||= isIncompleteAsWarned(scene, item, disk);
    return allowGoingBack(item.state === "deleted" && item.reason === "" ? [] : disks);
  }
  const request = { item: item.id, project: item.project, newName, acceptMissingVolumes: true };
  const volumes = scene.cluster.view().trashedVms.get(item.id)?.value.volumes ?? [];
  return { request, locks: [item.ownerId, ...volumes.map(({ id }) => id)], announce };
}

function planPurge(scene: Scene, item: TrashItem): Plan<typeof TrashService.method.purgeFromTrash> {
  return {
    request: { item: item.id, project: item.project },
    locks: [item.ownerId],
    announce() {
      const end = (item.state === "deleted" ? giveUp : acceptRisk)(disksOfItem(scene, item));
      return (outcome) => {
        end(outcome);
        if (item.state === "orphaned" && outcome.kind === "done") scene.ledger.purgedOrphans.set(item.id, item.nodeIds);
      };
    },
  };
}

export const diskOperations: readonly Operation[] = [
  operation(method.createVmSnapshot, 4, planSnapshot),
  operation(method.restoreVmSnapshot, 12, planSnapshotRestore),
  operation(method.deleteVmSnapshot, 1, (scene) => {
    const vm = pickVm(scene, hasSnapshots);
    return vm && aboutVm(vm, { name: pickAny(scene.random, vm.status.snapshots) ?? "none" });
  }),
  operation(TrashService.method.restoreFromTrash, 12, (scene) => {
    const { random } = scene;
    const item = pickAny(random, listTrash(scene));
    const isRenamed = random.chance(item?.id === item?.ownerId ? 0.3 : 0.02);
    return item && planRestore(scene, item, isRenamed ? random.pick(item.kind === "vm" ? VM_NAMES : VOLUME_NAMES) : "");
  }),
  operation(TrashService.method.purgeFromTrash, 2, (scene) => {
    const item = pickAny(scene.random, listTrash(scene));
    return item && planPurge(scene, item);
  }),
];
