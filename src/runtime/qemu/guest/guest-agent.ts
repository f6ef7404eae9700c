/**
 * Client for the agent in a guest: JSON lines over a virtio-serial port.
 *
 * The guest sends `ready` when its agent opens the port, and after each `hello`. It answers `ping`, `stats`, `time`,
 * `poweroff` and `freeze`. Its data is untrusted, so the length and number of lines are limited, and only known
 * messages are accepted. If a guest sends too much, it is read more slowly.
 */
import type { Duplex } from "node:stream";
import * as z from "zod/mini";
import { parseBaggage } from "#trace/baggage.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { matchJson, omittable } from "#base/json.ts";
import type { GuestLease } from "#network/guest-interface.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import { parseTraceparent } from "#trace/w3c-trace-context.ts";

export interface GuestReady {
  readonly bootId: string;
  readonly uptimeSeconds: number;
  /** Seconds since the guest's kernel started. */
  readonly marks: Readonly<Record<string, number>>;
  readonly traceparent: string | undefined;
  readonly baggage?: string | undefined;
}

export interface GuestMemory {
  readonly totalBytes: number;
  readonly availableBytes: number;
}

export interface GuestAgent {
  /** False after the connection was lost. */
  readonly isOpen: boolean;
  /** Asks the agent to report again that it is ready. */
  hello(): void;
  /**
   * Asks the guest to power off. Resolves when it has accepted.
   * @param graceMs the guest kills the program of a container image after this time
   * @throws BlixardError GUEST_CHANNEL_UNAVAILABLE
   */
  powerOff(timeoutMs: number, graceMs: number): Promise<void>;
  /** Sets the guest's clock to that of the host. @throws BlixardError GUEST_CHANNEL_UNAVAILABLE */
  setClock(clock: Clock): Promise<void>;
  /** @throws BlixardError GUEST_CHANNEL_UNAVAILABLE */
  stats(timeoutMs: number): Promise<GuestMemory>;
  /**
   * Freezes all programs of the guest. Until `thaw` or `renew`, it answers nothing else.
   * @throws BlixardError GUEST_CHANNEL_UNAVAILABLE, also if the agent does not support this
   */
  freeze(): Promise<void>;
  /** Lets the programs continue. @throws BlixardError GUEST_CHANNEL_UNAVAILABLE */
  thaw(): Promise<void>;
  /**
   * Lets the programs of a restored guest continue with a new identity. Resolves with whether its clock is right; if not,
   * call `setClock`.
   * @throws BlixardError GUEST_CHANNEL_UNAVAILABLE
   */
  renew(identity: GuestIdentity, clock: Clock): Promise<boolean>;
  close(): void;
}

/** What distinguishes a guest from others of the same template. It has a lease in a private network. */
export interface GuestIdentity extends Partial<GuestLease> {
  readonly hostname: string;
  /** 32 hexadecimal digits. */
  readonly machineId: string;
  /** Undefined: it has no network. */
  readonly macAddress: string | undefined;
  readonly bootId: string;
  /** For the guest's random numbers: at most 128 hexadecimal digits. */
  readonly seed: string;
}

/** Maximum values. Higher ones are wrong and would falsify sums over all guests. */
export interface GuestLimits {
  /** Memory of the guest. */
  readonly memoryBytes: number;
  /** Maximum uptime. */
  ageSeconds(): number;
}

export interface GuestAgentOptions {
  readonly stream: Duplex;
  readonly limits: GuestLimits;
  /** Part of the IDs of requests, to recognize their answers. */
  readonly session: string;
  readonly onReady: (ready: GuestReady) => void;
}

const MAXIMUM_LINE_BYTES = 8 * 1024;
// Budget for reading. When it is used up, the guest has to wait. A line costs more than its bytes.
const ALLOWANCE_BYTES_PER_SECOND = 64 * 1024;
const ALLOWANCE_BYTES = 64 * 1024;
const COST_OF_LINE_BYTES = 512;
const MAXIMUM_PENDING = 16;
const CLOCK_TIMEOUT_MS = 60_000;
/** A busy guest reads the time late. If its answer takes longer than this, the time is sent again. */
const CLOCK_TOLERANCE_MS = 1_000;
const MAXIMUM_CLOCK_ATTEMPTS = 10;
// First, the guest writes everything to its disk.
const FREEZE_TIMEOUT_MS = 120_000;
// The launch has its own timeout.
const RENEW_TIMEOUT_MS = 3_600_000;
const MAXIMUM_MARKS = 16;
const MAXIMUM_SECONDS = 1e9;
const BOOT_ID = /^[0-9a-f-]{1,64}$/;
const MARK_NAME = /^[a-z][a-z0-9_]{0,31}$/;

export type GuestMessage =
  | { readonly type: "ready"; readonly ready: GuestReady }
  | { readonly type: "pong" | "bye" | "done"; readonly id: string }
  | { readonly type: "stats"; readonly id: string; readonly memory: GuestMemory }
  | { readonly type: "error"; readonly id: string; readonly message: string };

export function createGuestAgent(options: GuestAgentOptions): GuestAgent {
  const { stream, session, limits, onReady } = options;
  const waiting = new Map<string, PromiseWithResolvers<GuestMessage>>();
  let lastId = 0;
  let lines = 0;
  let isFrozen = false;

  function handle(message: GuestMessage): void {
    if (message.type === "ready") onReady(limitTimes(message.ready, limits.ageSeconds()));
    else waiting.get(message.id)?.resolve(message);
  }

  const splitter = createLineSplitter({
    maximumBytes: MAXIMUM_LINE_BYTES,
    onLine: (line) => {
      lines++;
      const message = parseGuestMessage(line);
      if (message !== undefined) handle(message);
    },
    onTooLong: () => lines++,
  });
  readSlowly(stream, (chunk) => {
    lines = 0;
    splitter.push(chunk);
    return chunk.length + lines * COST_OF_LINE_BYTES;
  });
  stream.on("error", () => {});
  stream.once("close", () => {
    for (const reply of waiting.values()) reply.reject(unavailable("the guest is gone"));
  });

  async function request(
    type: string,
    timeoutMs: number,
    fields: Readonly<Record<string, string>> = {},
  ): Promise<GuestMessage> {
    if (stream.destroyed) throw unavailable("the guest is gone");
    if (isFrozen && type !== "thaw" && type !== "renew") throw unavailable("the guest is being saved");
    if (waiting.size >= MAXIMUM_PENDING) throw unavailable("the guest leaves too many requests unanswered");
    const id = `${session}-${++lastId}`;
    const reply = Promise.withResolvers<GuestMessage>();
    const timer = setTimeout(() => reply.reject(unavailable("the guest's agent does not answer")), timeoutMs);
    waiting.set(id, reply);
    try {
      stream.write(`${JSON.stringify({ type, id, ...fields })}\n`);
      const message = await reply.promise;
      if (message.type === "error") throw unavailable(`the guest's agent refused: ${message.message}`);
      return message;
    } finally {
      clearTimeout(timer);
      waiting.delete(id);
    }
  }

  /** The request contains the time. Resolves with whether the guest has read it at once. */
  async function sendTime(clock: Clock, ...message: Parameters<typeof request>): Promise<boolean> {
    const sentMs = clock.monotonicMs();
    await request(...message);
    return clock.monotonicMs() - sentMs <= CLOCK_TOLERANCE_MS;
  }

  async function thaw(): Promise<void> {
    isFrozen = false;
    await request("thaw", FREEZE_TIMEOUT_MS);
  }

  return {
    get isOpen() {
      return !stream.destroyed;
    },
    hello: () => void stream.write(`${JSON.stringify({ type: "hello" })}\n`),
    async powerOff(timeoutMs, graceMs) {
      await request("poweroff", timeoutMs, { graceSeconds: (graceMs / 1000).toFixed(1) });
    },
    async setClock(clock) {
      for (let attempt = 1; attempt <= MAXIMUM_CLOCK_ATTEMPTS; attempt++) {
        // Guests accept whole seconds, so the request is sent at the beginning of one.
        await clock.delay(1000 - (clock.now() % 1000));
        const unixSeconds = String(Math.round(clock.now() / 1000));
        if (await sendTime(clock, "time", CLOCK_TIMEOUT_MS, { unixSeconds })) return;
      }
    },
    async stats(timeoutMs) {
      const message = await request("stats", timeoutMs);
      if (message.type !== "stats") throw unavailable("the guest's agent answered something else");
      const totalBytes = Math.min(message.memory.totalBytes, limits.memoryBytes);
      return { totalBytes, availableBytes: Math.min(message.memory.availableBytes, totalBytes) };
    },
    async freeze() {
      const frozen = request("freeze", FREEZE_TIMEOUT_MS);
      isFrozen = true;
      await frozen.catch((error: unknown) => {
        // A slow agent may still do it.
        void thaw().catch(() => undefined);
        throw error;
      });
    },
    thaw,
    async renew({ macAddress, ...identity }, clock) {
      isFrozen = true;
      const timeMs = clock.now();
      const isRight = await sendTime(clock, "renew", RENEW_TIMEOUT_MS, {
        ...identity,
        ...(macAddress === undefined ? {} : { macAddress }),
        unixSeconds: String(Math.floor(timeMs / 1000)),
        nanoseconds: String(Math.floor(timeMs % 1000) * 1_000_000),
      });
      isFrozen = false;
      return isRight;
    },
    close: () => stream.destroy(),
  };
}

function limitTimes(ready: GuestReady, ageSeconds: number): GuestReady {
  const uptimeSeconds = Math.min(ready.uptimeSeconds, ageSeconds);
  const marks = Object.entries(ready.marks).map(([name, seconds]) => [name, Math.min(seconds, uptimeSeconds)]);
  return { ...ready, uptimeSeconds, marks: Object.fromEntries(marks) as GuestReady["marks"] };
}

/** Reads while there is budget left. The rest waits in the pipe. `take` returns the cost of a chunk. */
function readSlowly(stream: Duplex, take: (chunk: Buffer) => number): void {
  let allowance = ALLOWANCE_BYTES;
  let countedAtMs = performance.now();
  let timer: NodeJS.Timeout | undefined;
  stream.on("data", (chunk: Buffer) => {
    const nowMs = performance.now();
    const earned = ((nowMs - countedAtMs) / 1000) * ALLOWANCE_BYTES_PER_SECOND;
    countedAtMs = nowMs;
    allowance = Math.min(ALLOWANCE_BYTES, allowance + earned) - take(chunk);
    if (allowance >= 0) return;
    stream.pause();
    timer = setTimeout(() => stream.resume(), (-allowance / ALLOWANCE_BYTES_PER_SECOND) * 1000);
  });
  stream.once("close", () => clearTimeout(timer));
}

const seconds = z.number().check(z.gte(0), z.lte(MAXIMUM_SECONDS));
const bytes = z.int().check(z.gte(0));
/** A guest with a malformed trace context is still ready, so only its type is checked here. */
const context = omittable(z.string());

const messageSchema = z.discriminatedUnion("type", [
  z.object({
    type: z.literal("ready"),
    protocol: z.literal(1),
    bootId: z.string().check(z.regex(BOOT_ID)),
    uptimeSeconds: seconds,
    marks: z
      .record(z.string().check(z.regex(MARK_NAME)), seconds)
      .check(z.refine((marks) => Object.keys(marks).length <= MAXIMUM_MARKS)),
    traceparent: context,
    baggage: context,
  }),
  z.object({ type: z.literal(["pong", "bye", "done"]), id: z.string() }),
  z.object({ type: z.literal("stats"), id: z.string(), memoryTotalBytes: bytes, memoryAvailableBytes: bytes }),
  z.object({ type: z.literal("error"), id: z.string(), message: z.string() }),
]);

/** Undefined if the line is not valid. */
export function parseGuestMessage(line: string): GuestMessage | undefined {
  const message = matchJson(messageSchema, line);
  if (message?.type === "ready") {
    const { bootId, uptimeSeconds, marks, baggage = "" } = message;
    const traceparent = parseTraceparent(message.traceparent ?? "") === undefined ? undefined : message.traceparent;
    const hasBaggage = parseBaggage(baggage).members.length > 0;
    return { type: "ready", ready: { bootId, uptimeSeconds, marks, traceparent, ...(hasBaggage ? { baggage } : {}) } };
  }
  if (message?.type === "stats") {
    const { id, memoryTotalBytes: totalBytes, memoryAvailableBytes } = message;
    return { type: "stats", id, memory: { totalBytes, availableBytes: Math.min(memoryAvailableBytes, totalBytes) } };
  }
  return message?.type === "error" ? { ...message, message: message.message.slice(0, 200) } : message;
}

function unavailable(message: string): BlixardError {
  return new BlixardError("GUEST_CHANNEL_UNAVAILABLE", message, {
    hint: "See the guest's serial log with `blixard vm logs NAME`.",
  });
}
