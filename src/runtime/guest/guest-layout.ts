/**
 * Where a guest with a container image has its things. Programs see none of these folders. Pure.
 *
 *   /root-disk             the VM's first image, with all changes to it
 *   /images/SERIAL         the image of a further program, or a later one of the main program
 *   /layers/NAME.IMAGE     such an image, below the changes of one program
 *   /disks/NAME            a volume
 *   /files/KEY             mounted files that fit into memory
 *   /container             the root of the main program: one of the above, with its mounts
 *   /roots/NAME            the root of a further program
 */
import { hash } from "node:crypto";
import { MAIN_PROGRAM } from "#model/program-names.ts";

export const ROOT_DISK = "/root-disk";
export const IMAGES = "/images";
export const LAYERS = "/layers";
export const FILES_IN_MEMORY = "/files";
export const FURTHER_ROOTS = "/roots";
/** Each program has a folder here, which it sees as /run/blixard. */
export const TOOLS = "/tools";

// These are on the root disk, so its copies, snapshots and backups have them. Disks of earlier releases have the same.
export const CHANGES = "/.blixard/programs";
export const KEPT_FOLDERS = "/.blixard/program-volumes";
export const FILES_ON_DISK = "/.blixard/files";
/** It has the data of folders that a later image has stopped declaring. */
export const FORMER_VOLUMES = "/.blixard/former-volumes";

/** A disk without a slot is a virtio device, which the guest has from its boot on. */
export interface GuestDisk {
  readonly serial: string;
  readonly slot?: number | undefined;
}

export function rootOf(program: string): string {
  return program === MAIN_PROGRAM ? "/container" : `${FURTHER_ROOTS}/${program}`;
}

export function folderOfDisk(name: string): string {
  return `/disks/${name}`;
}

// These are the names that udev would give them.

export function deviceOfVolume(name: string): string {
  return `/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_${name}`;
}

export function deviceOf({ serial, slot }: GuestDisk): string {
  return slot === undefined ? `/dev/disk/by-id/virtio-${serial}` : deviceOfVolume(serial);
}

/** Returns the folder of the root disk that has the data of a `VOLUME`, unless the disk's own image declares that. */
export function keptFolderOf(program: string, path: string): string {
  return `${KEPT_FOLDERS}/${program}/${hash("md5", `${path}\n`)}`;
}
