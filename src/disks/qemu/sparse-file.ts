/** A confined program cannot create files, so the node creates them for it. */
import { open } from "node:fs/promises";
import type { GuestUser } from "#runtime/qemu/host/confinement.ts";
import { withStorageErrors } from "./vm-disks.ts";

/** @throws BlixardError DISK_FULL */
export async function createSparseFile(path: string, sizeBytes: number, user: GuestUser | undefined): Promise<void> {
  await withStorageErrors(async () => {
    await using file = await open(path, "w", 0o600);
    await file.truncate(sizeBytes);
    if (user !== undefined) await file.chown(user.uid, user.gid);
  });
}
