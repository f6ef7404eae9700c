/** Backup targets in memory. Their work takes simulated time, and they can be out of reach. */
import type { Archive, ArchiveCall, StoredBackup } from "#backup/archive.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import type { SimulatedHost } from "#runtime/simulated/simulated-host.ts";

export interface SimulatedBackup extends StoredBackup {
  /** The content of each disk, by its name. */
  readonly contents: ReadonlyMap<string, number>;
}

/** A chunk that several backups share has rotted. */
export interface RottenChunk {
  readonly backupIds: Set<string>;
  /** A scrub reads it with the share that has this index. */
  readonly share: number;
  /** The backups of this VM or volume still have its content. Undefined: none has. */
  readonly stillIn?: string;
  isMarked?: boolean;
}

export interface SimulatedTargets {
  /** By the target's place, then by ID. */
  readonly places: Map<string, Map<string, SimulatedBackup>>;
  /** Calls fail with this, and transfers do in their middle. */
  fault: ErrorCode | undefined;
  durationOf: (work: "transfer" | "request" | "listing") => number;
  /** So many times, a backup has begun to write. */
  begunWrites: number;
  rot: RottenChunk[];
  /** The index of each share that a scrub has read. */
  readonly scrubbedShares: number[];
  /** Called when a backup is complete. */
  onWritten: (backup: SimulatedBackup) => void;
}

export function createSimulatedArchive(targets: SimulatedTargets, host: SimulatedHost, clock: Clock): Archive {
  function refuseDuringFault(): void {
    if (targets.fault !== undefined) throw new BlixardError(targets.fault, "the target has a fault");
  }

  async function reach(access: TargetAccess, { signal }: ArchiveCall): Promise<Map<string, SimulatedBackup>> {
    await clock.delay(targets.durationOf("request"), signal);
    // A full target can still be read, and its backups can be deleted.
    if (targets.fault !== "BACKUP_TARGET_FULL") refuseDuringFault();
    const backups = targets.places.get(placeOf(access));
    if (backups === undefined) throw new BlixardError("BACKUP_TARGET_UNAVAILABLE", "the target is gone");
    return backups;
  }

  async function get(access: TargetAccess, id: string, call: ArchiveCall): Promise<SimulatedBackup> {
    const backup = (await reach(access, call)).get(id);
    if (backup === undefined) throw new BlixardError("BACKUP_NOT_FOUND", `there is no backup ${id}`);
    return backup;
  }

  async function transferPart({ signal, onProgress }: ArchiveCall, index: number, count: number): Promise<void> {
    await clock.delay(targets.durationOf("transfer") / count, signal);
    onProgress?.({ doneBytes: index + 1, totalBytes: count, transferredBytes: index + 1 });
  }

  return {
    async prepare(access, call) {
      const isNew = !targets.places.has(placeOf(access));
      if (isNew && targets.fault === undefined) targets.places.set(placeOf(access), new Map());
      await reach(access, call);
      return { isNew };
    },
    async list(access, call) {
      const backups = [...(await reach(access, call)).values()].toSorted((left, right) => right.timeMs - left.timeMs);
      await clock.delay(targets.durationOf("listing"), call.signal);
      return { backups, unreadable: [] };
    },
    get,
    async write(access, { description, settings, parts }, call) {
      const earlier = (await reach(access, call)).get(description.id);
      if (earlier !== undefined) return earlier;
      targets.begunWrites++;
      const contents = new Map<string, number>();
      for (const [index, part] of parts.entries()) {
        await transferPart(call, index, parts.length);
        if (part.kind === "disk") contents.set(part.name, host.readPart(part));
      }
      refuseDuringFault();
      const sizes = { dataBytes: parts.length, readBytes: parts.length, addedBytes: parts.length, durationMs: 0 };
      const listed = parts.map(({ name, kind, sizeBytes }) => ({ name, kind, sizeBytes }));
      const backup = { ...description, ...sizes, settings, parts: listed, contents };
      const stored = (await reach(access, call)).getOrInsert(description.id, backup);
      if (stored === backup) targets.onWritten(backup);
      // A backup writes a marked chunk again, and reuses any other.
      targets.rot = targets.rot.filter(({ isMarked, stillIn }) => !isMarked || stillIn !== description.vmName);
      for (const { stillIn, backupIds } of targets.rot) if (stillIn === description.vmName) backupIds.add(backup.id);
      return stored;
    },
    async scrub(access, { share, suspectIds }, call) {
      await reach(access, call);
      await transferPart(call, 0, 1);
      const ids = [...(await reach(access, call)).keys()];
      if (share !== undefined) targets.scrubbedShares.push(share.index);
      for (const chunk of targets.rot) chunk.isMarked ||= chunk.share === share?.index;
      const isDamaged = (id: string): boolean =>
        targets.rot.some(({ backupIds, isMarked }) => backupIds.has(id) && (isMarked || suspectIds.includes(id)));
      const damaged = ids.filter(isDamaged).map((id) => ({ id, reason: "a chunk has the wrong checksum" }));
      return {
        readBytes: ids.length,
        damaged,
        intactIds: ids.filter((id) => suspectIds.includes(id) && !isDamaged(id)),
      };
    },
    async restore(access, { id, parts }, call) {
      const rotten = targets.rot.filter(({ backupIds }) => backupIds.has(id));
      for (const chunk of rotten) chunk.isMarked = true;
      if (rotten.length > 0) throw new BlixardError("BACKUP_DAMAGED", "a chunk has the wrong checksum");
      for (const [index, part] of parts.entries()) {
        await transferPart(call, index, parts.length);
        const content = (await get(access, id, call)).contents.get(part.name);
        if (content !== undefined) host.writePart(part, content);
      }
    },
    async delete(access, ids, call) {
      const backups = await reach(access, call);
      for (const id of ids) backups.delete(id);
    },
    async tryWriting(access, call) {
      await reach(access, call);
      refuseDuringFault();
    },
    async prune(access, call) {
      await reach(access, call);
      await transferPart(call, 0, 1);
      return { removedChunks: 0, freedBytes: 0, isComplete: true };
    },
    async removeIfEmpty(access, call) {
      if (targets.places.has(placeOf(access)) && (await reach(access, call)).size > 0) return { isRemoved: false };
      targets.places.delete(placeOf(access));
      return { isRemoved: true };
    },
  };
}

function placeOf({ location }: TargetAccess): string {
  return location.kind === "folder" ? location.path : `${location.bucket}/${location.prefix}`;
}
