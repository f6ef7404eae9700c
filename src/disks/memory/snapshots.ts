/** Snapshots are inside the files of the disks, as in `disks/qemu/snapshot-disks.ts`. */
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { noSnapshots, withDiskTags } from "../rules/vm-snapshot.ts";
import type { SnapshotDisks } from "../protocol/change-snapshots.ts";
import type { AroundSnapshot } from "../protocol/copy-snapshots.ts";
import { type DiskFile, diskNamesOf, overwriteFile, type VmDirectory } from "./host-files.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import { requireUsable } from "#runtime/simulated/host-state.ts";
import { createBaselineFiles } from "./baseline.ts";

type Action = "take" | "restore" | "discard";

/** @param around also changes the copy, while the guest is halted */
export function openSnapshotDisks(daemon: Daemon, vmId: string, around?: AroundSnapshot): SnapshotDisks {
  const { files, guests } = daemon.host;
  const guest = guests.get(vmId);
  const list = (): string[] => diskNamesOf(files.vms.get(vmId));

  async function change(action: "take" | "discard", tag: string): Promise<void> {
    const atRest = list().filter((name) => guest?.openDisks.has(name) !== true);
    if (guest === undefined) return changeFiles(daemon, vmId, atRest, action, tag);
    const here = (): Promise<void> =>
      daemon.betweenWrites(guest, () => {
        if (around === undefined && guest.jobs.epochs.size > 0) {
          throw new BlixardError("HYPERVISOR_FAILED", "the disks are being copied");
        }
        for (const { file } of guest.openDisks.values()) changeFile(file, action, tag);
      });
    await (around === undefined ? here() : around(here, action, tag));
    await changeFiles(daemon, vmId, atRest, action, tag);
  }

  return {
    readRecord: async () => files.vms.get(vmId)?.record ?? noSnapshots,
    async writeRecord(record) {
      await daemon.beforeChange();
      files.directoryOf(vmId).record = record;
    },
    async readState() {
      if (files.vms.get(vmId)?.isSuspended === true) return "suspended";
      return guest === undefined ? "stopped" : "running";
    },
    list: async () => list(),
    take: (tag) => change("take", tag).then(() => (guest === undefined ? "stopped" : "running")),
    async contains(disk, tag) {
      const file = files.vms.get(vmId)?.files.get(disk);
      return file?.snapshots.has(tag) === true && file.isCorrupt !== true;
    },
    async restore(tag, disks) {
      await createBaselineFiles(daemon, vmId).removeBaseline();
      await changeFiles(daemon, vmId, disks, "restore", tag);
    },
    discard: (tag) => succeeds(change("discard", tag)),
  };
}

/** Changes disks that no guest uses, one after the other. */
export async function changeFiles(daemon: Daemon, vmId: string, names: readonly string[], action: Action, tag: string) {
  const { files, onEvent } = daemon.host;
  for (const name of names) {
    await (action === "take" ? daemon.beforeGrowth() : daemon.beforeChange());
    const file = requireUsable(files.vms.get(vmId)?.files.get(name), name);
    changeFile(file, action, tag);
    if (action === "restore") onEvent({ kind: "erased", what: `vms/${vmId}/${name}` });
  }
}

function changeFile(file: DiskFile, action: Action, tag: string): void {
  if (action === "take") file.snapshots.set(tag, { data: file.data, sizeBytes: file.sizeBytes });
  if (action === "discard" && !file.snapshots.delete(tag)) return;
  const state = action === "restore" ? file.snapshots.get(tag) : file;
  if (state === undefined) throw new BlixardError("TOOL_FAILED", `a disk has no snapshot ${tag}`);
  file.sizeBytes = state.sizeBytes;
  // Each of these changes syncs the file, and changes its fingerprint.
  overwriteFile(file, state.data);
}

/** The VM gets a file that may have been one of its disks before. Snapshots of other VMs are removed from it. */
export async function adoptSnapshots(daemon: Daemon, directory: VmDirectory, disk: string, file: DiskFile) {
  await daemon.beforeChange();
  directory.record = withDiskTags(directory.record, disk, [...file.snapshots.keys()]);
  for (const tag of file.snapshots.keys()) {
    if (directory.record.snapshots.some((snapshot) => snapshot.tag === tag && snapshot.disks.includes(disk))) continue;
    await daemon.beforeChange();
    changeFile(file, "discard", tag);
  }
}
