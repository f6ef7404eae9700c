/** Volumes with QEMU: their files, the machines that have them, and the guests that mount them. */
import type { VmDisk } from "#model/vm/vm-disk.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { finishRestoreOf } from "../protocol/change-snapshots.ts";
import { sendVolume } from "../protocol/catch-up.ts";
import { openCopySession } from "../protocol/copy-session.ts";
import { createVmQueues } from "#runtime/vm-queues.ts";
import type { Volumes } from "../protocol/volumes.ts";
import { openUnchanging } from "./disk-server.ts";
import { createFileTransfer } from "./file-transfer.ts";
import { inspectDisk, type VmFiles } from "./confined-qemu-img.ts";
import { prepareFileSystem } from "./file-system.ts";
import { readSnapshotRecord } from "./snapshot-record.ts";
import { describeDisk } from "./vm-description.ts";
import { exists, withStorageErrors } from "./vm-disks.ts";
import {
  adoptStaged,
  createVolumeFiles,
  findOtherDisks,
  pathOfDisk,
  releaseReplacedFiles,
  releaseVolume,
  removeArrivals,
  requireVolume,
  setDiskAside,
  stagedName,
  stageVolume,
  unstageVolume,
} from "./volume-files.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import type { LaunchHost } from "#runtime/qemu/machine/launch-host.ts";
import { tellGuest } from "./machine-volumes.ts";
import type { QemuMachines } from "#runtime/qemu/qemu-machines.ts";
import { openSnapshotDisks } from "./snapshot-disks.ts";
import { forgetSuspension } from "#runtime/qemu/saved/suspended-guest.ts";
import type { HostOffers } from "#runtime/qemu/machine/host-offer.ts";
import { moveFilesIn } from "./move-files-in.ts";

export interface QemuVolumesParts {
  readonly host: LaunchHost;
  readonly offers: Pick<HostOffers, "current">;
  readonly machines: QemuMachines;
}

/** Does `work` when nothing else uses the files of the VM's disks. A backup gives way. */
type WithDisks = <T>(vmId: string, reason: string, work: () => Promise<T>) => Promise<T>;
const REASON = "a change of its volumes";

/** These steps are short, and each can be repeated, so a daemon that stops does not cancel them. */
const NEVER = new AbortController().signal;

export function createQemuVolumes(vmsDir: string, parts: () => QemuVolumesParts, withDisks: WithDisks): Volumes {
  const filesOf = (vmId: string): VmFiles => ({ vmId, directory: vmDirectoryOf(vmsDir, vmId), host: parts().host });
  const machineOf = (vmId: string) => parts().machines.require(vmId);
  // A caller may stop waiting for the guest, and ask again.
  const inOrder = createVmQueues();
  const tell = (verb: "add" | "remove") => (vmId: string, disk: VmDisk, spec: VmSpec) =>
    inOrder(vmId, () => tellGuest(machineOf(vmId), parts().host.clock, verb, { disk, spec }));
  return {
    ...createVolumeFiles(vmsDir),
    ...createFileTransfer(vmsDir),
    async stage(vmId, disk, archive) {
      const files = filesOf(vmId);
      if (archive !== undefined)
        await moveFilesIn(files, disk, archive, { ...parts().host, ...(await parts().offers.current()) });
      return withDisks(vmId, REASON, () => stageVolume(files, disk, NEVER));
    },
    unstage: async (vmId, disk) =>
      withDisks(vmId, REASON, () => withStorageErrors(() => unstageVolume(filesOf(vmId), disk))),
    async sendStaged(vmId, disk, copy, signal) {
      const files = filesOf(vmId);
      const name = stagedName(disk.name);
      const open = (tag?: string) => openUnchanging(files, { name, base: undefined }, tag);
      const staged = { name, ...(await inspectDisk(files, name)), open };
      using session = openCopySession(copy, parts().host.clock, signal);
      await sendVolume({ session, record: await readSnapshotRecord(files.directory) }, disk, staged);
    },
    adopt: async (vmId, disk) =>
      withDisks(vmId, "a snapshot", () => withStorageErrors(() => adoptStaged(filesOf(vmId), disk))),
    pluggedBytes: async (vmId, disk) => machineOf(vmId).volumes.pluggedBytes(disk),
    plug: async (vmId, disk) =>
      withDisks(vmId, REASON, async () => {
        const files = filesOf(vmId);
        const machine = machineOf(vmId);
        if ((await machine.volumes.pluggedBytes(disk)) === undefined) {
          await requireVolume(files, disk);
          await prepareFileSystem(files, disk, NEVER);
        }
        await describeDisk(files.directory, disk.name, disk);
        await machine.diskCopy.changeDisks(() => machine.volumes.plug(disk));
      }),
    unplug: async (vmId, disk) =>
      withDisks(vmId, REASON, () => machineOf(vmId).diskCopy.changeDisks(() => machineOf(vmId).volumes.unplug(disk))),
    mount: tell("add"),
    unmount: tell("remove"),
    release: async (vmId, disk) =>
      withDisks(vmId, REASON, async () => {
        const { host, machines } = parts();
        const files = filesOf(vmId);
        // A restore that a crash has interrupted needs the disk.
        if (machines.find(vmId) === undefined)
          await finishRestoreOf(openSnapshotDisks({ ...files, host, machine: undefined }), disk.name);
        if (await exists(pathOfDisk(files, disk.name)))
          await withStorageErrors(() => forgetSuspension(files.directory));
        return releaseVolume(files, disk);
      }),
    releaseReplaced: (vmId, project, newFile) =>
      withStorageErrors(() => releaseReplacedFiles(filesOf(vmId), project, newFile)),
    setOthersAside: async (vmId, spec) =>
      withStorageErrors(async () => {
        const files = filesOf(vmId);
        await removeArrivals(files, (volume) => !spec.disks.some(({ name }) => name === volume));
        if (parts().machines.find(vmId) !== undefined) return;
        for (const name of await findOtherDisks(files, spec))
          await withDisks(vmId, REASON, () => forgetSuspension(files.directory).then(() => setDiskAside(files, name)));
      }),
  };
}
