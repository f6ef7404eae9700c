/**
 * Reads the disks of one running QEMU for backups. While a filter of a backup is above a disk, QEMU refuses snapshots,
 * new jobs and a new size for it, and must not save or send the guest. These matter more, so the backup gives way.
 */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import type { RunningTask, Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import type { PartSource } from "#model/backup/archive.ts";
import type { ReadRequest } from "../../disk-backups.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import { exists } from "#disks/qemu/vm-disks.ts";
import { ensureNbdServer } from "../monitor/nbd-server.ts";
import type { QemuDirectory } from "../monitor/qemu-socket.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { query } from "../monitor/qmp-query.ts";
import { gaveWayTo, type HeldDisks } from "./held-disks.ts";
import {
  exportDisk,
  findDisks,
  holdDisks,
  prepareDisks,
  redirectDisk,
  releaseDisks,
  type RunningDisk,
} from "./hold-disks.ts";
import {
  copyFirmwareVariables,
  makeScratchFolder,
  removeScratchFolder,
  SCRATCH_FOLDER,
  serveScratchFiles,
} from "./scratch-space.ts";
import { trackChanges } from "./track-changes.ts";

export interface MachineBackups {
  /**
   * Only one backup can hold the disks at a time.
   * @throws BlixardError VM_STATE_CONFLICT, DISK_FULL, HYPERVISOR_FAILED
   */
  hold(tracking: ReadRequest["tracking"]): Promise<HeldDisks>;
  /** Ends a reading, and refuses new ones until `work` is done. @param reason for example "a snapshot" */
  without<T>(reason: string, work: () => Promise<T>): Promise<T>;
  /** Puts another filter above a disk, or takes it away. A backup that holds the disk goes on. */
  redirect(node: string, top: string): Promise<void>;
  /** Removes what an earlier daemon left, and tries until that works. */
  recover(): Promise<void>;
}

export interface MachineBackupsOptions {
  readonly place: QemuDirectory;
  readonly files: VmFiles;
  readonly execute: Execute;
  readonly disks: () => readonly RunningDisk[];
  /** Does `work`, with frozen file systems if an agent can do that. Resolves with whether they were. */
  readonly whileFrozen: (work: () => Promise<void>) => Promise<boolean>;
  /** Thaws what an earlier daemon may have frozen. */
  readonly thaw: () => Promise<void>;
  readonly whileHalted: (work: () => Promise<void>) => Promise<void>;
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
}

const RETRY_MS = 1_000;

export function createMachineBackups(options: MachineBackupsOptions): MachineBackups {
  const { place, execute, clock, tasks, lifetime } = options;
  const { vmId } = options.files;
  const inOrder = createQueue();
  const reasons: string[] = [];
  /** The reading that has the disks. */
  let current: { lost?: BlixardError } | undefined;

  async function release(): Promise<void> {
    if (!(await exists(join(place.directory, SCRATCH_FOLDER)))) return;
    await releaseDisks(execute, options.disks(), clock);
    await removeScratchFolder(place.directory);
  }

  /** A filter that stays would fill its scratch file. */
  function keepReleasing(): RunningTask {
    const releaseLeft = async (): Promise<void> => (current === undefined ? release() : undefined);
    const task = { name: "backup_cleanup", vmId, clock, backoff: RETRY_MS, signal: lifetime } as const;
    return tasks.run(task, () => tasks.retry(task, () => inOrder(releaseLeft)));
  }

  async function end(reading: typeof current): Promise<void> {
    if (current !== reading) return;
    current = undefined;
    if (!lifetime.aborted && !(await succeeds(release()))) keepReleasing();
  }

  async function hold(tracking: ReadRequest["tracking"]): Promise<HeldDisks> {
    const { status } = await query(execute, "query-status");
    const obstacle = current === undefined ? reasons[0] : "another backup";
    if (obstacle !== undefined) throw busy(`the VM's disks are busy with ${obstacle}`);
    if (status !== "running" && status !== "paused")
      throw busy("the guest is starting, moving or waiting for its disk");
    await release();
    const reading: NonNullable<typeof current> = {};
    current = reading;
    try {
      const held = await begin(options, tracking);
      return {
        ...held,
        lost: () => reading.lost ?? (lifetime.aborted ? gaveWayTo("the end of the guest or of the node") : undefined),
        async [Symbol.asyncDispose]() {
          await inOrder(() => end(reading));
          await held[Symbol.asyncDispose]();
        },
      };
    } catch (error) {
      await end(reading);
      throw error;
    }
  }

  return {
    hold: (tracking) => inOrder(() => hold(tracking)),
    async without(reason, work) {
      reasons.push(reason);
      try {
        await inOrder(async () => {
          if (current !== undefined) current.lost = gaveWayTo(reason);
          current = undefined;
          await release();
        }).catch((error: unknown) => {
          keepReleasing();
          throw error;
        });
        return await work();
      } finally {
        reasons.splice(reasons.indexOf(reason), 1);
      }
    },
    redirect: (node, top) =>
      inOrder(async () => {
        // What an earlier daemon has left would keep the old filter in use.
        if (current === undefined) await release();
        await redirectDisk(execute, node, top);
      }),
    async recover() {
      if (!(await exists(join(place.directory, SCRATCH_FOLDER)).catch(() => true))) return;
      await Promise.all([succeeds(options.thaw()), keepReleasing().ended]);
    },
  };
}

function busy(message: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", message, { hint: "Try again when that is done." });
}

async function begin(
  options: MachineBackupsOptions,
  tracking: ReadRequest["tracking"],
): Promise<Omit<HeldDisks, "lost">> {
  const { place, execute, clock } = options;
  const mark = randomUUID();
  await using opening = new AsyncDisposableStack();
  await makeScratchFolder(place.directory);
  const { socketPath } = opening.use(await ensureNbdServer(execute, place));
  const disks = await findDisks(execute, options.disks());
  const sizesBytes = new Map(disks.map(({ node, sizeBytes }) => [node, sizeBytes]));
  await prepareDisks(execute, disks, opening.use(await serveScratchFiles(options.files, sizesBytes)));
  const nodes = disks.map(({ node }) => node);
  const changes = tracking && (await trackChanges(execute, nodes, tracking, mark));
  let isComplete = false;
  opening.defer(async () => changes?.end(isComplete));

  let timeMs = 0;
  const holdAll = async (): Promise<void> => {
    timeMs = Math.round(clock.now());
    await holdDisks(execute, disks);
  };
  const isFrozen = await options.whileFrozen(() => (disks.length > 1 ? options.whileHalted(holdAll) : holdAll()));

  const parts: PartSource[] = [];
  for (const { name, node, sizeBytes } of disks) {
    // A reader of an earlier moment must not find this one.
    const exported = await exportDisk(execute, node, `${mark}-${name}`, await changes?.settle(node));
    parts.push({ name, kind: "disk", sizeBytes, from: { kind: "nbd", socketPath, ...exported } });
  }
  parts.push(...(await copyFirmwareVariables(place.directory)));
  const opened = opening.move();
  return {
    timeMs,
    guest: isFrozen ? "frozen" : "running",
    parts,
    hint: changes?.hint,
    commit: async () => void (isComplete = true),
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  };
}
