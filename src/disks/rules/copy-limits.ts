/**
 * Says how much a VM's node may make another node store, for a copy or for a move. Pure.
 *
 * The sender is not trusted, so the limits come from the store, in the receiver's assignment. Each disk may have the size
 * that the store has reserved. A snapshot can take as much again, so their number is limited too. The store hears of a
 * snapshot from the sender's report, which proves nothing. So a server records each request before it passes it on.
 */
import type { CopyLimits, RequestedSnapshots, VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmRequest } from "#model/vm/vm.ts";
import { MAXIMUM_SNAPSHOTS } from "./vm-snapshot.ts";

export interface DiskLimit {
  readonly sizeBytes: number;
  readonly snapshotCount: number;
}

/** Returns the limit of the disk with this name. */
export type DiskLimits = (disk: string) => DiskLimit;

/** This applies if the store cannot know what the VM has. */
export const UNKNOWN_DISK_LIMIT: DiskLimit = { sizeBytes: Infinity, snapshotCount: MAXIMUM_SNAPSHOTS };

/** The tables of a qcow2 file take far less than this share of its data, and these bytes. */
const TABLES_SHARE = 1 / 16;
const TABLES_BYTES = 64 * 2 ** 20;

/** The file of a disk takes at most this much space. */
export function maximumFileBytes({ sizeBytes, snapshotCount }: DiskLimit): number {
  return (1 + snapshotCount) * sizeBytes * (1 + TABLES_SHARE) + TABLES_BYTES;
}

/** Undefined: the store may have missed a snapshot, or has forgotten that a disk has grown. */
export function peakSnapshotCountOf({ requestedSnapshots, recoveryTimeMs }: VmPlacement): number | undefined {
  return recoveryTimeMs === undefined ? requestedSnapshots?.peakCount : undefined;
}

/** @param request is that of the VM's own node */
export function copyLimitsOf(placement: VmPlacement, { imageDiskBytes }: VmRequest): CopyLimits | undefined {
  const snapshotCount = peakSnapshotCountOf(placement);
  return snapshotCount === undefined ? undefined : { rootBytes: imageDiskBytes, snapshotCount };
}

export function diskLimitOf({ spec, copyLimits }: Pick<VmAssignment, "spec" | "copyLimits">, disk: string): DiskLimit {
  if (copyLimits === undefined) return UNKNOWN_DISK_LIMIT;
  const { rootBytes, snapshotCount } = copyLimits;
  const sizeBytes = disk === "root" ? rootBytes : (spec.disks.find(({ name }) => name === disk)?.sizeBytes ?? 0);
  return { sizeBytes, snapshotCount };
}

export function requestedSnapshotsOf(names: readonly string[]): RequestedSnapshots {
  const kept = names.slice(-MAXIMUM_SNAPSHOTS);
  return { names: kept, peakCount: kept.length };
}

/**
 * A user asks for a snapshot, which raises the peak by one at most.
 * @param reported are the node's snapshots. Older disks bring deleted ones back, so they count as far as the peak has room
 */
export function withSnapshot(
  before: RequestedSnapshots,
  name: string,
  reported: readonly string[],
): RequestedSnapshots {
  const known = [...new Set([...before.names, ...reported])].slice(0, before.peakCount);
  const { names, peakCount } = requestedSnapshotsOf([...new Set([...known, name])]);
  return { names, peakCount: Math.max(before.peakCount, peakCount) };
}

export function withoutSnapshot(before: RequestedSnapshots, name: string): RequestedSnapshots {
  return { ...before, names: before.names.filter((each) => each !== name) };
}
