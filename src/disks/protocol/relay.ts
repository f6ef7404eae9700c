/**
 * The relay of one guest carries its writes to the copies of all its disks, and needs no daemon for that. It loads no
 * packages, because it runs in a small process of its own. `relay-disk.ts` says when a write succeeds, and
 * `relay-lease.ts` for how long the guest may run.
 *
 * Less than a tenth of its CPU time is compiled JavaScript; the rest is Node.js and the kernel. A native relay would be
 * cheaper, but would need a compiler and a TLS library of its own.
 */
import type { Clock } from "#base/clock.ts";
import type {
  DiskRanges,
  FillProgress,
  LogStatus,
  RelaySettings,
  RelayStatus,
  ServerTicket,
  Ticket,
} from "../ports.ts";
import { DRIVE_SYMPTOMS, type DriveTrouble, SLOW_WRITE_MS } from "../rules/copy-drive.ts";
import { createRelayDisk, type GuestWrite, type RelayDisk, type RelayDiskOptions } from "./relay-disk.ts";
import { createRelayLease, type LeaseOptions } from "./relay-lease.ts";
import { type ProbedDrive, watchUnattendedDrive } from "./unattended-drive.ts";
import { type ActivityLog, createActivityLog, type LogStorage } from "./activity-log.ts";

export interface Relay<Write extends GuestWrite> {
  find(name: string): RelayedDisk<Write> | undefined;
  /** The guest has these disks now. Those that have not changed keep their connections. */
  configure(settings: RelaySettings): void;
  /** These copies must confirm each write. A new relay confirms none until it knows them. */
  setCopies(epochs: readonly number[]): void;
  /** A failure becomes the problem in the status. */
  connect(epoch: number, name: string, ticket: Ticket): Promise<void>;
  status(epoch: number): RelayStatus;
  /** This copy holds up neither the guest's writes nor its lease, until `finishFill` has said that it is done. */
  beginFill(epoch: number): void;
  /** Undefined: this relay has not seen the fill begin, so the copy may have missed anything. */
  finishFill(epoch: number): FillProgress | undefined;
  /** Call this every `PROBE_INTERVAL_MS`. */
  probe(): void;
  /** The guest's writes no longer wait for a copy. */
  release(): void;
  /** Returns the writes that have succeeded since then. It leaves out a disk that has had too many. */
  listUnconfirmed(): readonly DiskRanges[];
  findLog(name: string): ActivityLog | undefined;
  /** These three concern the logs of all disks. */
  inspectLog(): LogStatus;
  ageLog(): void;
  trimLog(): Promise<boolean>;
}

export interface RelayedDisk<Write extends GuestWrite> {
  readonly disk: RelayDisk<Write>;
  readonly sizeBytes: number;
}

export interface RelayOptions<Write extends GuestWrite> extends ProbedDrive {
  readonly clock: Pick<Clock, "now" | "monotonicMs">;
  readonly setTimer: RelayDiskOptions["setTimer"];
  /** Opens a connection, and passes it to `RelayDisk.connect`. It must refuse a server whose disk has another size. */
  readonly dial: (ticket: ServerTicket, epoch: number, relayed: RelayedDisk<Write>) => Promise<void>;
  readonly lease: LeaseOptions;
  /** @param index is the place of the disk in the settings */
  readonly openLog: (index: number, sizeBytes: number) => LogStorage;
}

/** The relay reports this about one copy. */
interface CopyNews {
  problem: string;
  refusal?: DriveTrouble;
  readonly confirmed: { quickWrites: number; bytes: number };
  readonly waits: { startTimeMs: number; timeMs: number }[];
  readonly connecting: Set<unknown>;
}

const REPORTED_WAIT_MS = 100;
const MAXIMUM_WAITS = 64;

export function createRelay<Write extends GuestWrite>(options: RelayOptions<Write>): Relay<Write> {
  const { clock, setTimer, dial, openLog } = options;
  const lease = createRelayLease(options.lease);
  const drive = watchUnattendedDrive(options, () => lease.giveUp());
  const disks = new Map<string, RelayedDisk<Write>>();
  let logs = new Map<string, ActivityLog>();
  const news = new Map<number, CopyNews>();
  const newsOf = (epoch: number): CopyNews =>
    news.getOrInsertComputed(epoch, () => ({
      problem: "",
      confirmed: { quickWrites: 0, bytes: 0 },
      waits: [],
      connecting: new Set(),
    }));
  let copies: readonly number[] = [];
  let fillingEpoch: number | undefined;

  function setFilling(epoch: number | undefined): void {
    fillingEpoch = epoch;
    lease.setFilling(epoch);
  }

  const diskOptions: RelayDiskOptions = {
    clock,
    setTimer,
    onRefused: (epoch, refusal) =>
      void Object.assign(newsOf(epoch), { refusal, problem: `its drive ${DRIVE_SYMPTOMS[refusal]}` }),
    onConfirmed(epoch, waitedMs, bytes) {
      const copy = newsOf(epoch);
      copy.problem = "";
      copy.confirmed.bytes += bytes;
      if (waitedMs < SLOW_WRITE_MS) copy.confirmed.quickWrites++;
      if (waitedMs < REPORTED_WAIT_MS || epoch === fillingEpoch) return;
      const wait = { startTimeMs: Math.round(clock.now() - waitedMs), timeMs: clock.now() };
      const { waits } = copy;
      const last = waits.at(-1);
      // Without a daemon, the last one grows.
      const isSame = last !== undefined && (wait.startTimeMs <= last.timeMs || waits.length === MAXIMUM_WAITS);
      if (isSame) last.timeMs = wait.timeMs;
      else waits.push(wait);
    },
  };

  return {
    find: (name) => disks.get(name),
    configure(settings) {
      // A new disk would not know of the fill, so the fill fails.
      if (!settings.disks.every(({ name, sizeBytes }) => disks.get(name)?.sizeBytes === sizeBytes))
        setFilling(undefined);
      logs = new Map(
        settings.disks.map(({ name, sizeBytes }, index) => [name, createActivityLog(openLog(index, sizeBytes))]),
      );
      const sizes = new Map(settings.disks.map(({ name, sizeBytes }) => [name, sizeBytes]));
      for (const [name, { disk, sizeBytes }] of disks) {
        if (sizes.get(name) === sizeBytes) continue;
        disk.release();
        disks.delete(name);
      }
      for (const [name, sizeBytes] of sizes) {
        disks.getOrInsertComputed(name, () => ({ disk: createRelayDisk(diskOptions), sizeBytes }));
      }
    },
    setCopies(epochs) {
      for (const { disk } of disks.values()) disk.setCopies(epochs);
      lease.setCopies(epochs);
      if (fillingEpoch !== undefined && copies.includes(fillingEpoch) && !epochs.includes(fillingEpoch))
        setFilling(undefined);
      copies = epochs;
    },
    beginFill(epoch) {
      for (const { disk } of disks.values()) disk.beginFill(epoch);
      setFilling(epoch);
    },
    finishFill(epoch) {
      if (epoch !== fillingEpoch) return undefined;
      const all = Array.from(disks, ([name, { disk }]) => ({ disk: name, ranges: disk.takeMissed() }));
      const missed = all.filter(({ ranges }) => ranges.length > 0);
      if (missed.length > 0 || disks.values().some(({ disk }) => disk.hasLateWrites()))
        return { isDone: false, missed };
      for (const { disk } of disks.values()) disk.endFill();
      setFilling(undefined);
      return { isDone: true, missed };
    },
    async connect(epoch, name, ticket) {
      const relayed = disks.get(name);
      if (relayed === undefined) return;
      const copy = newsOf(epoch);
      const use = (server: ServerTicket, connect: (server: ServerTicket) => Promise<void>): Promise<void> =>
        connect(server).catch((error: unknown) => {
          const reason = error instanceof Error ? error.message : "unknown error";
          copy.problem = `its TCP port ${server.port} cannot be used: ${reason}`;
        });
      copy.connecting.add(relayed);
      await Promise.all([
        use({ ...ticket.lease, host: ticket.host }, (server) => lease.connect(epoch, server)),
        use(ticket, (server) => dial(server, epoch, relayed)),
      ]);
      copy.connecting.delete(relayed);
    },
    status(epoch) {
      drive.onAttended();
      const { problem, refusal, confirmed, waits, connecting } = newsOf(epoch);
      const granted = lease.status(epoch);
      const { connection = "open" } = granted ?? {};
      // Only the ticket of a disk names the lease server. And a path that has stalled the probes has stalled the writes.
      const needsLease = connection === "closed" || connection === "stalled";
      const unconnected = [...disks].filter(([, { disk }]) => needsLease || !disk.isConnected(epoch));
      return {
        waitingMs: Math.max(0, ...disks.values().map(({ disk }) => disk.waitingMs(epoch))),
        isConnected: unconnected.length === 0 && connection === "open",
        needTickets: unconnected
          .filter(([, relayed]) => !connecting.has(relayed))
          .map(([name, { sizeBytes }]) => ({ name, sizeBytes })),
        problem,
        refusal,
        confirmed: { ...confirmed },
        isFilling: epoch === fillingEpoch,
        waits: waits.splice(0),
        lease: granted,
      };
    },
    probe() {
      drive.tick();
      lease.probe();
    },
    release() {
      lease.release();
      for (const { disk } of disks.values()) disk.release();
    },
    findLog: (name) => logs.get(name),
    inspectLog: () => ({
      loggedBytes: logs.values().reduce((sum, log) => sum + log.loggedBytes(), 0),
      writes: disks.values().reduce((sum, { disk }) => sum + disk.countWrites(), 0),
    }),
    ageLog() {
      for (const log of logs.values()) log.age();
    },
    trimLog: async () => (await Promise.all(logs.values().map((log) => log.trim()))).every(Boolean),
    listUnconfirmed: () =>
      [...disks].flatMap(([name, { disk }]) => {
        const ranges = disk.unconfirmed();
        return ranges === undefined ? [] : { disk: name, ranges };
      }),
  };
}
