/**
 * The relay's part of `rules/copy-lease.ts`. It probes the lease server of each copy, which has no disk, so no probe waits
 * for one. Like a write, a renewal needs the answer of every copy that is filled.
 *
 * If the answers stop, it knocks at the server's port. The other host's kernel answers that even if its programs get no
 * processor time, which tells a slow host from one that is dead or cut off.
 */
import { assert } from "#base/assert.ts";
import type { LeaseStatus, ServerTicket } from "../ports.ts";
import { COPY_LEASE_MS } from "../rules/copy-lease.ts";

export interface RelayLease {
  setCopies(epochs: readonly number[]): void;
  /** This copy cannot take the VM over yet, so a renewal does not need its answer. */
  setFilling(epoch: number | undefined): void;
  /** It has no effect if the present connection serves. */
  connect(epoch: number, ticket: ServerTicket): Promise<void>;
  /** Call this every `PROBE_INTERVAL_MS`. */
  probe(): void;
  /** It knocks if that is due, because only a daemon that asks can act on the result. Undefined: there was no ticket. */
  status(epoch: number): LeaseStatus | undefined;
  /** Leaves the lease servers, which end. Only a new ticket brings the lease back. */
  giveUp(): void;
  /** It renews the lease no more. */
  release(): void;
}

export interface LeaseOptions {
  /** This is the guardian's clock. */
  readonly readUptimeMs: () => number;
  /** @param listener must not be called before the result has resolved */
  readonly dial: (ticket: ServerTicket, listener: ProbeListener) => Promise<ProbeConnection>;
  /** Calls `onAnswer` if the host's kernel accepts or refuses a connection. */
  readonly knock: (ticket: ServerTicket, onAnswer: () => void) => void;
  /** The guest may run until this uptime. */
  readonly renew: (deadlineMs: number) => void;
}

export interface ProbeConnection {
  send(): void;
  close(): void;
}

export interface ProbeListener {
  /** The server has answered the oldest open probe. */
  onAnswer(): void;
  onClosed(): void;
}

/** The host of one copy. All times are uptimes. */
interface Grantor {
  ticket: ServerTicket;
  isDialing: boolean;
  link?: { readonly connection: ProbeConnection; readonly sentMs: number[]; hasAnswered: boolean } | undefined;
  /** The last probe that was answered was sent at this time. */
  grantedMs: number;
  /** The first ticket came at this time. */
  readonly sinceMs: number;
  /** The server or the kernel has last answered at this time. */
  heardMs: number;
  /** These were sent since then. */
  knocks?: { readonly firstMs: number; readonly lastMs: number; readonly count: number } | undefined;
}

const MAXIMUM_OPEN_PROBES = 16;
/** After a cut, TCP resends with ever longer pauses. A new connection works as soon as the path does. */
const REDIAL_AFTER_MS = 5_000;
/** Knocking begins when one answer is overdue. */
const KNOCK = { afterMs: 700, intervalMs: 150 };
/** Lost packets and delays of some hundred milliseconds leave at least one of so many knocks answered in this time. */
const SILENT_HOST = { knocks: 6, waitMs: 1_150 };

export function createRelayLease({ readUptimeMs, dial, knock, renew }: LeaseOptions): RelayLease {
  const grantors = new Map<number, Grantor>();
  let copies: readonly number[] = [];
  let fillingEpoch: number | undefined;
  let renewedMs = -Infinity;
  let isReleased = false;

  function renewIfGranted(): void {
    const counting = copies.filter((epoch) => epoch !== fillingEpoch);
    const grantedMs = Math.min(...counting.map((epoch) => grantors.get(epoch)?.grantedMs ?? -Infinity));
    if (counting.length === 0 || grantedMs <= renewedMs) return;
    assert(!isReleased && grantedMs <= readUptimeMs(), "a lease counts from a probe that each copy has answered");
    renewedMs = grantedMs;
    renew(grantedMs + COPY_LEASE_MS);
  }

  function hear(grantor: Grantor): void {
    grantor.heardMs = readUptimeMs();
    grantor.knocks = undefined;
  }

  function send({ link }: Grantor): void {
    if (link === undefined || link.sentMs.length >= MAXIMUM_OPEN_PROBES) return;
    link.sentMs.push(readUptimeMs());
    link.connection.send();
  }

  async function open(grantor: Grantor): Promise<void> {
    const sentMs: number[] = [];
    const connection = await dial(grantor.ticket, {
      onAnswer() {
        const grantedMs = sentMs.shift();
        if (grantor.link?.sentMs !== sentMs || grantedMs === undefined) return;
        grantor.link.hasAnswered = true;
        grantor.grantedMs = grantedMs;
        hear(grantor);
        renewIfGranted();
      },
      onClosed() {
        if (grantor.link?.sentMs === sentMs) grantor.link = undefined;
      },
    });
    // The server ends with its last client, so the earlier connection is closed only now.
    disconnect(grantor);
    if (!grantors.values().some((each) => each === grantor)) return connection.close();
    grantor.link = { connection, sentMs, hasAnswered: false };
    send(grantor);
  }

  function knockIfDue(grantor: Grantor, nowMs: number): void {
    const { firstMs = nowMs, lastMs = -Infinity, count = 0 } = grantor.knocks ?? {};
    if (nowMs - grantor.heardMs < KNOCK.afterMs || nowMs - lastMs < KNOCK.intervalMs) return;
    grantor.knocks = { firstMs, lastMs: nowMs, count: count + 1 };
    knock(grantor.ticket, () => hear(grantor));
  }

  function forget(epochs: Iterable<number>): void {
    for (const epoch of epochs) {
      disconnect(grantors.get(epoch));
      grantors.delete(epoch);
    }
  }

  return {
    setCopies(epochs) {
      forget(copies.filter((epoch) => !epochs.includes(epoch)));
      copies = epochs;
      renewIfGranted();
    },
    setFilling(epoch) {
      fillingEpoch = epoch;
      renewIfGranted();
    },
    async connect(epoch, ticket) {
      if (isReleased) return;
      const nowMs = readUptimeMs();
      const first = { ticket, isDialing: false, grantedMs: -Infinity, sinceMs: nowMs, heardMs: nowMs };
      const grantor = grantors.getOrInsert(epoch, first);
      const serves = grantor.ticket.key === ticket.key && connectionOf(grantor, nowMs) === "open";
      if (grantor.isDialing || serves) return;
      grantor.ticket = ticket;
      grantor.isDialing = true;
      await open(grantor).finally(() => (grantor.isDialing = false));
    },
    probe() {
      for (const grantor of grantors.values()) send(grantor);
    },
    status(epoch) {
      const grantor = grantors.get(epoch);
      if (grantor === undefined) return undefined;
      const nowMs = readUptimeMs();
      knockIfDue(grantor, nowMs);
      const { firstMs = nowMs, count = 0 } = grantor.knocks ?? {};
      return {
        connection: connectionOf(grantor, nowMs),
        silentMs: nowMs - Math.max(grantor.grantedMs, grantor.sinceMs),
        isHostSilent: count >= SILENT_HOST.knocks && nowMs - firstMs >= SILENT_HOST.waitMs,
      };
    },
    giveUp() {
      for (const grantor of grantors.values()) disconnect(grantor);
    },
    release() {
      isReleased = true;
      forget(grantors.keys());
    },
  };
}

function connectionOf({ link, isDialing }: Grantor, nowMs: number): LeaseStatus["connection"] {
  if (isDialing) return "opening";
  if (link === undefined) return "closed";
  if (nowMs - (link.sentMs[0] ?? nowMs) >= REDIAL_AFTER_MS) return "stalled";
  return link.hasAnswered ? "open" : "opening";
}

function disconnect(grantor: Grantor | undefined): void {
  const connection = grantor?.link?.connection;
  if (grantor !== undefined) grantor.link = undefined;
  connection?.close();
}
