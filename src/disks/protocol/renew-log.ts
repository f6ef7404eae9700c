/**
 * Keeps the activity log (`activity-log.ts`) of a guest whose copy is complete, and the baseline that makes it count.
 *
 *   the relay notes the moment ─► the hypervisor announces all regions again ─► the disks are synced
 *                              ─► the relay drops the earlier regions ─► the baseline says which copy the log refers to
 *
 * The earlier writes are then durable on both hosts. A crash between two steps only leaves the log longer.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { LogStatus, SenderPorts } from "../ports.ts";
import { checkJobs } from "./check-jobs.ts";
import type { GuestRelay } from "./guest-relay.ts";
import { hasEveryWrite, type SenderStateFile } from "./sender-state.ts";

export interface LogRenewal {
  /** Begins the log, or shortens it if that is due. It has no effect without a complete copy. */
  renewIfDue(): Promise<void>;
  /** Does that regularly. */
  repeat(signal: AbortSignal): Repetition;
  /** Call this when the copy ends. It waits for the writes that are under way. */
  close(): Promise<void>;
  /** Does `work`, which the hypervisor refuses while it announces writes. */
  without<T>(work: () => Promise<T>): Promise<T>;
}

interface RenewalOptions {
  readonly ports: SenderPorts;
  readonly relay: GuestRelay;
  readonly state: SenderStateFile;
  readonly vmId: string;
  readonly instanceId: string;
  readonly tasks: Tasks;
  readonly clock: Clock;
  readonly lifetime: AbortSignal;
}

/** Comparing this much takes a moment, so a shorter log is left alone. */
const SHORT_LOG_BYTES = 2 ** 25;
/** After a renewal, the first write to each region costs a sync. So the log of a busy guest grows for this long. */
const BUSY_PERIOD_MS = 60_000;
const BUSY_WRITES_PER_SECOND = 200;
const POLL_MS = 1_000;
const TASK = {
  name: "disk_copy",
  subject: "activity log",
  warning: "cannot log where a guest writes; after a crash, all its data may have to be compared with its copy",
  toleratedFailures: 3,
} as const;

export function createLogRenewal(options: RenewalOptions): LogRenewal {
  const { ports, relay, state, vmId, instanceId, tasks, clock, lifetime } = options;
  const { jobs, files } = ports;
  const inOrder = createQueue();
  let holds = 0;
  /** Undefined: this daemon has not renewed the log that there may be. */
  let renewed: { readonly epoch: number; readonly atMs: number } | undefined;
  let seen = { writes: 0, atMs: 0 };

  function isDue({ loggedBytes, writes }: LogStatus, renewedAtMs: number): boolean {
    const atMs = clock.monotonicMs();
    const isBusy = (writes - seen.writes) * 1000 > BUSY_WRITES_PER_SECOND * (atMs - seen.atMs);
    seen = { writes, atMs };
    return loggedBytes > SHORT_LOG_BYTES && (!isBusy || atMs - renewedAtMs >= BUSY_PERIOD_MS);
  }

  async function readCompleteEpoch(): Promise<number | undefined> {
    const known = await state.read();
    return hasEveryWrite(known) ? known.epoch : undefined;
  }

  async function renewIfDue(): Promise<void> {
    const epoch = await readCompleteEpoch();
    if (epoch === undefined || holds > 0) return;
    const link = await relay.open(lifetime);
    const status = await link.inspectLog();
    if (renewed?.epoch === epoch && !isDue(status, renewed.atMs)) return;
    await link.ageLog();
    if (!(await jobs.announceAnew())) return;
    await jobs.syncDisks();
    // Otherwise, the copy may lack one of the earlier writes.
    if (!(await checkJobs(jobs)) || (await readCompleteEpoch()) !== epoch) return;
    const baseline = await files.readBaseline();
    const isCurrent = baseline?.instanceId === instanceId && baseline.epoch === epoch;
    if (!isCurrent) await files.removeBaseline();
    if (!(await link.trimLog())) throw new BlixardError("HYPERVISOR_FAILED", "the relay has lost its log");
    if (!isCurrent) await files.writeBaseline({ epoch, instanceId, disks: ports.relay.readSettings()?.disks ?? [] });
    renewed = { epoch, atMs: clock.monotonicMs() };
  }

  async function close(): Promise<void> {
    renewed = undefined;
    if ((await files.readBaseline())?.instanceId === instanceId) await files.removeBaseline();
    await jobs.endAnnouncing();
  }

  return {
    renewIfDue: () => inOrder(renewIfDue),
    repeat: (signal) => tasks.repeat({ ...TASK, vmId, clock, signal }, () => inOrder(renewIfDue).then(() => POLL_MS)),
    close: () => inOrder(close),
    async without(work) {
      holds++;
      try {
        if ((await state.read()) !== undefined) await inOrder(close);
        return await work();
      } finally {
        holds--;
      }
    },
  };
}
