/**
 * Says which data a user has agreed to delete, or to take from a program. Pure.
 *
 * A flag without names accepts what the first plan lists, and the stored apply has only these names. Otherwise, the flag
 * would also cover what later plans of the same apply find, which the user has never seen.
 */
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";

export type ConsentFields = Pick<ApplyHeader, "deleteDisks" | "deleteData" | "swapVolumes" | "leaveData">;

export const NO_CONSENT: ConsentFields = { deleteDisks: false, deleteData: [], swapVolumes: false, leaveData: [] };

/** The owner of data is a volume, or a VM with disks of its own. */
export interface Consent {
  mayDelete(owner: ObjectName): boolean;
  mayLeave(owner: ObjectName): boolean;
}

export function consentOf({ deleteDisks, deleteData, swapVolumes, leaveData }: ConsentFields): Consent {
  function covering(isForAll: boolean, given: readonly string[]): (owner: ObjectName) => boolean {
    const names = new Set(given);
    return (owner) => (names.size === 0 ? isForAll : names.has(owner.name) || names.has(pathOf(owner)));
  }
  return { mayDelete: covering(deleteDisks, deleteData), mayLeave: covering(swapVolumes, leaveData) };
}

/** Returns the consent to exactly this. The flags are set too, because a leader of 0.2.0 knows only those. */
export function consentTo(deleted: readonly ObjectName[], left: readonly ObjectName[]): ConsentFields {
  const [deleteData = [], leaveData = []] = [deleted, left].map((owners) => [...new Set(owners.map(pathOf))]);
  return { deleteDisks: deleteData.length > 0, deleteData, swapVolumes: leaveData.length > 0, leaveData };
}
