/** Runs the real relay (`protocol/relay.ts`) beside a simulated guest. It needs no daemon, so it waits on the host's clock. */
import { NOT_NEEDED } from "#base/waiting.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { Host } from "#runtime/simulated/host-state.ts";
import type { ServedFile } from "#runtime/simulated/simulated-host.ts";
import type { RelaySettings, ServerTicket } from "../ports.ts";
import { createRelay, type Relay, type RelayedDisk } from "../protocol/relay.ts";
import type { GuestWrite, ServerListener } from "../protocol/relay-disk.ts";
import { PROBE_INTERVAL_MS } from "../rules/copy-lease.ts";
import { BLOCK_BYTES, type BlockWrite } from "./disk-data.ts";
import { createProbeLinks, type ProbeLinks } from "./probe-links.ts";
import type { LogStorage } from "../protocol/activity-log.ts";
import type { VmDirectory } from "./host-files.ts";

export type MemoryWrite = GuestWrite & BlockWrite;

interface Connection {
  readonly hostName: string;
  /** Undefined: the host has no other hosts, and its guests do not write. */
  readonly server: ServedFile | undefined;
  readonly listener: ServerListener;
  /** The other host has not got these yet. */
  readonly unsent: MemoryWrite[];
  /** The server has waited for its drive since then. */
  waitingSinceMs?: number | undefined;
  closedAtMs?: number;
}

const RESEND_MS = 1000;
/** The kernel goes on sending for this long after a process has closed its connection. So a write can arrive late. */
const LINGER_MS = 100_000;

export class MemoryRelay {
  readonly #host: Host;
  readonly #relay: Relay<MemoryWrite>;
  readonly #connections = new Set<Connection>();
  readonly #probes: ProbeLinks;
  readonly #power: AbortSignal;
  readonly #life = new AbortController();
  #isResending = false;
  unlock: (() => readonly ByteRange[]) | undefined;

  /** @param instanceId names the guest whose lease it renews */
  constructor(host: Host, instanceId: string, settings: RelaySettings, directory: VmDirectory) {
    this.#host = host;
    this.#power = host.power.signal;
    this.#probes = createProbeLinks(host);
    const { dial, knock } = this.#probes;
    const { clock, readUptimeMs = () => clock.monotonicMs() } = host;
    const renew = (deadlineMs: number): void => host.guardian.fence.renew(instanceId, deadlineMs);
    const lease = { dial, knock, readUptimeMs, renew };
    this.#relay = createRelay({
      clock,
      setTimer: (delayMs, onDue) =>
        void clock.delay(delayMs, this.#life.signal).then(
          () => this.use(onDue),
          () => undefined,
        ),
      dial: async (...parts) => this.#dial(...parts),
      lease,
      openLog: (index) => openLogStorage(directory, index),
      countDriveWrites: () => 0,
      probeDrive: () =>
        host.drive.awaitTurn(clock, this.#life.signal).then(() => host.drive.writeError?.reason !== "disk_error"),
    });
    this.#relay.configure(settings);
    this.#probeRegularly();
  }

  #probeRegularly(): void {
    const probe = (): void => {
      this.use((relay) => relay.probe());
      this.#probeRegularly();
    };
    this.#host.clock.delay(PROBE_INTERVAL_MS, this.#life.signal).then(probe, () => undefined);
  }

  get isAlive(): boolean {
    return !this.#life.signal.aborted;
  }

  /** Calls the relay, and then lets its connections carry what it has sent. */
  use<T>(work: (relay: Relay<MemoryWrite>) => T): T {
    const result = work(this.#relay);
    this.#carry();
    return result;
  }

  /** Also call this when the daemon that has the lock has ended. */
  endLock(): readonly ByteRange[] {
    const { unlock } = this;
    this.unlock = undefined;
    return this.use(() => unlock?.() ?? []);
  }

  kill(): void {
    this.#life.abort(NOT_NEEDED);
    this.#probes.close();
    for (const connection of this.#connections) connection.closedAtMs ??= this.#host.clock.monotonicMs();
  }

  #dial({ host: hostName, key }: ServerTicket, epoch: number, { disk, sizeBytes }: RelayedDisk<MemoryWrite>): void {
    const { reach, clock } = this.#host;
    // The relay connects directly, and that path can fail while the daemons reach each other.
    const server = reach?.(hostName)?.findServer(key);
    if (reach !== undefined && server === undefined) throw new Error("there is no answer");
    if (server !== undefined && server.sizeBytes !== sizeBytes) throw new Error("its disk has another size");
    const unsent: MemoryWrite[] = [];
    const ends: Pick<Connection, "closedAtMs"> = {};
    const close = (): void => void (ends.closedAtMs ??= clock.monotonicMs());
    const listener = disk.connect(epoch, { send: (write) => unsent.push(write), close });
    this.#connections.add(Object.assign(ends, { hostName, server, listener, unsent }));
  }

  #carry(): void {
    const { reach, clock } = this.#host;
    if (this.isAlive) this.#probes.carry();
    for (const connection of this.#connections) {
      if (reach?.(connection.hostName) !== undefined && connection.server?.isStalled !== true)
        this.#deliver(connection);
      const { closedAtMs, unsent } = connection;
      const isOver = closedAtMs !== undefined && (unsent.length === 0 || clock.monotonicMs() > closedAtMs + LINGER_MS);
      if (isOver) this.#connections.delete(connection);
    }
    if (this.#isResending || this.#connections.values().every(({ unsent }) => unsent.length === 0)) return;
    this.#isResending = true;
    const resend = (): void => {
      this.#isResending = false;
      this.#carry();
    };
    clock.delay(RESEND_MS, this.#power).then(resend, () => undefined);
  }

  #deliver(connection: Connection): void {
    const { server, listener, unsent } = connection;
    if (unsent.length > 0 && server?.hasEnded === false) {
      const nowMs = this.#host.clock.monotonicMs();
      if (server.delays(nowMs - (connection.waitingSinceMs ??= nowMs))) return;
    }
    connection.waitingSinceMs = undefined;
    for (const write of unsent.splice(0)) {
      if (server?.hasEnded !== false) break;
      const error = server.write(write);
      if (!this.isAlive) continue;
      if (error === undefined) listener.onConfirmed(write.id);
      else listener.onFailed(error.reason === "disk_full" ? "full" : "failing");
    }
    if (this.isAlive && server?.hasEnded === true) listener.onFailed();
  }
}

function openLogStorage(directory: VmDirectory, index: number): LogStorage {
  return {
    regionBytes: BLOCK_BYTES,
    async add(regions) {
      for (const region of regions) directory.activityLog?.get(index)?.add(region);
    },
    replace: async (regions) => void (directory.activityLog ??= new Map()).set(index, new Set(regions)),
  };
}
