import { resolve } from "node:path";
import type { Archive } from "#backup/archive.ts";
import { createFolderAccess } from "#backup/folder-access.ts";
import { withinRoots } from "#backup/within-roots.ts";
import { createArchive } from "#backup/worker-archive.ts";
import { resolveThroughLinks } from "#config/paths.ts";
import type { StartEnvironment } from "../node-environment.ts";

/** Reads and writes targets in a worker process, and folders only where this node may keep backups. */
export function createNodeArchive({ config, clock, telemetry, tools, runDirectory }: StartEnvironment): Archive {
  const folders = createFolderAccess(clock);
  const archive = createArchive({ clock, folders, tasks: telemetry.tasks, tools, runDir: resolve(runDirectory) });
  const dataDirectory = resolveThroughLinks(config.node.dataDir);
  return withinRoots(archive, { roots: config.backup.folderRoots, dataDirectory }, folders);
}
