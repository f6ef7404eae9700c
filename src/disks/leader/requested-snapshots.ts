/** Keeps the store's record of the snapshots that users have asked for. `rules/copy-limits.ts` says why. */
import type { Clock } from "#base/clock.ts";
import { toBlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { hasFeature } from "#model/cluster/rolling-upgrade.ts";
import type { RequestedSnapshots, VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { PlacementRepository } from "#store/repositories/placement-repository.ts";
import { requestedSnapshotsOf, withoutSnapshot, withSnapshot } from "../rules/copy-limits.ts";
import { olderDisksOf } from "../rules/vm-disk-sets.ts";
import { MAXIMUM_SNAPSHOTS, type SnapshotChange } from "../rules/vm-snapshot.ts";

/** Records the change, and passes it on with `send`. @throws BlixardError STORE_*; errors of `send` */
export type RecordSnapshot = <T>(vmId: string, change: SnapshotChange, send: () => Promise<T>) => Promise<T>;

interface RecordOptions {
  readonly repository: Pick<PlacementRepository, "change">;
  readonly cache: Pick<WatchCache, "snapshot">;
  readonly clock: Pick<Clock, "now">;
}

export function createSnapshotRecorder({ repository, cache, clock }: RecordOptions): RecordSnapshot {
  const update = (vmId: string, change: (before: RequestedSnapshots) => RequestedSnapshots) =>
    repository.change(vmId, (placement) => {
      const { requestedSnapshots: before } = placement;
      return before && { placement: { ...placement, requestedSnapshots: change(before) }, timeMs: clock.now() };
    });

  return async (vmId, { kind, name }, send) => {
    const reported = (): readonly string[] => cache.snapshot().vm(vmId)?.status.snapshots ?? [];
    const add = () => update(vmId, (before) => withSnapshot(before, name, reported()));
    // A name that stays only lets the peak grow earlier.
    const remove = () => succeeds(update(vmId, (before) => withoutSnapshot(before, name)));
    const isUnrecorded = kind === "create" && (await add()) === undefined;
    const answer = await send().catch(async (error: unknown) => {
      const { fault, code } = toBlixardError(error);
      const isAbsent = fault === "user" && code !== "SNAPSHOT_NAME_TAKEN" && code !== "CANCELLED";
      if (kind === "create" && isAbsent) await remove();
      throw error;
    });
    // The leader may have begun the record meanwhile, from a report without this snapshot.
    if (isUnrecorded) await succeeds(add());
    if (kind === "delete") await remove();
    return answer;
  };
}

/** Returns the record with which a VM is placed for the first time. */
export function firstRequestedSnapshots(view: Pick<StoreView, "nodes">): RequestedSnapshots | undefined {
  return doAllServersRecord(view) ? requestedSnapshotsOf([]) : undefined;
}

/** A VM from before there were such records gets one from its node's report, which is believed this once. Pure. */
export function followRequestedSnapshots(
  view: Pick<StoreView, "nodes">,
  { placement, status }: Pick<Vm, "status"> & { readonly placement: VmPlacement },
): VmPlacement {
  const hasRecord = placement.requestedSnapshots !== undefined;
  if (!doAllServersRecord(view)) return hasRecord ? { ...placement, requestedSnapshots: undefined } : placement;
  // A node has certainly read the snapshots when its guest runs.
  if (hasRecord || status.state !== "running") return placement;
  const reported = requestedSnapshotsOf(status.snapshots);
  // Nobody reports the snapshots of older disks.
  const peakCount = olderDisksOf(placement).length > 0 ? MAXIMUM_SNAPSHOTS : reported.peakCount;
  return { ...placement, requestedSnapshots: { ...reported, peakCount } };
}

/** The view keeps its list of nodes until one changes, and each VM asks. */
const answers = new WeakMap<object, boolean>();

/** Agents do not count, because a stolen one could end the limits by claiming an old release. */
function doAllServersRecord(view: Pick<StoreView, "nodes">): boolean {
  const nodes = view.nodes();
  return answers.getOrInsertComputed(nodes, () =>
    nodes.every((node) => !node.server || node.removed || hasFeature(node, "copyLimits")),
  );
}
