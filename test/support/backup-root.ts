/** The root below which the nodes of a test may have folder targets. It is removed when the test's process ends. */
import { randomUUID } from "node:crypto";
import { realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** It does not exist until a target is created. */
export const BACKUP_ROOT = join(realpathSync(tmpdir()), `blixard-backups-${randomUUID().slice(0, 8)}`);

process.once("exit", () => rmSync(BACKUP_ROOT, { recursive: true, force: true }));

export function newTargetFolder(): string {
  return join(BACKUP_ROOT, randomUUID().slice(0, 8));
}
