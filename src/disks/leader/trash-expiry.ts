/** Decides when a disk set leaves the trash. */
import { type HasExpired, NOTHING_TO_KEEP, TRASH_MS } from "../rules/disk-set.ts";
import type { Expiry } from "#control/loop/expiry.ts";

export function createTrashExpiry(expiry: Expiry): HasExpired {
  return ({ ownerId, expiryTimeMs }) => {
    if (expiryTimeMs === undefined) return false;
    if (expiryTimeMs <= NOTHING_TO_KEEP) return true;
    const subject = `the time of ${ownerId} in the trash`;
    return expiry({ subject, startTimeMs: expiryTimeMs - TRASH_MS, durationMs: TRASH_MS }) <= 0;
  };
}
