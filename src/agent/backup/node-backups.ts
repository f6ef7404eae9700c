/**
 * Runs the transfers that the leader asks for, a few at a time. A transfer does not end with the call that began it, so a
 * new leader finds it, or its result. Nothing of it is stored here: after a restart of the daemon, the leader asks again.
 */
import { create } from "@bufbuild/protobuf";
import { type Transfer, type TransferReport, TransferReportSchema } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import { pause } from "#base/waiting.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { accessOf } from "#kinds/declared/backup/backup-target.ts";
import type { NodeBackups } from "../backups.ts";
import { exportDisks, transferDisks, type TransferEnvironment } from "./transfer-disks.ts";

export interface RunningBackups extends NodeBackups {
  /** Ends all transfers. */
  stop(): Promise<void>;
}

interface Running {
  report: TransferReport;
  failure?: BlixardError;
  ended: Promise<void>;
  readonly stop: AbortController;
  readonly callers: Set<WakeSignal>;
  /** It is aborted when a caller returns. */
  absence?: AbortController;
}

/** Each reads and compresses as fast as it can, beside the guests. One project gets half. */
export const MAXIMUM_TRANSFERS = 4;
/** A transfer without a caller outlasts an election, or a restart of the only server. */
const ABSENCE_MS = 300_000;

export function createNodeBackups(environment: TransferEnvironment): RunningBackups {
  const { archive, clock, nodeId, tasks } = environment;
  const transfers = new Map<string, Running>();
  // Restores are urgent, so they do not wait for backups.
  const slots = { reads: createSlots(MAXIMUM_TRANSFERS), writes: createSlots(MAXIMUM_TRANSFERS) };
  const stopping = new AbortController();

  function begin(jobId: string, transfer: Transfer): Running {
    const running: Running = {
      report: create(TransferReportSchema, { message: `waits for its turn on ${nodeId}` }),
      ended: Promise.resolve(),
      stop: new AbortController(),
      callers: new Set(),
    };
    const signal = AbortSignal.any([running.stop.signal, stopping.signal]);
    const report = (changes: Partial<TransferReport>): void => {
      running.report = { ...running.report, ...changes };
      for (const caller of running.callers) caller.wake();
    };
    running.ended = (transfer.job?.kind === "backup" ? slots.reads : slots.writes)
      .run(signal, () => transferDisks(environment, transfer, report, signal), transfer.job?.project)
      .then(
        (backup) => report({ isComplete: true, backup }),
        (error: unknown) => {
          running.failure = toBlixardError(signal.aborted ? signal.reason : error);
          report({});
        },
      );
    transfers.set(jobId, running);
    return running;
  }

  async function end(jobId: string, running: Running | undefined): Promise<void> {
    running?.absence?.abort();
    running?.stop.abort(new BlixardError("BACKUP_INTERRUPTED", `the transfer on ${nodeId} was stopped`));
    await running?.ended;
    if (transfers.get(jobId) === running) transfers.delete(jobId);
  }

  async function endIfAbandoned(jobId: string, running: Running): Promise<void> {
    running.absence = new AbortController();
    if (await pause(clock, ABSENCE_MS, AbortSignal.any([running.absence.signal, stopping.signal])))
      await end(jobId, running);
  }

  return {
    async checkTarget(target, project, signal) {
      // Only a node that has opened the target with its key can say that a backup is missing.
      await archive.get(accessOf(target, project), "none", { signal }).catch((error: unknown) => {
        if (toBlixardError(error).code !== "BACKUP_NOT_FOUND") throw error;
      });
    },
    async *runTransfer(transfer, signal) {
      stopping.signal.throwIfAborted();
      const jobId = transfer.job?.id ?? "";
      let isNew = !transfers.has(jobId);
      const running = transfers.get(jobId) ?? begin(jobId, transfer);
      const wake = createWakeSignal(clock);
      running.absence?.abort();
      running.callers.add(wake);
      try {
        for (; ; isNew = false) {
          signal.throwIfAborted();
          const { report, failure } = running;
          yield { ...report, isNew };
          if (report.isComplete || failure !== undefined) {
            // Both kinds of transfers can be repeated, so a result that gets lost does no harm.
            await end(jobId, running);
            if (failure === undefined) return;
            throw failure;
          }
          await wake.wait(signal);
        }
      } finally {
        running.callers.delete(wake);
        if (running.callers.size === 0 && transfers.get(jobId) === running)
          tasks.run({ name: "backup_transfer", subject: `job ${jobId}` }, () => endIfAbandoned(jobId, running));
      }
    },
    stopTransfer: (jobId) => end(jobId, transfers.get(jobId)),
    exportDisks: (vmId, disks, signal) =>
      exportDisks(environment, vmId, disks, AbortSignal.any([signal, stopping.signal])),
    async stop() {
      stopping.abort(new BlixardError("SHUTTING_DOWN", `${nodeId} is stopping`));
      await Promise.all(transfers.values().map(({ ended }) => ended));
    },
  };
}
