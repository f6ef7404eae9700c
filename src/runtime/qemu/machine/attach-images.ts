/**
 * Gives a running QEMU the images of new programs, and new mounted files. Its jail shows only the images of its launch, and
 * the VM's own folder. So the files appear in that folder until QEMU has opened them.
 */
import { hash } from "node:crypto";
import { chown, constants, copyFile, link, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { succeeds } from "#base/waiting.ts";
import type { MachineVolumes } from "#disks/qemu/machine-volumes.ts";
import { withStorageErrors } from "#disks/qemu/vm-disks.ts";
import type { DiskBase } from "#model/image/image.ts";
import type { GuestDisk } from "../../guest/guest-layout.ts";
import type { ProgramRequest } from "../../machine-programs.ts";
import { imagesBesideRoot, serialOf } from "../plan/image-disks.ts";
import { readFilesDisk } from "../seed/files-disk.ts";

export interface AttachingMachine {
  readonly volumes: MachineVolumes;
  /** QEMU's working directory. */
  readonly folder: string;
  /** Undefined: QEMU runs as the node's own user. */
  readonly user: { readonly uid: number; readonly gid: number } | undefined;
}

/** @throws BlixardError DISK_FULL, IMAGE_INVALID, HYPERVISOR_FAILED */
export async function attachImages(machine: AttachingMachine, request: ProgramRequest): Promise<void> {
  for (const [digest, { format, path, layerPaths = [] }] of imagesBesideRoot(request)) {
    const makers = [path, ...layerPaths].map((source) => (target: string) => showFile(machine, source, target));
    await attach(machine, serialOf("image", digest), format, makers);
  }
}

/** @throws as `attachImages` */
export async function attachFiles(machine: AttachingMachine, { spec, image }: ProgramRequest): Promise<GuestDisk> {
  const serial = serialOf("files", hash("sha256", JSON.stringify(spec.files)));
  async function make(target: string): Promise<void> {
    await writeFile(target, readFilesDisk(spec.files, image), { mode: 0o600 });
    await giveToUser(machine, target);
  }
  return { serial, slot: await attach(machine, serial, "raw", [make]) };
}

/** @param makers each makes one file of the disk, from the top layer down */
function attach(
  { volumes, folder }: AttachingMachine,
  serial: string,
  format: DiskBase["format"],
  makers: readonly ((path: string) => Promise<void>)[],
): Promise<number> {
  const names = makers.map((_, index) => `attached.${index}`);
  const [path = "", ...layerPaths] = names;
  const removeAll = () => Promise.all(names.map((name) => rm(join(folder, name), { force: true })));
  return volumes.plugImage(serial, async (open) => {
    // A daemon that was killed here has left its files.
    await removeAll();
    try {
      await withStorageErrors(async () => {
        for (const [index, make] of makers.entries()) await make(join(folder, names[index] ?? ""));
      });
      await open({ format, path, layerPaths });
    } finally {
      await removeAll();
    }
  });
}

/** A QEMU with the node's own user could write to an image through a link, and so change it for all VMs. */
async function showFile(machine: AttachingMachine, source: string, target: string): Promise<void> {
  if (machine.user !== undefined && (await succeeds(link(source, target)))) return;
  await copyFile(source, target, constants.COPYFILE_FICLONE);
  await giveToUser(machine, target);
}

async function giveToUser({ user }: AttachingMachine, path: string): Promise<void> {
  if (user !== undefined) await chown(path, user.uid, user.gid);
}
