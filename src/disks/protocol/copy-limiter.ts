/** Refuses the requests of a sender that would make a copy larger than the store allows (`rules/copy-limits.ts`). */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { type DiskLimit, type DiskLimits, maximumFileBytes } from "../rules/copy-limits.ts";
import { isSnapshotTag } from "../rules/vm-snapshot.ts";

/** Each method takes the name of a file, and throws BlixardError QUOTA_EXCEEDED. */
export interface CopyLimiter {
  requireSize(file: string, sizeBytes: number): Promise<void>;
  /** @param tags are those that the file has already */
  requireSnapshot(file: string, tag: string, tags: readonly string[]): Promise<void>;
  /** A server that is ended during a write leaves unused clusters behind, and the sender can repeat that. */
  requireSpace(file: string, usedBytes: number): Promise<void>;
}

/** The sender may have heard of a user's request first. Its guest may be halted meanwhile. */
const PATIENCE_MS = 5_000;
const POLL_MS = 20;

/** @param isOver says whether the session has ended. A failover must not wait for its request */
export function createCopyLimiter(limits: DiskLimits, clock: Clock, isOver: () => boolean): CopyLimiter {
  async function refuseExcess(file: string, findExcess: (limit: DiskLimit) => string | undefined): Promise<void> {
    // The file of an arriving volume has a suffix.
    const [disk = file] = file.split(".");
    const untilMs = clock.monotonicMs() + PATIENCE_MS;
    for (let excess; (excess = findExcess(limits(disk))) !== undefined; await clock.delay(POLL_MS)) {
      if (isOver() || clock.monotonicMs() >= untilMs)
        throw new BlixardError("QUOTA_EXCEEDED", `the copy of disk ${disk} ${excess}`);
    }
  }

  return {
    requireSize: (file, wantedBytes) =>
      refuseExcess(file, ({ sizeBytes }) =>
        wantedBytes > sizeBytes
          ? `cannot have ${approximateSize(wantedBytes)}, because the cluster has reserved ${approximateSize(sizeBytes)} for it`
          : undefined,
      ),
    async requireSnapshot(file, tag, tags) {
      // The other tags belong to this host's older disks, and do not count.
      if (!isSnapshotTag(tag)) throw new BlixardError("INVALID_ARGUMENT", `${tag} is not the tag of a VM's snapshot`);
      await refuseExcess(file, ({ snapshotCount }) =>
        tags.filter(isSnapshotTag).length >= snapshotCount
          ? `cannot have another snapshot, because users have asked the cluster for only ${snapshotCount}`
          : undefined,
      );
    },
    requireSpace: (file, usedBytes) =>
      refuseExcess(file, (limit) =>
        // The file may also hold this host's older disks.
        usedBytes > maximumFileBytes({ ...limit, snapshotCount: limit.snapshotCount + 1 })
          ? `takes ${approximateSize(usedBytes)}, which is more than its size and its snapshots explain`
          : undefined,
      ),
  };
}
