/**
 * All guests of the guardian. At most one instance per VM runs, and each exit is kept until a daemon has acknowledged
 * it.
 *
 *   (record written) → starting → running → exited → (acknowledged: forgotten)
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { CONSOLE_BLOCK_BYTES } from "./console-output.ts";
import type { ControlGroups } from "./control-groups.ts";
import { type Guest, type StopTimeouts, startGuest } from "./guest.ts";
import type { GuestChannel } from "./guest-channel.ts";
import { createGuestRecords, type GuestRecord } from "./guest-records.ts";
import type { ExitReason, GroupLimits, GroupSupport, GuestCommand, GuestExit, GuestReport } from "./protocol.ts";
import type { SerialHubs } from "./serial-hub.ts";

export interface Guests {
  readonly runningCount: number;
  readonly groupSupport: GroupSupport;
  list(): readonly GuestReport[];
  /**
   * @throws BlixardError VM_STATE_CONFLICT if another instance of the VM runs; GUARDIAN_UNAVAILABLE after `endAll`;
   * DISK_FULL, TOOL_MISSING, …
   */
  spawn(command: GuestCommand): Promise<GuestReport>;
  end(instanceId: string, reason: ExitReason, graceMs: number): void;
  limit(instanceId: string, limits: GroupLimits): Promise<void>;
  /** Kills all guests that may start on other nodes. Returns their number. */
  endFenced(): number;
  /** Ends all guests and waits for their exit. Starts no others from then on. */
  endAll(reason: ExitReason, timeouts: StopTimeouts): Promise<void>;
  acknowledge(instanceId: string): Promise<void>;
  channel(instanceId: string, name: string): GuestChannel | undefined;
  close(): void;
}

export interface GuestsOptions {
  readonly stateDir: string;
  readonly bootId: string;
  readonly hubs: SerialHubs;
  readonly groups: ControlGroups;
  /** Exits of earlier guardians' guests. */
  readonly reports: readonly GuestReport[];
  readonly now: () => number;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly readUptimeSeconds: () => number;
  readonly onExited: (report: GuestReport) => void;
  readonly onStderr: (report: GuestReport) => void;
  readonly onTrouble: (message: string, error: unknown) => void;
}

interface Entry {
  readonly record: GuestRecord;
  readonly fenced: boolean;
  guest: Guest | undefined;
  exit: GuestExit | undefined;
  /** Settles when the guest was started or the start failed. */
  starting: Promise<void>;
  finished: Promise<void>;
  /** A request to end the guest arrived while it was starting. */
  endWhenStarted: { readonly reason: ExitReason; readonly timeouts: StopTimeouts } | undefined;
}

const RECORD_RETRY_MS = 5_000;
const MAXIMUM_GUESTS = 4_096;

export function createGuests(options: GuestsOptions): Guests {
  const records = createGuestRecords(options.stateDir);
  const entries = new Map<string, Entry>();
  const consoleBuffer = Buffer.allocUnsafeSlow(CONSOLE_BLOCK_BYTES);
  const { tasks } = options;
  const closed = new AbortController();
  let isEnding = false;
  for (const report of options.reports) entries.set(report.instanceId, newEntry({ ...report, bootId: "" }, false));

  async function start(command: GuestCommand, entry: Entry): Promise<void> {
    let release: (() => void) | undefined;
    try {
      await records.write(entry.record);
      const lease = await options.hubs.lease(command.vmId, command.logDir);
      release = () => lease.release();
      const { stateDir, now, onTrouble } = options;
      const { hub } = lease;
      const group = command.limits && (await options.groups.create(command, command.limits));
      const onStderr = (): void => options.onStderr(toReport(entry));
      entry.guest = await startGuest({ command, group, stateDir, hub, consoleBuffer, now, onStderr, onTrouble, tasks });
      entry.guest.drained.then(release, release);
    } catch (error) {
      release?.();
      entries.delete(command.instanceId);
      await options.groups.remove(command);
      await records.remove(command.instanceId).catch(() => {});
      throw error;
    }
    const { guest } = entry;
    entry.finished = tasks.run(
      { name: "hypervisor", vmId: command.vmId, warning: "could not report the exit of a guest" },
      () => watch(entry, guest),
    ).ended;
    const early = entry.endWhenStarted;
    if (early !== undefined) entry.guest.end(early.reason, early.timeouts);
  }

  async function watch(entry: Entry, guest: Guest): Promise<void> {
    const exit = await guest.exited;
    await options.groups.remove(entry.record);
    entry.guest = undefined;
    entry.exit = exit;
    await recordExit(options, closed.signal, async () => {
      if (entries.get(entry.record.instanceId) === entry) await records.write({ ...entry.record, exit });
    });
    options.onExited(toReport(entry));
  }

  const running = (): Entry[] => [...entries.values()].filter((entry) => entry.exit === undefined);

  return {
    get runningCount() {
      return running().length;
    },
    groupSupport: options.groups.support,
    list: () => [...entries.values()].map(toReport),
    async spawn(command) {
      const existing = entries.get(command.instanceId);
      if (existing !== undefined) {
        await existing.starting;
        return toReport(existing);
      }
      if (isEnding) throw new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian is stopping");
      requireRoomFor(command.vmId, entries);
      const entry = newEntry(startRecordOf(command, options), command.fenced);
      entries.set(command.instanceId, entry);
      entry.starting = start(command, entry);
      await entry.starting;
      return toReport(entry);
    },
    end(instanceId, reason, graceMs) {
      const entry = entries.get(instanceId);
      if (entry !== undefined && entry.exit === undefined) endEntry(entry, reason, { graceMs });
    },
    limit: async (instanceId, limits) => entries.get(instanceId)?.guest?.group?.setLimits(limits),
    endFenced() {
      const fenced = running().filter((entry) => entry.fenced);
      for (const entry of fenced) endEntry(entry, "fenced", { graceMs: 0 });
      return fenced.length;
    },
    async endAll(reason, timeouts) {
      isEnding = true;
      const all = running();
      for (const entry of all) endEntry(entry, reason, timeouts);
      await Promise.all(all.map((entry) => entry.starting.then(() => entry.finished, toBlixardError)));
    },
    async acknowledge(instanceId) {
      const entry = entries.get(instanceId);
      if (entry === undefined || entry.exit === undefined) return;
      entries.delete(instanceId);
      await records.remove(instanceId);
    },
    channel: (instanceId, name) => entries.get(instanceId)?.guest?.channel(name),
    close: () => closed.abort(),
  };
}

function requireRoomFor(vmId: string, entries: ReadonlyMap<string, Entry>): void {
  const other = entries.values().find(({ record, exit }) => exit === undefined && record.vmId === vmId);
  if (other !== undefined) {
    throw new BlixardError("VM_STATE_CONFLICT", `instance ${other.record.instanceId} of this VM is already running`);
  }
  if (entries.size >= MAXIMUM_GUESTS) {
    throw new BlixardError("TOO_MANY_REQUESTS", `the guardian already has ${MAXIMUM_GUESTS} guests`);
  }
}

/** If the disk is full, the exit is still reported, and written later. */
async function recordExit(
  { clock, tasks, onTrouble }: GuestsOptions,
  signal: AbortSignal,
  write: () => Promise<void>,
): Promise<void> {
  await write().catch((error: unknown) => {
    onTrouble("could not record the exit of a guest", error);
    const task = { name: "guardian", clock, backoff: RECORD_RETRY_MS, signal } as const;
    tasks.repeat(task, () => write().then(() => "done")).start(RECORD_RETRY_MS);
  });
}

function endEntry(entry: Entry, reason: ExitReason, timeouts: StopTimeouts): void {
  if (entry.guest === undefined) entry.endWhenStarted ??= { reason, timeouts };
  else entry.guest.end(reason, timeouts);
}

function startRecordOf({ vmId, instanceId, metadata }: GuestCommand, options: GuestsOptions): GuestRecord {
  const startTimeMs = options.now();
  const startUptimeSeconds = options.readUptimeSeconds();
  return { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds, bootId: options.bootId, exit: undefined };
}

function newEntry(record: GuestRecord, fenced: boolean): Entry {
  return {
    record,
    fenced,
    guest: undefined,
    exit: record.exit,
    starting: Promise.resolve(),
    finished: Promise.resolve(),
    endWhenStarted: undefined,
  };
}

function toReport(entry: Entry): GuestReport {
  const { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds } = entry.record;
  const identity = entry.guest?.identity;
  const stderrTail = entry.guest?.stderrTail() || undefined;
  return { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds, identity, exit: entry.exit, stderrTail };
}
