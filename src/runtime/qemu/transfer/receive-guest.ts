/** The other half of send-guest.ts: a QEMU that waits for the memory of a guest. */
import { chown, mkdir } from "node:fs/promises";
import type { Socket } from "node:net";
import { join } from "node:path";
import { removeTree } from "#process/foreign-folder.ts";
import type { GuestUser } from "../host/confinement.ts";
import { connectToQemu } from "../monitor/qemu-socket.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { withStorageErrors } from "#disks/qemu/vm-disks.ts";

/** Only here may QEMU create sockets. */
const DIRECTORY = "arrival";
const MEMORY = "memory.sock";

/** @param guestDirectory QEMU's working directory */
export async function makeArrivalDirectory(guestDirectory: string, user: GuestUser | undefined): Promise<void> {
  await withStorageErrors(async () => {
    const path = join(guestDirectory, DIRECTORY);
    await removeTree(path);
    await mkdir(path, { mode: 0o700 });
    if (user !== undefined) await chown(path, user.uid, user.gid);
  });
}

/** The machine exists and has not run. */
export async function awaitGuest(execute: Execute): Promise<void> {
  const capabilities = [
    { capability: "return-path", state: true },
    // Other processes write to its disks until the guest belongs to this host. QEMU takes them over only then.
    { capability: "late-block-activate", state: true },
  ];
  await execute("migrate-set-capabilities", { capabilities });
  await execute("migrate-incoming", { uri: `unix:${DIRECTORY}/${MEMORY}` });
}

export async function finishArrival(guestDirectory: string): Promise<void> {
  await removeTree(join(guestDirectory, DIRECTORY));
}

export async function openArrival(guestDirectory: string): Promise<Socket> {
  return connectToQemu(join(guestDirectory, DIRECTORY), MEMORY);
}
