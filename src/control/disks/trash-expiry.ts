/** Decides when a disk set leaves the trash. */
import type { Clock } from "#base/clock.ts";
import { type HasExpired, NOTHING_TO_KEEP, TRASH_MS } from "#model/disks/disk-set.ts";
import type { Logger } from "#telemetry/port.ts";
import { createExpiry } from "../loop/expiry.ts";

export function createTrashExpiry(clock: Clock, logger: Logger): HasExpired {
  const expiry = createExpiry(clock, logger);
  return ({ ownerId, expiryTimeMs }) => {
    if (expiryTimeMs === undefined) return false;
    if (expiryTimeMs <= NOTHING_TO_KEEP) return true;
    const subject = `the time of ${ownerId} in the trash`;
    return expiry({ subject, startTimeMs: expiryTimeMs - TRASH_MS, durationMs: TRASH_MS }) <= 0;
  };
}
