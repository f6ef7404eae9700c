/** Decides when a disk set leaves the trash. */
import { type HasExpired, periodInTrash } from "../rules/disk-set.ts";
import type { Expiry } from "#control/loop/expiry.ts";

export function createTrashExpiry(remainingMs: Expiry): HasExpired {
  return ({ ownerId, expiry }) => {
    if (expiry?.state !== "kept") return expiry !== undefined;
    return remainingMs(periodInTrash(ownerId, expiry.timeMs)) <= 0;
  };
}
