/** Backups and restores of this node's VMs: at most one for each VM, which ends when its disks are needed otherwise. */
import { readdir } from "node:fs/promises";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import type { DiskBackups, DiskReading } from "../disk-backups.ts";
import type { VmQueues } from "../vm-queues.ts";
import { readVolume, removeTemporaryDisks, restoreVolume } from "./backup/detached-volumes.ts";
import { copyToQcow2 } from "./backup/export-disk.ts";
import { gaveWayTo, type HeldDisks } from "./backup/held-disks.ts";
import type { MachineBackups } from "./backup/machine-backups.ts";
import { beginRestore, discardRestore } from "./backup/restore-disks.ts";
import { findLackOfSpace, removeScratchFolder } from "./backup/scratch-space.ts";
import { holdStoppedDisks } from "./backup/stopped-disks.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { requireVolume } from "#disks/qemu/volume-files.ts";
import { isVmId, vmDirectoryOf } from "./host/vm-directory.ts";

export interface QemuBackups extends DiskBackups {
  /** Call it in the VM's turn. Afterwards, no reading or restore has its files open. @param reason such as "a start" */
  interrupt(vmId: string, reason: string): Promise<void>;
  /** Removes what an earlier daemon left. Call it when the machines are known. */
  recover(): Promise<void>;
  stop(): Promise<void>;
}

export interface QemuBackupsOptions {
  readonly vmsDir: string;
  readonly host: VmFiles["host"];
  readonly findMachine: (vmId: string) => { readonly backups: MachineBackups } | undefined;
  /** Continues an interrupted restore of a snapshot, after which the disks are of one moment again. */
  readonly settleDisks: (vmId: string) => Promise<unknown>;
  readonly inOrder: VmQueues;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

/** A reading or a restore. */
interface Use {
  /** Calling it again has no effect. */
  end(reason?: BlixardError): Promise<void>;
  readonly reason: BlixardError | undefined;
}

const SPACE_POLL_MS = 200;

export function createQemuBackups(options: QemuBackupsOptions): QemuBackups {
  const { vmsDir, host, findMachine, inOrder, clock, tasks } = options;
  const uses = new Map<string, Use>();
  const filesOf = (vmId: string): VmFiles => ({ vmId, directory: vmDirectoryOf(vmsDir, vmId), host });

  function beginUse(vmId: string, dispose: () => PromiseLike<void>): Use {
    let ending: Promise<unknown> | undefined;
    let endReason: BlixardError | undefined;
    const use: Use = {
      get reason() {
        return endReason;
      },
      async end(reason) {
        endReason ??= reason;
        await (ending ??= succeeds(Promise.resolve(dispose())).then(() => uses.delete(vmId)));
      },
    };
    uses.set(vmId, use);
    return use;
  }

  function refuseSecond(vmId: string): void {
    if (!uses.has(vmId)) return;
    throw new BlixardError("VM_STATE_CONFLICT", "a backup, an export or a restore of this VM is in progress", {
      hint: "Try again when it is done.",
    });
  }

  async function interrupt(vmId: string, reason: string): Promise<void> {
    await uses.get(vmId)?.end(gaveWayTo(reason));
  }

  return {
    read: ({ vmId, image, tracking, volumes = [] }, signal) =>
      inOrder(
        vmId,
        async () => {
          refuseSecond(vmId);
          const files = filesOf(vmId);
          const machine = findMachine(vmId);
          if (machine === undefined) {
            await options.settleDisks(vmId);
            for (const disk of volumes) await requireVolume(files, disk);
          }
          const held = await (machine?.backups.hold(tracking) ?? holdStoppedDisks(files, image, clock));
          const use = beginUse(vmId, async () => {
            await held[Symbol.asyncDispose]();
            // A machine removes the folder itself, once its QEMU has let go of the files.
            if (machine === undefined || findMachine(vmId) !== machine)
              await removeScratchFolder(files.directory.guest);
          });
          return toReading(held, use, files, options);
        },
        signal,
      ),
    restore: (request, signal) =>
      inOrder(
        request.vmId,
        async () => {
          const { vmId } = request;
          refuseSecond(vmId);
          const restore = await beginRestore(filesOf(vmId), request, signal);
          const use = beginUse(vmId, () => restore[Symbol.asyncDispose]());
          return { ...restore, commit: () => inOrder(vmId, restore.commit), [Symbol.asyncDispose]: () => use.end() };
        },
        signal,
      ),
    readVolume: (file, name) => readVolume(options, file, name),
    restoreVolume: (request, signal) => restoreVolume(options, request, signal),
    interrupt,
    async recover() {
      await removeTemporaryDisks(vmsDir);
      for (const vmId of (await readdir(vmsDir)).filter(isVmId)) {
        const { directory } = filesOf(vmId);
        const machine = findMachine(vmId);
        if (machine !== undefined) tasks.run({ name: "backup_cleanup", vmId }, () => machine.backups.recover());
        else await succeeds(Promise.all([removeScratchFolder(directory.guest), discardRestore(directory)]));
      }
    },
    async stop() {
      await Promise.all([...uses.keys()].map((vmId) => interrupt(vmId, "the end of the node")));
    },
  };
}

function toReading(held: HeldDisks, use: Use, files: VmFiles, { clock, tasks }: QemuBackupsOptions): DiskReading {
  const { timeMs, guest, parts, hint, commit } = held;
  const lackOfSpace = (): Promise<BlixardError | undefined> =>
    findLackOfSpace(files.directory.guest).catch(() => undefined);
  const watch = tasks.repeat({ name: "backup_transfer", vmId: files.vmId, clock, backoff: SPACE_POLL_MS }, async () => {
    const lack = await lackOfSpace();
    if (lack !== undefined) await use.end(lack);
    return SPACE_POLL_MS;
  });
  watch.start();

  /** QEMU reports a scratch file that got no space only as an invalid read. */
  async function explain(error: unknown): Promise<unknown> {
    const isOfDisks = error instanceof BlixardError && ["BACKUP_INTERRUPTED", "HYPERVISOR_FAILED"].includes(error.code);
    if (error instanceof BlixardError && !isOfDisks) return error;
    return use.reason ?? held.lost() ?? (await lackOfSpace()) ?? error;
  }

  return {
    timeMs,
    guest,
    parts,
    hint,
    commit,
    explain,
    async exportDisk(name, signal) {
      const disk = parts.find((part) => part.name === name);
      if (disk?.from.kind !== "nbd") {
        const names = parts.filter(({ kind }) => kind === "disk").map((part) => part.name);
        const hint = names.length === 0 ? "It has no disks." : `Its disks are: ${names.join(", ")}.`;
        throw new BlixardError("INVALID_ARGUMENT", `the VM has no disk ${JSON.stringify(name)}`, { hint });
      }
      return copyToQcow2(files, disk, disk.from, signal).catch(async (error: unknown) => {
        signal.throwIfAborted();
        throw await explain(error);
      });
    },
    async [Symbol.asyncDispose]() {
      await watch.stop();
      await use.end();
    },
  };
}
