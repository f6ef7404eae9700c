/** Decides when a disk set leaves the trash. */
import { type HasExpired, TRASH_MS } from "../rules/disk-set.ts";
import type { Expiry } from "#control/loop/expiry.ts";

export function createTrashExpiry(remainingMs: Expiry): HasExpired {
  return ({ ownerId, expiry }) => {
    if (expiry?.state !== "kept") return expiry !== undefined;
    const subject = `the time of ${ownerId} in the trash`;
    return remainingMs({ subject, startTimeMs: expiry.timeMs - TRASH_MS, durationMs: TRASH_MS }) <= 0;
  };
}
