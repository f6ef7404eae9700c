/** Where this node may keep backups. */
import type { FolderRoots } from "#backup/within-roots.ts";
import { resolveThroughLinks } from "#config/paths.ts";
import type { Config } from "#config/schema.ts";

export function backupRootsOf({ backup, node }: Config): FolderRoots {
  return { roots: backup.folderRoots, dataDirectory: resolveThroughLinks(node.dataDir) };
}
