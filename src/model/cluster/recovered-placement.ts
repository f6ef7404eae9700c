/** Says what a placement is still worth after the store has gone back to a snapshot. Pure. */
import {
  assumeComplete,
  type Cause,
  type DiskSet,
  isRestorable,
  type TrashExpiry,
  isPurged,
} from "#disks/rules/disk-set.ts";
import { allowWritesAlone } from "#disks/rules/disk-copy.ts";
import { changeDisksOn, retireDisksOn } from "#disks/rules/vm-disk-sets.ts";
import { callOffMigration } from "../vm/vm-migration.ts";
import type { VmPlacement } from "../vm/vm-placement.ts";
import { isLeaving, withoutMissingMark } from "#disks/rules/vm-volumes.ts";

/**
 * The store may lack that a copy or a move has ended, and also that its set has become complete. A guest may have run on
 * any set since, so their nodes have to report that again.
 * @param expiry is that of a deleted VM. Its sets get it only when its volumes have left
 */
export function distrustRecovered(placement: VmPlacement, cause: Cause, expiry?: TrashExpiry): VmPlacement {
  const { reason, timeMs } = cause;
  const doubt = { reason: `${reason}, and the copy may be incomplete`, timeMs };
  const kept = placement.diskSets
    .filter(({ state }) => state === "receiving")
    .reduce((before, { nodeId }) => keepAsOlder(before, nodeId, doubt), placement);
  const ended = callOffMigration(allowWritesAlone(kept, cause), reason, timeMs);
  const goesToTrash = expiry?.state === "kept";
  const isUncertain = (set: DiskSet): boolean =>
    isRestorable(set) || (set.expiry === undefined ? goesToTrash : !isPurged(set));
  const diskSets = ended.diskSets.map((set) => (isUncertain(set) ? { ...set, hasRun: false } : set));
  const volumes = ended.volumes.map((disk) =>
    isLeaving(disk) ? withoutMissingMark({ ...disk, volume: { ...disk.volume, isRecovered: true } }) : disk,
  );
  return { ...ended, diskSets, volumes, recoveryTimeMs: timeMs };
}

function keepAsOlder(placement: VmPlacement, nodeId: string, cause: Cause): VmPlacement {
  const filled = changeDisksOn(placement, nodeId, (set) => assumeComplete(set, cause));
  return retireDisksOn(filled, nodeId, cause);
}
