/** Plays TCP connections to a decoder, records what it reports, and checks that each call begins once and ends once. */
import assert from "node:assert/strict";
import { createCallDecoder } from "#calls/call-decoder.ts";
import { type Call, type CallDecoder, linkTypes, type LossReason } from "#calls/call.ts";
import { MemoryBudget } from "#calls/memory-budget.ts";
import { tcpFlags } from "#calls/packets/segment.ts";
import type { Side } from "#calls/protocols/conversation.ts";
import { ShapeCache } from "#calls/shapes/shape-cache.ts";

export type Bytes = Buffer | string;
export type Turn = readonly [Side, Bytes];

export interface LineOptions {
  readonly clientPort?: number;
  readonly serverPort?: number;
  readonly isIpv6?: boolean;
  /** The tap does not see the connection's beginning. */
  readonly isJoined?: boolean;
}

const LARGEST_SEGMENT_BYTES = 60_000;

export function bufferOf(bytes: Bytes): Buffer {
  return typeof bytes === "string" ? Buffer.from(bytes, "latin1") : bytes;
}

/** Makes the frames of one connection. */
export class Line {
  readonly #options: LineOptions;
  /** The client's numbers wrap around soon. */
  readonly #next = { client: 0xff_ff_ff_c0, server: 7_000 };

  constructor(options: LineOptions = {}) {
    this.#options = options;
  }

  frame(side: Side, content: Bytes = "", flags: number = tcpFlags.ack): Buffer {
    const { clientPort = 40_000, serverPort = 9_999, isIpv6 = false } = this.#options;
    const payload = bufferOf(content);
    const [own, other] = side === "client" ? [1, 2] : [2, 1];
    const ip = Buffer.alloc(isIpv6 ? 40 : 20);
    if (isIpv6) {
      ip.set([0x60, 0, 0, 0, 0, 0, 6, 64, 0xfd]);
      ip.writeUInt16BE(20 + payload.length, 4);
      [ip[23], ip[24], ip[39]] = [own, 0xfd, other];
    } else {
      ip.set([0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, 6, 0, 0, 10, 0, 0, own, 10, 0, 0, other]);
      ip.writeUInt16BE(40 + payload.length, 2);
    }
    const tcp = Buffer.alloc(20);
    tcp.writeUInt16BE(side === "client" ? clientPort : serverPort, 0);
    tcp.writeUInt16BE(side === "client" ? serverPort : clientPort, 2);
    tcp.writeUInt32BE(this.#next[side], 4);
    tcp.writeUInt32BE(this.#next[side === "client" ? "server" : "client"], 8);
    tcp.set([0x50, flags], 12);
    this.#next[side] =
      (this.#next[side] + payload.length + Number((flags & (tcpFlags.syn | tcpFlags.fin)) !== 0)) >>> 0;
    return Buffer.concat([Buffer.alloc(12), Buffer.from(isIpv6 ? [0x86, 0xdd] : [8, 0]), ip, tcp, payload]);
  }

  handshake(): Buffer[] {
    return [this.frame("client", "", tcpFlags.syn), this.frame("server", "", tcpFlags.syn | tcpFlags.ack)];
  }

  /** @param sizeOf gives the size of each next segment */
  frames(turns: readonly Turn[], sizeOf = (): number => LARGEST_SEGMENT_BYTES): Buffer[] {
    return turns.flatMap(([side, content]) => {
      const bytes = bufferOf(content);
      const frames: Buffer[] = [];
      for (let at = 0, size = sizeOf(); at < bytes.length; at += size, size = sizeOf())
        frames.push(this.frame(side, bytes.subarray(at, at + size)));
      return frames;
    });
  }
}

export class Tap {
  readonly budget: MemoryBudget;
  readonly decoder: CallDecoder;
  readonly ended: Call[] = [];
  readonly dropped: Call[] = [];
  readonly open = new Set<Call>();
  readonly losses: LossReason[] = [];
  nowMs = 0;
  #nextPort = 40_000;

  constructor(budget = new MemoryBudget(8 * 1024 * 1024), shapes = new ShapeCache()) {
    this.budget = budget;
    const close = (calls: Call[]) => (call: Call) => {
      assert.ok(this.open.delete(call), "only an open call ends");
      calls.push(call);
    };
    const listener = {
      opened: () => "owner",
      began: (call: Call) => void this.open.add(call),
      ended: close(this.ended),
      dropped: close(this.dropped),
      lost: (_: unknown, reason: LossReason) => void this.losses.push(reason),
    };
    this.decoder = createCallDecoder({ listener, budget, shapes });
  }

  /** The frame lies between other bytes, and is overwritten afterwards, as in the ring of a capture. */
  add(...frames: readonly Buffer[]): void {
    for (const frame of frames) {
      const ring = Buffer.concat([Buffer.from("\n\0'"), frame, Buffer.from("'\0\r\nneighbour")]);
      this.decoder.addPacket(linkTypes.ethernet, ring, 3, 3 + frame.length, this.nowMs);
      ring.fill(0x58);
    }
  }

  connect(options: LineOptions = {}): Line {
    const line = new Line({ clientPort: this.#nextPort++, ...options });
    if (options.isJoined !== true) this.add(...line.handshake());
    return line;
  }

  /** A number among the turns lets that many milliseconds pass. */
  play(line: Line, ...turns: readonly (Turn | number)[]): void {
    for (const turn of turns) {
      if (typeof turn === "number") this.wait(turn);
      else this.add(...line.frames([turn]));
    }
  }

  wait(durationMs: number): void {
    const endMs = this.nowMs + durationMs;
    for (this.nowMs += 1_000; this.nowMs <= endMs; this.nowMs += 1_000) this.decoder.expire(this.nowMs);
    this.nowMs = endMs;
  }

  /** Each call that has ended, as `text → status, 2 rows`. */
  get lines(): string[] {
    return this.ended.map(describeCall);
  }

  /** Each call that has ended, as `text 12 ms`. */
  get times(): string[] {
    return this.ended.map((call) => `${describeCall(call)} ${call.endMs - call.startMs} ms`);
  }

  /** Closes the decoder, and checks that it has kept nothing. */
  close(): void {
    this.decoder.close();
    assert.deepEqual([this.open.size, this.budget.usedBytes, this.decoder.connectionCount], [0, 0, 0]);
  }
}

export function describeCall({
  shape,
  outcome,
  status,
  errorType,
  returnedRows,
  isBlocking,
  isCheck,
  trace,
}: Call): string {
  const facts = [
    outcome === "answered" ? status : `${outcome} ${errorType}`,
    returnedRows === undefined ? undefined : `${returnedRows} rows`,
    isBlocking ? "blocking" : undefined,
    isCheck ? "check" : undefined,
    trace === undefined ? undefined : `parent ${trace.spanId}`,
  ].filter((fact) => fact !== undefined);
  return facts.length === 0 ? shape.text : `${shape.text} → ${facts.join(", ")}`;
}
