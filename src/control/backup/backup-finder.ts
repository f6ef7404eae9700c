/** Finds backups in the store's copy of the lists, and reads the targets where that is not enough. */
import { create } from "@bufbuild/protobuf";
import { type Backup, type BackupReference, BackupReferenceSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { atMost } from "#base/waiting.ts";
import { isOfVolume } from "#kinds/declared/backup/backup-records.ts";
import { accessOf } from "#kinds/declared/backup/backup-target.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { BackupCatalog } from "./backup-catalog.ts";
import type { BackupEnvironment } from "./backup-environment.ts";
import {
  backupNotFound,
  chooseNewest,
  findBackup,
  findTarget,
  findTargets,
  findUnreadableRival,
  isOnlyVolumeName,
  listBackups,
  listUnreadable,
} from "./find-backup.ts";
import { readSettings } from "./plan-restore.ts";

export type BackupFinder = ReturnType<typeof createFinder>;

interface FinderOptions extends Pick<BackupEnvironment, "archive" | "cache" | "clock"> {
  readonly catalog: BackupCatalog;
}

interface Search {
  readonly project: string;
  readonly signal: AbortSignal;
  readonly backup?: BackupReference | undefined;
}

export function createFinder({ archive, cache, catalog, clock }: FinderOptions) {
  const view = (): StoreView => cache.snapshot();

  async function refresh(project: string, name: string, signal: AbortSignal, patienceMs?: number) {
    const problems = findTargets(view(), project, name).map(async (target) => {
      const done = catalog.refresh(target, signal).then(() => true);
      const isDone = await (patienceMs === undefined ? done : atMost(clock, patienceMs, done));
      const { problem = "", unreadable = [] } = view().backups.listings.get(target.metadata.id) ?? {};
      const why = isDone ? problem : "it is still being read";
      const texts = [
        ...(why ? [`its list may be out of date: ${why}`] : []),
        ...unreadable.map((text) => `backup ${text}`),
      ];
      return texts.map((text) => `target ${target.metadata.name}: ${text}`);
    });
    return (await Promise.all(problems)).flat();
  }

  async function find({ project, signal, backup = create(BackupReferenceSchema) }: Search): Promise<Backup> {
    // Only the target knows which backup of a VM is the newest.
    const isKnown = findTargets(view(), project, backup.target).some(({ metadata }) =>
      view().backups.inTargets.get(metadata.id)?.has(backup.name),
    );
    const problems = isKnown ? [] : await refresh(project, backup.target, signal);
    const unreadable = listUnreadable(view(), project, backup.target).find(({ id }) => id === backup.name);
    // Only the target has the exact error.
    if (unreadable !== undefined) await read(unreadable, unreadable.id, signal);
    return requireNewest(findBackup(view(), project, backup, problems), backup, signal);
  }

  /** Finds the newest backup that has this volume, whichever VM had it. */
  async function findWithVolume(
    { project, signal, backup = create(BackupReferenceSchema) }: Search,
    name: string,
  ): Promise<Backup> {
    const problems = await refresh(project, backup.target, signal);
    let candidates = listBackups(view(), project, backup.target).filter(({ disks }) =>
      disks.some((disk) => disk.name === name),
    );
    for (;;) {
      const found = chooseNewest(candidates, backup.time);
      if (found === undefined) throw backupNotFound(view(), project, { ...backup, name }, problems);
      // The list does not tell a volume from a VM's own disk with the same name.
      const { volumes } = readSettings(await read(found, found.id, signal));
      if (volumes.some((volume) => volume.name === name)) return requireNewest(found, backup, signal);
      candidates = candidates.filter(({ vmId }) => vmId !== found.vmId);
    }
  }

  /**
   * A volume has backups of its own only while no VM's backup has it. So its name stands for the newest one of either sort.
   * @param volume the only one to restore. Empty: all that the backup has
   */
  async function findForRestore(search: Search, volume: string): Promise<{ backup: Backup; volume: string }> {
    const name = search.backup?.name ?? "";
    if (name === "" && volume !== "") return { backup: await findWithVolume(search, volume), volume };
    const named = await find(search).catch((error: unknown) => {
      if (!isOnlyVolumeName(listBackups(view(), search.project, search.backup?.target ?? ""), name)) throw error;
    });
    const isOfName = named === undefined || (isOfVolume(named) && named.id !== name);
    return isOfName
      ? { backup: await findWithVolume(search, name), volume: volume || name }
      : { backup: named, volume };
  }

  async function requireNewest(found: Backup, backup: BackupReference, signal: AbortSignal): Promise<Backup> {
    const rival = findUnreadableRival(view(), backup, found);
    if (rival === undefined) return found;
    await read(rival, rival.id, signal).catch((cause: unknown) => {
      const message = `the newest backup of ${found.vm} may be ${rival.id}, which cannot be read`;
      const hint = `To use the newest one that can be read, give its ID: ${found.id}.`;
      throw new BlixardError(toBlixardError(cause).code, message, { cause, hint });
    });
    throw new BlixardError("BACKUP_NOT_FOUND", `the newest backup of ${found.vm} may be one that is not listed`, {
      hint: `\`blixard backup target get ${rival.target}\` says why. To use the newest listed one, give its ID: ${found.id}.`,
    });
  }

  function read({ project, target }: Pick<Backup, "project" | "target">, id: string, signal: AbortSignal) {
    return archive.get(accessOf(findTarget(view(), project, target).spec, project), id, { signal });
  }

  return { find, findForRestore, findWithVolume, read, refresh };
}
