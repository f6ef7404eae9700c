/** Makes the steps of the short-lived guests that work for the node. Their disks are /dev/vda and /dev/vdb. Pure. */
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { FORMER_VOLUMES, KEPT_FOLDERS, keptFolderOf } from "./guest-layout.ts";
import { MOUNT_FLAGS } from "./plan-mounts.ts";
import type { RootStep } from "./root-steps.ts";

const NEW = "/new";

function onNewDisk(steps: readonly RootStep[]): readonly RootStep[] {
  return [
    ["mount-new", NEW, "/dev/vdb", "ext4", "0", ""],
    ["grow-disk", NEW, "/dev/vdb", ""],
    ...steps,
    ["tool", "sync", "-f", NEW],
    ["tool", "umount", NEW],
  ];
}

/** The first disk is a tar archive, and the second a new volume. */
export function planUnpacking(): readonly RootStep[] {
  return onNewDisk([
    // Programs such as initdb refuse this folder. Without it, the volume gets no files of an image.
    ["tool", "rmdir", `${NEW}/lost+found`],
    ["unpack", NEW, "/dev/vda", "0", "kept"],
  ]);
}

/** Each list has the folders that an image declares with `VOLUME`. */
export interface Carriage {
  /** Of the image below the former root disk. */
  readonly former: readonly string[];
  /** Of the image below the next one. */
  readonly next: readonly string[];
  /** Of the image that the main program gets. It differs only if the VM returns to a disk on which that was replaced. */
  readonly main: readonly string[];
  /** The VM had the next disk before, so that has what was set aside then. */
  readonly returns: boolean;
}

/** The first disk is a VM's former root disk, and the second its next one. No file of the former changes. */
export function planCarriage({ former, next, main, returns }: Carriage): readonly RootStep[] {
  const copy = (from: string, to: string): RootStep => ["carry-folder", to, from, "", to];
  const keptOf = (path: string): string => keptFolderOf(MAIN_PROGRAM, path);
  const staysKept = (path: string): boolean => main.includes(path) && !next.includes(path);
  return [
    ["mount-new", "/former", "/dev/vda", "ext4", String(MOUNT_FLAGS.ro), ""],
    ...onNewDisk([
      ["use-root", NEW],
      ...(returns ? [] : [copy(FORMER_VOLUMES, FORMER_VOLUMES)]),
      copy(KEPT_FOLDERS, KEPT_FOLDERS),
      ...former.flatMap((path): RootStep[] => [
        ["carry-folder", path, path, returns ? "" : FORMER_VOLUMES, ...next],
        ...(staysKept(path) ? [copy(path, keptOf(path))] : []),
      ]),
      // The main program has had these from an image that it got without a boot.
      ...next
        .filter((path) => !former.includes(path))
        .flatMap((path): RootStep[] => [copy(keptOf(path), path), ["tool", "rm", "-rf", `${NEW}${keptOf(path)}`]]),
    ]),
  ];
}
