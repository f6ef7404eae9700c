/**
 * Keeps folder targets below the roots that this node's administrator has named, and out of each other. It also
 * removes the folder of a cleared target, unless that is a root.
 *
 * The roots are in the node's configuration, so no call of the API can widen them.
 */
import { BlixardError } from "#base/errors.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import { adaptTargets, type Archive, type ArchiveCall } from "./archive.ts";
import type { FolderAccess } from "./folder-access.ts";

export interface FolderRoots {
  /** Absolute. */
  readonly roots: readonly string[];
  /** The path contains no links. */
  readonly dataDirectory: string;
}

/** Methods also throw BlixardError BACKUP_TARGET_REFUSED, and `prepare` throws BACKUP_TARGET_TAKEN. */
export function withinRoots(archive: Archive, roots: FolderRoots, folders: FolderAccess): Archive {
  /** The worker sees only the target's own folder. */
  async function lookAbove({ location, project }: TargetAccess, { signal }: ArchiveCall): Promise<void> {
    if (location.kind !== "folder") return;
    await folders.refuseTargetAbove({ path: location.path, project, signal });
  }

  const prepare: Archive["prepare"] = async (target, call) => {
    await lookAbove(target, call);
    const result = await archive.prepare(target, call);
    // Another request may have made one meanwhile.
    await lookAbove(target, call);
    return result;
  };

  const removeIfEmpty: Archive["removeIfEmpty"] = async (target, call) => {
    const { location, project } = target;
    if (location.kind !== "folder" || roots.roots.includes(location.path)) return archive.removeIfEmpty(target, call);
    const folder = { path: location.path, project, signal: call.signal };
    // After an earlier call, a worker would miss the folder.
    if (await folders.removeEmpty(folder)) return { isRemoved: true };
    const result = await archive.removeIfEmpty(target, call);
    if (result.isRemoved) await folders.removeEmpty(folder);
    return result;
  };
  return adaptTargets({ ...archive, prepare, removeIfEmpty }, (target) => {
    if (target.location.kind === "folder") requireRoot(target.location.path, roots);
    return target;
  });
}

/** Comparing the texts is enough, because the store follows no link in a target's path. */
function requireRoot(path: string, { roots, dataDirectory }: FolderRoots): void {
  const isUsable = (root: string): boolean => !contains(root, dataDirectory) && !contains(dataDirectory, root);
  const above = roots.filter((root) => contains(root, path));
  if (above.some(isUsable)) return;
  const usable = roots.filter(isUsable);
  const message =
    above.length === 0
      ? `${path} is not below a root for backups`
      : `the root ${above[0]} cannot be used for backups, because it overlaps the node's data directory`;
  const choose = usable.length === 0 ? "" : `Use a folder below ${usable.join(" or ")}. `;
  throw new BlixardError("BACKUP_TARGET_REFUSED", message, {
    hint: `${choose}An administrator can name other roots in \`backup.folder_roots\` of each node's configuration.`,
  });
}

function contains(outer: string, inner: string): boolean {
  return outer === "/" || `${inner}/`.startsWith(`${outer}/`);
}
