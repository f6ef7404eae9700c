/**
 * All guests of the guardian. At most one instance per VM runs, and each exit is kept until a daemon has acknowledged
 * it.
 *
 *   (record written) → starting → running → exited → (acknowledged: forgotten)
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { type GuestFreeze, type GuestLease, isFrozen } from "#model/cluster/guest-lease.ts";
import type { ControlGroups } from "./control-groups.ts";
import type { Fence } from "./fence.ts";
import { type Guest, startGuest, type StartGuestOptions, type StopTimeouts } from "./guest.ts";
import type { GuestChannel } from "./guest-channel.ts";
import { type GuestRecord, removeRecord, writeRecord } from "./guest-records.ts";
import type {
  EncodedSecrets,
  ExitReason,
  GroupLimits,
  GroupSupport,
  GuestCommand,
  GuestReport,
  OutputRules,
} from "./protocol.ts";
import type { LendHub } from "./serial-hub.ts";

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
  /** Kills all guests that may start on other nodes. */
  endFenced(): void;
  /** Says whether a guest has started with the lease of the node. While a daemon can restart one, it counts after its end. */
  needLease(hasDaemon: boolean): boolean;
  /** Ends all guests and waits for their exit. Starts no others from then on. */
  endAll(reason: ExitReason, timeouts: StopTimeouts): Promise<void>;
  acknowledge(instanceId: string): Promise<void>;
  secretsOf(instanceId: string): EncodedSecrets;
  setOutput(instanceId: string, rules: OutputRules): Promise<void>;
  channel(instanceId: string, name: string): GuestChannel | undefined;
}

export interface GuestsOptions extends Pick<StartGuestOptions, "stateDir" | "tasks" | "log"> {
  readonly bootId: string;
  readonly lendHub: LendHub;
  readonly groups: ControlGroups;
  /** Exits of earlier guardians' guests. */
  readonly records: readonly GuestRecord[];
  readonly clock: Clock;
  readonly readUptimeSeconds: () => number;
  readonly onExited: (report: GuestReport) => void;
  readonly onStderr: (report: GuestReport) => void;
  readonly fence: Pick<Fence, "add" | "remove">;
  /** The guest was frozen or thawed. */
  readonly onFreeze: (report: GuestReport) => void;
}

interface Entry {
  record: GuestRecord;
  readonly fenced: boolean;
  readonly firstLease: GuestLease;
  freeze?: GuestFreeze;
  /** They are not part of the record, which is written to the disk. */
  secrets?: EncodedSecrets | undefined;
  guest?: Guest | undefined;
  /** Settles when the guest was started or the start failed. */
  starting?: Promise<void>;
  finished?: Promise<void>;
  /** A request to end the guest arrived while it was starting. */
  endWhenStarted?: { readonly reason: ExitReason; readonly timeouts: StopTimeouts };
}

const RECORD_RETRY_MS = 5_000;
const MAXIMUM_GUESTS = 4_096;

export function createGuests(options: GuestsOptions): Guests {
  const { stateDir, bootId, groups, fence, clock, tasks, log } = options;
  const entries = new Map<string, Entry>();
  let isEnding = false;
  for (const record of options.records) entries.set(record.instanceId, { record, fenced: false, firstLease: "none" });

  async function start(command: GuestCommand, entry: Entry): Promise<void> {
    const lease = new DisposableStack();
    const release = (): void => lease.dispose();
    fence.add(command.instanceId, entry.firstLease, (freeze) => {
      entry.freeze = freeze;
      entry.guest?.setFrozen(isFrozen(freeze));
      options.onFreeze(toReport(entry));
    });
    try {
      await writeRecord(stateDir, entry.record);
      const hub = await options.lendHub(command, lease);
      hub.setCapacity(command.logBytes);
      const group = command.limits && (await groups.create(command, command.limits));
      const onStderr = (): void => options.onStderr(toReport(entry));
      entry.guest = await startGuest({ ...options, command, group, hub, onStderr });
      if (isFrozen(entry.freeze)) entry.guest.setFrozen(true);
      entry.guest.drained.then(release, release);
    } catch (error) {
      release();
      fence.remove(command.instanceId);
      entries.delete(command.instanceId);
      await groups.remove(command);
      await succeeds(removeRecord(stateDir, command.instanceId));
      throw error;
    }
    const { guest, endWhenStarted } = entry;
    const task = { name: "hypervisor", vmId: command.vmId, warning: "could not report the exit of a guest" } as const;
    entry.finished = tasks.run(task, () => watch(entry, guest)).ended;
    if (endWhenStarted !== undefined) guest.end(endWhenStarted.reason, endWhenStarted.timeouts);
  }

  async function watch(entry: Entry, guest: Guest): Promise<void> {
    const exit = await guest.exited;
    fence.remove(entry.record.instanceId);
    await groups.remove(entry.record);
    entry.guest = undefined;
    entry.secrets = undefined;
    entry.record = { ...entry.record, exit };
    async function write(): Promise<"done"> {
      if (entries.get(entry.record.instanceId) === entry) await writeRecord(stateDir, entry.record);
      return "done";
    }
    // If the disk is full, the exit is still reported, and written later.
    await write().catch((error: unknown) => {
      log("could not record the exit of a guest", {}, error);
      tasks.repeat({ name: "guardian", clock, backoff: RECORD_RETRY_MS }, write).start(RECORD_RETRY_MS);
    });
    options.onExited(toReport(entry));
  }

  const running = (): Entry[] => [...entries.values()].filter(({ record }) => record.exit === undefined);

  return {
    get runningCount() {
      return running().length;
    },
    groupSupport: options.groups.support,
    list: () => [...entries.values()].map(toReport),
    async spawn(command) {
      const { vmId, instanceId, metadata, fenced, lease: firstLease = "none", secrets } = command;
      let entry = entries.get(instanceId);
      if (entry === undefined) {
        if (isEnding) throw new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian is stopping");
        requireRoomFor(vmId, entries);
        // The guardian runs for a long time, so it must use the current wall clock, like the daemons.
        const startTimeMs = Date.now();
        const startUptimeSeconds = options.readUptimeSeconds();
        const record = { vmId, instanceId, metadata, bootId, startTimeMs, startUptimeSeconds };
        entry = { record, fenced, firstLease, secrets };
        entries.set(instanceId, entry);
        entry.starting = start(command, entry);
      }
      await entry.starting;
      return toReport(entry);
    },
    end(instanceId, reason, graceMs) {
      const entry = entries.get(instanceId);
      if (entry !== undefined) endEntry(entry, reason, { graceMs });
    },
    limit: async (instanceId, limits) => entries.get(instanceId)?.guest?.group?.setLimits(limits),
    endFenced() {
      for (const entry of running()) if (entry.fenced) endEntry(entry, "fenced", { graceMs: 0 });
    },
    needLease: (hasDaemon) =>
      entries.values().some(({ firstLease, record }) => firstLease !== "none" && (hasDaemon || !record.exit)),
    async endAll(reason, timeouts) {
      isEnding = true;
      const all = running();
      for (const entry of all) endEntry(entry, reason, timeouts);
      await Promise.allSettled(all.map(async (entry) => entry.starting?.then(() => entry.finished)));
    },
    async acknowledge(instanceId) {
      if (entries.get(instanceId)?.record.exit === undefined) return;
      entries.delete(instanceId);
      await removeRecord(stateDir, instanceId);
    },
    secretsOf: (instanceId) => entries.get(instanceId)?.secrets ?? {},
    async setOutput(instanceId, rules) {
      const entry = entries.get(instanceId);
      if (entry?.guest === undefined) return;
      entry.secrets = rules.secrets;
      await entry.guest.setOutput(rules);
    },
    channel: (instanceId, name) => entries.get(instanceId)?.guest?.channel(name),
  };
}

function requireRoomFor(vmId: string, entries: ReadonlyMap<string, Entry>): void {
  const other = entries.values().find(({ record }) => record.exit === undefined && record.vmId === vmId);
  if (other !== undefined) {
    throw new BlixardError("VM_STATE_CONFLICT", `instance ${other.record.instanceId} of this VM is already running`);
  }
  if (entries.size >= MAXIMUM_GUESTS) {
    throw new BlixardError("TOO_MANY_REQUESTS", `the guardian already has ${MAXIMUM_GUESTS} guests`);
  }
}

function endEntry(entry: Entry, reason: ExitReason, timeouts: StopTimeouts): void {
  if (entry.guest === undefined) entry.endWhenStarted ??= { reason, timeouts };
  else entry.guest.end(reason, timeouts);
}

function toReport({ record, guest, freeze }: Entry): GuestReport {
  const { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds, exit } = record;
  const stderrTail = guest?.stderrTail() || undefined;
  const { identity } = guest ?? {};
  return { vmId, instanceId, metadata, startTimeMs, startUptimeSeconds, identity, exit, stderrTail, freeze };
}
