/**
 * The snapshots of a VM are in the files of its disks, which stay as they are: no chain of files grows, and nothing is
 * copied. QEMU changes them while the guest runs, and qemu-img otherwise.
 */
import { readdir, readFile } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { noSnapshots, type SnapshotGuest, type SnapshotRecord } from "#model/vm/vm-snapshot.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import type { SnapshotDisks } from "../../change-snapshots.ts";
import type { LaunchHost } from "../machine/launch-host.ts";
import { listSnapshotTags, qemuImgOnDisk } from "../disks/confined-qemu-img.ts";
import type { QemuMachine } from "../machine/qemu-machine.ts";
import { isSuspended } from "./suspended-guest.ts";
import type { VmDirectory } from "../host/vm-directory.ts";
import { diskNameOf, withStorageErrors } from "../disks/vm-disks.ts";

export interface SnapshotDisksOptions {
  readonly vmId: string;
  readonly directory: VmDirectory;
  /** Undefined: no guest runs. */
  readonly machine: Pick<QemuMachine, "snapshots"> | undefined;
  readonly host: Pick<LaunchHost, "confinement" | "tools" | "telemetry">;
}

export function openSnapshotDisks({ vmId, directory, machine, host }: SnapshotDisksOptions): SnapshotDisks {
  const { telemetry } = host;
  const qemuImg = (args: readonly string[], disk: string) => qemuImgOnDisk({ vmId, directory, host }, args, disk);
  const tagsOf = (disk: string) => listSnapshotTags({ vmId, directory, host }, disk);

  async function listDisks(): Promise<readonly string[]> {
    const files = await readdir(directory.guest).catch(() => []);
    const names = files.flatMap((name) => diskNameOf(name) ?? []).toSorted();
    const isRoot = (name: string): boolean => name === "root";
    return [...names.filter(isRoot), ...names.filter((name) => !isRoot(name))];
  }

  async function discardAtRest(tag: string): Promise<void> {
    for (const disk of await listDisks()) {
      if ((await tagsOf(disk)).includes(tag)) await qemuImg(["snapshot", "-d", tag], disk);
    }
  }

  return {
    readRecord: () => readSnapshotRecord(directory),
    writeRecord: (record) => replaceDurableFile(directory.snapshots, JSON.stringify(record)),
    async readState() {
      // Its hypervisor may not have ended yet.
      if (await isSuspended(directory)) return "suspended";
      return machine === undefined ? "stopped" : "running";
    },
    list: listDisks,
    async take(tag) {
      let guest: SnapshotGuest = "stopped";
      await withStorageErrors(async () => {
        if (machine !== undefined) guest = await machine.snapshots.take(tag);
        else for (const disk of await listDisks()) await qemuImg(["snapshot", "-c", tag], disk);
      });
      return guest;
    },
    async contains(disk, tag) {
      return (await listDisks()).includes(disk) && (await tagsOf(disk)).includes(tag);
    },
    async restore(tag, disks) {
      for (const disk of disks) await qemuImg(["snapshot", "-a", tag], disk);
    },
    async discard(tag) {
      try {
        await (machine === undefined ? discardAtRest(tag) : machine.snapshots.discard(tag));
        return true;
      } catch (error) {
        const message = "a deleted snapshot still takes space; the next start or snapshot of the VM removes it";
        telemetry.logger.warn(message, { "blixard.vm.id": vmId }, error);
        return false;
      }
    },
  };
}

/** @throws BlixardError DATA_DIRECTORY_CORRUPT: otherwise, a VM could start with disks of different moments */
export async function readSnapshotRecord({ snapshots: path }: Pick<VmDirectory, "snapshots">): Promise<SnapshotRecord> {
  try {
    return JSON.parse(await readFile(path, "utf8")) as SnapshotRecord;
  } catch (cause) {
    if (systemCodeOf(cause) === "ENOENT") return noSnapshots;
    throw new BlixardError("DATA_DIRECTORY_CORRUPT", `the record of the VM's snapshots cannot be read: ${path}`, {
      cause,
      hint: "Restore the file from a backup. Without it, the VM starts with the current content of its disks, and has no snapshots.",
    });
  }
}
