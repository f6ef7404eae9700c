/**
 * The snapshots of a VM are in the files of its disks, which stay as they are: no chain of files grows, and nothing is
 * copied. QEMU changes them while the guest runs, and qemu-img otherwise.
 */
import { readdir } from "node:fs/promises";
import { unlessMissing } from "#base/system-error.ts";
import type { SnapshotGuest } from "../rules/vm-snapshot.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import type { SnapshotDisks } from "../protocol/change-snapshots.ts";
import type { LaunchHost } from "#runtime/qemu/machine/launch-host.ts";
import { checkCopy, forgetSizes } from "./check-copy.ts";
import { inspectDisk, qemuImgOnDisk } from "./confined-qemu-img.ts";
import { readSnapshotRecord } from "./snapshot-record.ts";
import type { AroundSnapshot } from "../protocol/copy-snapshots.ts";
import type { QemuMachine } from "#runtime/qemu/machine/qemu-machine.ts";
import { isSuspended } from "#runtime/qemu/saved/suspended-guest.ts";
import type { VmDirectory } from "#runtime/qemu/host/vm-directory.ts";
import { diskNameOf, withStorageErrors } from "./vm-disks.ts";
import { removeBaseline } from "./baseline-file.ts";

export interface SnapshotDisksOptions {
  readonly vmId: string;
  readonly directory: VmDirectory;
  /** Undefined: no guest runs. */
  readonly machine: Pick<QemuMachine, "snapshots" | "note"> | undefined;
  readonly host: Pick<LaunchHost, "confinement" | "tools" | "telemetry">;
  /** A guest whose disks have a copy needs this. */
  readonly around?: AroundSnapshot | undefined;
}

export function openSnapshotDisks({ vmId, directory, machine, host, around }: SnapshotDisksOptions): SnapshotDisks {
  const { telemetry } = host;

  const files = { vmId, directory, host };
  const qemuImg = (args: readonly string[], disk: string): Promise<string> => qemuImgOnDisk(files, args, disk);
  const tagsOf = async (disk: string): Promise<readonly string[]> => (await inspectDisk(files, disk)).tags;

  async function listDisks(): Promise<readonly string[]> {
    const files = (await unlessMissing(readdir(directory.guest))) ?? [];
    const names = files.flatMap((name) => diskNameOf(name) ?? []).toSorted();
    const isRoot = (name: string): boolean => name === "root";
    return [...names.filter(isRoot), ...names.filter((name) => !isRoot(name))];
  }

  /** A guest may lack some of the files, such as a volume that it has not got yet. Nobody writes to them. */
  const listAtRest = async () => (await listDisks()).filter((disk) => !machine?.note.disks.includes(disk));

  async function discardAtRest(tag: string): Promise<void> {
    for (const disk of await listAtRest()) {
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
        if (machine !== undefined) guest = await machine.snapshots.take(tag, around);
        for (const disk of await listAtRest()) await qemuImg(["snapshot", "-c", tag], disk);
      });
      return guest;
    },
    async contains(disk, tag) {
      try {
        return (await listDisks()).includes(disk) && (await tagsOf(disk)).includes(tag);
      } catch (error) {
        // Other failures may pass, such as a lock on the file.
        if (error instanceof Error && error.message.includes("not in qcow2 format")) return false;
        throw error;
      }
    },
    async restore(tag, disks) {
      await removeBaseline(directory);
      // The files may shrink. If they are a copy on which no guest has run yet, the start would call them truncated.
      if ((await checkCopy(directory, await listDisks())) === undefined) await forgetSizes(directory);
      for (const disk of disks) await qemuImg(["snapshot", "-a", tag], disk);
    },
    async discard(tag) {
      try {
        await machine?.snapshots.discard(tag, around);
        await discardAtRest(tag);
        return true;
      } catch (error) {
        const message = "a deleted snapshot still takes space; the next start or snapshot of the VM removes it";
        telemetry.logger.warn(message, { "blixard.vm.id": vmId }, error);
        return false;
      }
    },
  };
}
