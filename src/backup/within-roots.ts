/** Keeps folder targets below the roots that this node's administrator has named, and out of each other. */
import { lstat } from "node:fs/promises";
import { dirname } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { succeeds, unlessAborted } from "#base/waiting.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import type { Archive } from "./archive.ts";
import { openTargetFolder } from "./stores/folder-store.ts";
import { nestedTarget, TARGET_FILE } from "./stores/object-store.ts";

export interface FolderRoots {
  /** Absolute. */
  readonly roots: readonly string[];
  /** The path contains no links. */
  readonly dataDirectory: string;
}

/** Methods also throw BlixardError BACKUP_TARGET_REFUSED, and `prepare` throws BACKUP_TARGET_TAKEN. */
export function withinRoots(archive: Archive, roots: FolderRoots): Archive {
  /** A file system that hangs then keeps only one thread of the daemon. */
  const searches = createSlots(1);

  function checked<Rest extends unknown[], T>(method: (target: TargetAccess, ...rest: Rest) => Promise<T>) {
    return async (target: TargetAccess, ...rest: Rest): Promise<T> => {
      if (target.location.kind === "folder") requireRoot(target.location.path, roots);
      return method(target, ...rest);
    };
  }

  return {
    prepare: checked(async (target, call) => {
      const { location } = target;
      // The worker sees only the target's own folder.
      const lookAbove = async (): Promise<void> => {
        if (location.kind !== "folder") return;
        const search = searches.run(call.signal, () => refuseTargetAbove(location.path));
        await unlessAborted(search, call.signal);
      };
      await lookAbove();
      const result = await archive.prepare(target, call);
      // Another request may have made one meanwhile.
      await lookAbove();
      return result;
    }),
    list: checked((target, call) => archive.list(target, call)),
    get: checked((target, id, call) => archive.get(target, id, call)),
    write: checked((target, request, call) => archive.write(target, request, call)),
    restore: checked((target, request, call) => archive.restore(target, request, call)),
    delete: checked((target, ids, call) => archive.delete(target, ids, call)),
    prune: checked((target, call) => archive.prune(target, call)),
  };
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

async function refuseTargetAbove(path: string): Promise<void> {
  for (let above = dirname(path); above !== "/"; above = dirname(above)) {
    // The worker reports a folder that cannot be used.
    await using folder = await openTargetFolder(above).catch(() => undefined);
    if (folder !== undefined && (await succeeds(folder.at(TARGET_FILE, (file) => lstat(file)))))
      throw nestedTarget(path, "lies in");
  }
}
