/** Brings volumes to the VMs that want them and back, keeps the copies of detached ones, and empties the trash. */
import { volumeCopyMissing, volumeSize } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { flatMapInTurns } from "#base/turns.ts";
import { nameOf, TRASH } from "#kinds/kind.ts";
import { statusOfVolume, volumeKind, type VolumeObject } from "#kinds/volume.ts";
import { replaceVolumeDisk } from "#kinds/volume-changes.ts";
import { currentDiskCopy } from "#model/vm/disk-copy.ts";
import { volumeDisksOf } from "#model/vm/vm-volumes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { DiskCopyRepository, DiskCopyRequest } from "#store/repositories/disk-copy-repository.ts";
import type { VolumeRepository, VolumeWrite } from "#store/repositories/volume-repository.ts";
import type { GaugeCell, Telemetry } from "#telemetry/port.ts";
import { outcomeOfBatch, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";
import { placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { type FreeSpace, planVolume } from "./plan-volumes.ts";

export interface VolumeReconcilerOptions {
  readonly volumes: Pick<VolumeRepository, "apply">;
  readonly diskCopies: Pick<DiskCopyRepository, "change">;
  readonly clock: Pick<Clock, "now">;
  readonly telemetry: Telemetry;
}

export function createVolumeReconciler({ volumes, diskCopies, clock, telemetry }: VolumeReconcilerOptions): Reconciler {
  const gauges = createVolumeGauges(telemetry);
  /** IDs of volumes that had to wait for another one of their VM. Its write, or what prevents that, starts the next pass. */
  let postponed = new Set<string>();
  return {
    name: "volume",
    kinds: [volumeKind.name],
    termEnded: gauges.clear,
    async reconcile(pass) {
      const { term, view, turns } = pass;
      let free: FreeSpace | undefined;
      const plans = await flatMapInTurns([...scopeOf(pass, gauges.ids()).union(postponed)], turns, (id) => {
        const volume = view().objectById(volumeKind, id);
        gauges.follow(view(), id, volume);
        return volume === undefined ? [] : planWrite(view(), volume, () => (free ??= freeSpaceOf(view())), clock.now());
      });
      for (const plan of plans) if ("change" in plan) await diskCopies.change(plan, { signal: term.signal });
      // A transaction can write the record of a VM only once.
      const byRecord = Map.groupBy(
        plans.filter((plan) => "before" in plan),
        ({ vm, before }) => vm?.after.id ?? before,
      );
      postponed = new Set(
        byRecord.values().flatMap((writes) => writes.slice(1).map(({ before }) => before.value.metadata.id)),
      );
      return outcomeOfBatch(
        "changed",
        await volumes.apply(term, [...byRecord.values().flatMap((writes) => writes.slice(0, 1))]),
      );
    },
  };
}

function scopeOf(
  { view, vmIds, objectIds, nodesChanged }: ReconcilePass,
  known: Iterable<string>,
): ReadonlySet<string> {
  if (vmIds === undefined || objectIds === undefined || nodesChanged) {
    return new Set([
      ...known,
      ...view()
        .objects(volumeKind)
        .map(({ metadata }) => metadata.id),
    ]);
  }
  const specs = vmIds.values().flatMap((vmId) => [view().intents.get(vmId)?.value.spec ?? { disks: [] }]);
  return new Set([...objectIds, ...specs.flatMap(volumeDisksOf).map(({ volume }) => volume.id)]);
}

function freeSpaceOf(view: StoreView): FreeSpace {
  const { nodes } = placementSnapshot(view, [], Number.POSITIVE_INFINITY);
  return new Map(nodes.map(({ id, capacity, allocated }) => [id, capacity.diskBytes - allocated.diskBytes]));
}

function planWrite(
  view: StoreView,
  value: VolumeObject,
  free: () => FreeSpace,
  timeMs: number,
): readonly (VolumeWrite | DiskCopyRequest)[] {
  const { volume: after, user, disk } = planVolume(view, value, free, timeMs);
  const before = { value, modRevision: view.objectRevision(nameOf(volumeKind, value)) ?? 0n };
  const stored = user && view.intents.get(user.vm.intent.id);
  if (user === undefined || stored === undefined) return after === value ? [] : [{ before, after }];
  if (after === value && disk === user.disk) return [];
  const { id: vmId } = stored.value;
  const next = disk === user.disk ? stored.value : replaceVolumeDisk(stored.value, value.metadata.id, disk);
  const placement = view.placements.get(vmId);
  const copy = currentDiskCopy(placement?.value);
  if (copy !== undefined && next.spec.diskCopies === 1) {
    // A VM with one copy does not tell the store before it writes without the other.
    const reason = `volume ${value.metadata.name} was detached`;
    return [
      { vmId, nodeId: copy.fromNodeId, change: { kind: "ended", epoch: placement?.value.epoch ?? 0, reason }, timeMs },
    ];
  }
  // The volume is written too, so that the next pass looks at it even if the VM no longer names it.
  return [{ before, after: after && { ...after }, vm: { before: stored, placement, after: next } }];
}

function createVolumeGauges({ metrics }: Telemetry) {
  const cells = new Map<string, { readonly size: GaugeCell; readonly missing: GaugeCell }>();

  function remove(id: string): void {
    cells.get(id)?.size.remove();
    cells.get(id)?.missing.remove();
    cells.delete(id);
  }

  return {
    ids: () => cells.keys(),
    follow(view: StoreView, id: string, volume: VolumeObject | undefined): void {
      if (volume === undefined || volume.metadata.project === TRASH) return remove(id);
      const { name, project } = volume.metadata;
      const attributes = { "blixard.volume.name": name, "blixard.project.name": project };
      const { size, missing } = cells.getOrInsertComputed(id, () => ({
        size: metrics.bind(volumeSize, attributes),
        missing: metrics.bind(volumeCopyMissing, attributes),
      }));
      const { nodeIds, hasAllCopies } = statusOfVolume(view, volume);
      size.set(Number(volume.spec.sizeBytes));
      missing.set(hasAllCopies ? 0 : volume.spec.copies - nodeIds.filter((each) => view.node(each)?.alive).length);
    },
    clear: (): void => {
      for (const id of cells.keys()) remove(id);
    },
  };
}
