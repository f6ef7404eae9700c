/**
 * Says when a write of the guest to one disk succeeds: when each copy has confirmed it, and never because something failed.
 *
 * QEMU 7.2.22 completes a write of the guest even if the copy refuses it, also with `copy-mode=write-blocking`. So only a
 * success is passed on. After a refusal or a broken connection, the write waits here, and is sent again to the next server.
 *
 * Copies are named by their epochs. There are two while one replaces the other, because QEMU allows one job for each disk.
 */
import type { Clock } from "#base/clock.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";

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
  onFailed(problem?: string): void;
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
  /** Returns how long the oldest write has been waiting for this copy, or 0 if none waits. */
  waitingMs(epoch: number): number;
  /** Keeps new writes to this range from one copy. The function sends them, and returns all that were under way meanwhile. */
  lock(epoch: number, range: ByteRange): () => readonly ByteRange[];
  /** The copy has ended. From now on, every write succeeds without it. */
  release(): void;
  /** Returns the writes that have succeeded in that way. Undefined: there were too many. */
  unconfirmed(): readonly ByteRange[] | undefined;
  /** A large write counts as several. */
  countWrites(): number;
}

export interface RelayDiskOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly onConfirmed: (epoch: number, waitedMs: number) => void;
  readonly onProblem: (epoch: number, problem: string) => void;
}

interface OpenWrite<Write> {
  readonly write: Write;
  readonly sinceMs: number;
  /** These copies have not confirmed it yet. */
  readonly open: Map<number, "held" | "sent">;
}

/** This is QEMU's own limit. A guest may have taken it over. */
const MAXIMUM_WRITES = 16;
const MAXIMUM_TOUCHED = 1024;
/** The jobs end a moment after the release, and a guest has at most about a thousand writes under way for each queue. */
const MAXIMUM_UNCONFIRMED = 8192;
const COUNTED_WRITE_BYTES = 2 ** 16;

export function createRelayDisk<Write extends GuestWrite>(options: RelayDiskOptions): RelayDisk<Write> {
  const { clock, onConfirmed, onProblem } = options;
  /** The oldest comes first. */
  const writes = new Map<bigint, OpenWrite<Write>>();
  let copies: ReadonlySet<number> = new Set();
  const servers = new Map<number, ServerConnection<Write>>();
  let lock: { readonly epoch: number; readonly range: ByteRange; touched: ByteRange[] } | undefined;
  let isReleased = false;
  let writeCount = 0;
  const unconfirmed: ByteRange[] = [];

  function send({ write, open }: OpenWrite<Write>, epoch: number): void {
    const isHeld = lock?.epoch === epoch && touchesLock(write);
    open.set(epoch, isHeld ? "held" : "sent");
    if (!isHeld) servers.get(epoch)?.send(write);
  }

  function touchesLock({ offset, length }: ByteRange): boolean {
    if (lock === undefined) return false;
    if (offset >= lock.range.offset + lock.range.length || offset + length <= lock.range.offset) return false;
    if (lock.touched.push({ offset, length }) > MAXIMUM_TOUCHED) lock.touched = [lock.range];
    return true;
  }

  function confirm(epoch: number, id: bigint): void {
    const waiting = writes.get(id);
    if (waiting?.open.get(epoch) !== "sent") return disconnect(epoch);
    waiting.open.delete(epoch);
    if (waiting.open.size === 0) succeed(waiting.write);
    onConfirmed(epoch, clock.monotonicMs() - waiting.sinceMs);
  }

  function succeed(write: Write): void {
    writes.delete(write.id);
    write.succeed();
  }

  function succeedAlone(write: Write): void {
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
      const waiting: OpenWrite<Write> = { write, sinceMs: clock.monotonicMs(), open: new Map() };
      writes.set(write.id, waiting);
      for (const epoch of copies) send(waiting, epoch);
      return true;
    },
    forgetWrites() {
      // They come again with other IDs. The old ones must not be written after newer data.
      if (writes.size > 0) for (const epoch of copies) disconnect(epoch);
      writes.clear();
    },
    setCopies(epochs) {
      const before = copies;
      copies = new Set(epochs);
      const ended = before.difference(copies);
      for (const epoch of ended) disconnect(epoch);
      for (const waiting of writes.values()) {
        for (const epoch of ended) waiting.open.delete(epoch);
        for (const epoch of copies.difference(before)) send(waiting, epoch);
        if (waiting.open.size === 0 && copies.size > 0) succeed(waiting.write);
      }
    },
    connect(epoch, server) {
      disconnect(epoch);
      servers.set(epoch, server);
      if (isReleased) disconnect(epoch);
      for (const { open, write } of writes.values()) if (open.get(epoch) === "sent") server.send(write);
      const isCurrent = (): boolean => servers.get(epoch) === server;
      return {
        onConfirmed: (id) => (isCurrent() ? confirm(epoch, id) : undefined),
        onFailed(problem) {
          if (!isCurrent()) return;
          if (problem !== undefined) onProblem(epoch, problem);
          disconnect(epoch);
        },
      };
    },
    isConnected: (epoch) => servers.has(epoch),
    waitingMs(epoch) {
      const oldest = writes.values().find(({ open }) => open.has(epoch));
      return oldest === undefined ? 0 : clock.monotonicMs() - oldest.sinceMs;
    },
    lock(epoch, range) {
      const own = (lock = { epoch, range, touched: [] as ByteRange[] });
      for (const { write } of writes.values()) touchesLock(write);
      return () => {
        lock = undefined;
        for (const waiting of writes.values()) if (waiting.open.get(epoch) === "held") send(waiting, epoch);
        return own.touched;
      };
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
