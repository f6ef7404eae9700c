/** The other half of send-guest.ts: a QEMU that waits for the memory and the disks of a guest. */
import { chown, mkdir } from "node:fs/promises";
import type { Socket } from "node:net";
import { join } from "node:path";
import { removeTree } from "#process/foreign-folder.ts";
import type { GuestUser } from "../host/confinement.ts";
import { connectToQemu } from "../monitor/qemu-socket.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { withStorageErrors } from "../disks/vm-disks.ts";

/** Only here may QEMU create sockets. */
const DIRECTORY = "arrival";
const MEMORY = "memory.sock";
const DISKS = "disks.sock";

/** @param guestDirectory QEMU's working directory */
export async function makeArrivalDirectory(guestDirectory: string, user: GuestUser | undefined): Promise<void> {
  await withStorageErrors(async () => {
    const path = join(guestDirectory, DIRECTORY);
    await removeTree(path);
    await mkdir(path, { mode: 0o700 });
    if (user !== undefined) await chown(path, user.uid, user.gid);
  });
}

/**
 * The machine exists and has not run.
 * @param isOnCopy other processes write to its disks until the guest belongs to this host. QEMU takes them over only then
 */
export async function awaitGuest(execute: Execute, diskNodes: readonly string[], isOnCopy: boolean): Promise<void> {
  const capabilities = [
    { capability: "return-path", state: true },
    ...(isOnCopy ? [{ capability: "late-block-activate", state: true }] : []),
  ];
  await execute("migrate-set-capabilities", { capabilities });
  if (diskNodes.length > 0 && !isOnCopy) {
    await execute("nbd-server-start", { addr: { type: "unix", data: { path: `${DIRECTORY}/${DISKS}` } } });
    for (const disk of diskNodes) {
      await execute("block-export-add", { type: "nbd", id: disk, "node-name": disk, name: disk, writable: true });
    }
  }
  await execute("migrate-incoming", { uri: `unix:${DIRECTORY}/${MEMORY}` });
}

/** The guest is complete, and its disks belong to this QEMU alone. */
export async function finishArrival(execute: Execute, guestDirectory: string, diskCount: number): Promise<void> {
  if (diskCount > 0) await execute("nbd-server-stop");
  await removeTree(join(guestDirectory, DIRECTORY));
}

export async function openArrival(guestDirectory: string, channel: number): Promise<Socket> {
  return connectToQemu(join(guestDirectory, DIRECTORY), channel === 0 ? MEMORY : DISKS);
}
