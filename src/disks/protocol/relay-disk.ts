/**
 * Says when a write of the guest to one disk succeeds: when each copy has confirmed it, and never because something failed.
 *
 * QEMU 7.2.22 completes a write of the guest even if the copy refuses it, also with `copy-mode=write-blocking`. So only a
 * success is passed on. After a refusal or a broken connection, the write waits here, and is sent again to the next server.
 *
 * Copies are named by their epochs. There are two while one replaces the other, because QEMU allows one job for each disk.
 *
 * A copy that is being filled does not count yet, so it never stops the guest. If it does not confirm a write soon, the write
 * succeeds without it, and its range is recorded for the daemon to send again. Until the server has answered those late
 * writes or was replaced, it gets no further ones: it could apply them out of order, and QEMU uses their IDs again.
 */
import { assert } from "#base/assert.ts";
import type { Clock } from "#base/clock.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { DriveTrouble } from "../rules/copy-drive.ts";
import { createMissedRanges, type MissedRanges } from "./missed-ranges.ts";

export interface GuestWrite extends ByteRange {
  /** No two writes that are under way have the same ID. */
  readonly id: bigint;
  succeed(): void;
}

/** Leads to the server of this disk on the node of a copy. Its methods must not call the relay before they return. */
export interface ServerConnection<Write> {
  send(write: Write): void;
  close(): void;
}

/** A connection reports its news here. */
export interface ServerListener {
  /** The server has synced this write. */
  onConfirmed(id: bigint): void;
  /** It has refused a write, or the connection has ended. */
  onFailed(refusal?: DriveTrouble): void;
}

export interface RelayDisk<Write extends GuestWrite> {
  /** Returns false if the hypervisor has broken its own rules. */
  submit(write: Write): boolean;
  /** The hypervisor's connection has ended. It repeats its writes on the next one. */
  forgetWrites(): void;
  /** A write succeeds when all these copies have confirmed it. While there is none, it waits. */
  setCopies(epochs: readonly number[]): void;
  /** Sends everything that waits for this copy, which `setCopies` need not have named yet. */
  connect(epoch: number, server: ServerConnection<Write>): ServerListener;
  isConnected(epoch: number): boolean;
  /** Returns for how long this copy has left its oldest write unconfirmed, or 0 if there is none. */
  waitingMs(epoch: number): number;
  /** Keeps new writes to this range from one copy. The function sends them, and returns all that were under way meanwhile. */
  lock(epoch: number, range: ByteRange): () => readonly ByteRange[];
  /** This copy may miss writes from now on. The store must not call it complete before `endFill`. */
  beginFill(epoch: number): void;
  /** Returns the ranges that it has missed since the last call. */
  takeMissed(): readonly ByteRange[];
  /** A write that it has not confirmed in time may still reach it, and overwrite newer data. */
  hasLateWrites(): boolean;
  /** Each write waits for it again. It must have no late writes, and the ranges that it has missed must be repaired. */
  endFill(): void;
  /** The copy has ended. From now on, every write succeeds without it. */
  release(): void;
  /** Returns the writes that have succeeded in that way. Undefined: there were too many. */
  unconfirmed(): readonly ByteRange[] | undefined;
  /** A large write counts as several. */
  countWrites(): number;
}

export interface RelayDiskOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly setTimer: (delayMs: number, onDue: () => void) => void;
  readonly onConfirmed: (epoch: number, waitedMs: number, bytes: number) => void;
  readonly onRefused: (epoch: number, refusal: DriveTrouble) => void;
}

interface OpenWrite<Write> {
  readonly write: Write;
  readonly sinceMs: number;
  /** These copies have not confirmed it yet. */
  readonly open: Map<number, "held" | "sent">;
  /** These copies have confirmed it, or have its range recorded as missed. */
  readonly settled: number[];
}

interface Fill {
  readonly epoch: number;
  readonly missed: MissedRanges;
  /** The guest has seen these succeed, and the server has not answered them yet. The oldest comes first. */
  readonly late: Map<bigint, ByteRange & { readonly sinceMs: number }>;
  /** The copy has last confirmed a write at this time. */
  confirmedMs: number;
  isTimerSet: boolean;
}

/** This is QEMU's own limit. A guest may have taken it over. */
const MAXIMUM_WRITES = 16;
const MAXIMUM_TOUCHED = 1024;
/** The jobs end a moment after the release, and a guest has at most about a thousand writes under way for each queue. */
const MAXIMUM_UNCONFIRMED = 8192;
const COUNTED_WRITE_BYTES = 2 ** 16;
/**
 * A write waits this long for a copy that is being filled: briefly if that confirms nothing, and longer if it is only busy.
 * Without any wait, a guest that writes faster than the copy would never let it become complete.
 */
export const FILL_WAIT = { idleMs: 200, busyMs: 900, pollMs: 100 };

export function createRelayDisk<Write extends GuestWrite>(options: RelayDiskOptions): RelayDisk<Write> {
  const { clock, setTimer, onConfirmed, onRefused } = options;
  /** The oldest comes first. */
  const writes = new Map<bigint, OpenWrite<Write>>();
  let copies: ReadonlySet<number> = new Set();
  const servers = new Map<number, ServerConnection<Write>>();
  let lock: { readonly epoch: number; readonly range: ByteRange; touched: ByteRange[] } | undefined;
  let fill: Fill | undefined;
  let isReleased = false;
  let writeCount = 0;
  const unconfirmed: ByteRange[] = [];

  function send(waiting: OpenWrite<Write>, epoch: number): void {
    const { write, open } = waiting;
    if (fill?.epoch === epoch && fill.late.size > 0) return skip(waiting, fill);
    const isHeld = lock?.epoch === epoch && touchesLock(write);
    open.set(epoch, isHeld ? "held" : "sent");
    if (!isHeld) servers.get(epoch)?.send(write);
    if (fill?.epoch === epoch) watchFill(fill);
  }

  function skip({ write: { id, offset, length }, sinceMs, open, settled }: OpenWrite<Write>, from: Fill): void {
    if (open.get(from.epoch) === "sent") from.late.set(id, { offset, length, sinceMs });
    else from.missed.add({ offset, length });
    open.delete(from.epoch);
    settled.push(from.epoch);
  }

  function watchFill(watched: Fill): void {
    if (watched.isTimerSet) return;
    watched.isTimerSet = true;
    setTimer(FILL_WAIT.pollMs, () => {
      watched.isTimerSet = false;
      if (fill === watched) skipIfOverdue(watched);
    });
  }

  function skipIfOverdue(watched: Fill): void {
    const waiting = [...writes.values()].filter(({ open }) => open.has(watched.epoch));
    if (waiting[0] === undefined) return;
    const { sinceMs } = waiting[0];
    const dueMs = Math.min(Math.max(sinceMs, watched.confirmedMs) + FILL_WAIT.idleMs, sinceMs + FILL_WAIT.busyMs);
    if (clock.monotonicMs() < dueMs) return watchFill(watched);
    for (const each of waiting) skip(each, watched);
    for (const each of waiting) succeedIfSettled(each);
  }

  function touchesLock({ offset, length }: ByteRange): boolean {
    if (lock === undefined) return false;
    if (offset >= lock.range.offset + lock.range.length || offset + length <= lock.range.offset) return false;
    if (lock.touched.push({ offset, length }) > MAXIMUM_TOUCHED) lock.touched = [lock.range];
    return true;
  }

  function confirm(epoch: number, id: bigint): void {
    const nowMs = clock.monotonicMs();
    if (fill?.epoch === epoch) {
      fill.confirmedMs = nowMs;
      const late = fill.late.get(id);
      fill.late.delete(id);
      if (late !== undefined) return (fill.missed.add(late), onConfirmed(epoch, nowMs - late.sinceMs, late.length));
    }
    const waiting = writes.get(id);
    if (waiting?.open.get(epoch) !== "sent") return disconnect(epoch);
    waiting.open.delete(epoch);
    waiting.settled.push(epoch);
    succeedIfSettled(waiting);
    onConfirmed(epoch, nowMs - waiting.sinceMs, waiting.write.length);
  }

  function succeedIfSettled(waiting: OpenWrite<Write>): void {
    const { write, open, settled } = waiting;
    if (open.size > 0 || copies.size === 0) return;
    for (const epoch of copies)
      assert(settled.includes(epoch), "a write succeeds only when each copy has confirmed it");
    assert(writes.get(write.id) === waiting, "a write succeeds only once");
    succeed(write);
  }

  function succeed(write: Write): void {
    writes.delete(write.id);
    write.succeed();
  }

  function succeedAlone(write: Write): void {
    assert(isReleased && servers.size === 0, "a write succeeds without a copy only after the release");
    if (unconfirmed.length <= MAXIMUM_UNCONFIRMED) unconfirmed.push({ offset: write.offset, length: write.length });
    succeed(write);
  }

  function disconnect(epoch: number): void {
    const server = servers.get(epoch);
    servers.delete(epoch);
    server?.close();
  }

  return {
    submit(write) {
      if (writes.size >= MAXIMUM_WRITES || writes.has(write.id)) return false;
      writeCount += Math.ceil(write.length / COUNTED_WRITE_BYTES);
      if (isReleased) return (succeedAlone(write), true);
      const waiting: OpenWrite<Write> = { write, sinceMs: clock.monotonicMs(), open: new Map(), settled: [] };
      writes.set(write.id, waiting);
      for (const epoch of copies) send(waiting, epoch);
      succeedIfSettled(waiting);
      return true;
    },
    forgetWrites() {
      // They come again with other IDs. The old ones must not be written after newer data.
      if (writes.size > 0) for (const epoch of copies) disconnect(epoch);
      for (const waiting of writes.values()) if (fill && waiting.open.has(fill.epoch)) skip(waiting, fill);
      writes.clear();
    },
    setCopies(epochs) {
      const before = copies;
      copies = new Set(epochs);
      const ended = before.difference(copies);
      for (const epoch of ended) disconnect(epoch);
      if (fill !== undefined && ended.has(fill.epoch)) fill = undefined;
      for (const waiting of writes.values()) {
        for (const epoch of ended) waiting.open.delete(epoch);
        for (const epoch of copies.difference(before)) send(waiting, epoch);
        succeedIfSettled(waiting);
      }
    },
    connect(epoch, server) {
      disconnect(epoch);
      servers.set(epoch, server);
      if (fill?.epoch === epoch) {
        // The previous server has ended, so nothing arrives late any more.
        for (const late of fill.late.values()) fill.missed.add(late);
        fill.late.clear();
      }
      if (isReleased) disconnect(epoch);
      for (const { open, write } of writes.values()) if (open.get(epoch) === "sent") server.send(write);
      const isCurrent = (): boolean => servers.get(epoch) === server;
      return {
        onConfirmed: (id) => (isCurrent() ? confirm(epoch, id) : undefined),
        onFailed(refusal) {
          if (!isCurrent()) return;
          if (refusal !== undefined) onRefused(epoch, refusal);
          disconnect(epoch);
        },
      };
    },
    isConnected: (epoch) => servers.has(epoch),
    waitingMs(epoch) {
      const late = fill?.epoch === epoch ? fill.late.values().next().value : undefined;
      const oldest = late ?? writes.values().find(({ open }) => open.has(epoch));
      return oldest === undefined ? 0 : clock.monotonicMs() - oldest.sinceMs;
    },
    lock(epoch, range) {
      assert(lock === undefined, "a disk has one lock at a time");
      const own = (lock = { epoch, range, touched: [] as ByteRange[] });
      for (const { write } of writes.values()) touchesLock(write);
      return () => {
        lock = undefined;
        for (const waiting of writes.values()) if (waiting.open.get(epoch) === "held") send(waiting, epoch);
        return own.touched;
      };
    },
    beginFill(epoch) {
      if (fill?.epoch === epoch) return;
      assert(fill === undefined || !copies.has(fill.epoch), "one copy is filled at a time");
      fill = { epoch, missed: createMissedRanges(), late: new Map(), confirmedMs: -Infinity, isTimerSet: false };
      watchFill(fill);
    },
    takeMissed: () => fill?.missed.take() ?? [],
    hasLateWrites: () => fill !== undefined && fill.late.size > 0,
    endFill() {
      assert(fill?.late.size === 0 && fill.missed.take().length === 0, "a copy that counts has missed no write");
      fill = undefined;
    },
    release() {
      isReleased = true;
      for (const epoch of servers.keys()) disconnect(epoch);
      for (const { write } of writes.values()) succeedAlone(write);
    },
    unconfirmed: () => (unconfirmed.length > MAXIMUM_UNCONFIRMED ? undefined : unconfirmed),
    countWrites: () => writeCount,
  };
}
