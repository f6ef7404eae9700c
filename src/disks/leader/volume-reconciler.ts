/** Keeps the files of detached volumes on enough nodes, and lets the nodes delete the others. */
import { volumeCopyMissing, volumeSize } from "#gen/telemetry/metrics.ts";
import { hasSameContent } from "#base/same-content.ts";
import { TRASH } from "#kinds/kind.ts";
import { statusOfVolume, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { volumesOf } from "../rules/vm-volumes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { toVolumeWrite, versionedVolume } from "#store/writes/placement-write.ts";
import type { GaugeCell, Telemetry } from "#telemetry/port.ts";
import type { Expiry } from "#control/loop/expiry.ts";
import {
  outcomeOfBatch,
  planEach,
  type ReconcilePass,
  type Reconciler,
  type ReconcilerOptions,
} from "#control/loop/reconciler.ts";
import { placementSnapshot } from "#control/scheduler/placement-snapshot.ts";
import { type FreeSpace, planVolume } from "./plan-volumes.ts";
import { createTrashExpiry } from "./trash-expiry.ts";

export function createVolumeReconciler(
  { placements, clock, telemetry }: ReconcilerOptions,
  expiry: Expiry,
): Reconciler {
  const hasExpired = createTrashExpiry(expiry);
  const gauges = createVolumeGauges(telemetry);
  return {
    name: "volume",
    kinds: [volumeKind.name],
    termEnded: gauges.clear,
    async reconcile(pass) {
      const { term, view } = pass;
      let free: FreeSpace | undefined;
      const writes = await planEach(pass, [...scopeOf(pass, gauges.ids())], (id) => {
        const volume = view().objectById(volumeKind, id);
        gauges.follow(view(), id, volume);
        if (volume === undefined) return [];
        const after = planVolume(view(), volume, () => (free ??= freeSpaceOf(view())), clock.now(), hasExpired);
        if (hasSameContent(after, volume)) return [];
        return toVolumeWrite({ before: versionedVolume(view(), volume), after });
      });
      return outcomeOfBatch("changed", await placements.apply(term, writes));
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
  const vms = [...vmIds].flatMap((vmId) => view().vm(vmId) ?? []);
  return new Set([...objectIds, ...vms.flatMap(volumesOf).map(({ volume }) => volume.id)]);
}

function freeSpaceOf(view: StoreView): FreeSpace {
  const { nodes } = placementSnapshot(view, [], Number.POSITIVE_INFINITY);
  return new Map(nodes.map(({ id, capacity, allocated }) => [id, capacity.diskBytes - allocated.diskBytes]));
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
