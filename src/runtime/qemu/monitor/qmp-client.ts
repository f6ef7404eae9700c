/**
 * Client for QEMU's monitor protocol: commands with timeouts, and events. An earlier daemon may have used the stream,
 * so the first line may be incomplete, and replies to unknown commands are ignored. Replies are limited in size,
 * because a guest may control its QEMU.
 */
import type { Duplex } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import { createLineSplitter } from "#process/line-splitter.ts";

export interface QmpEvent {
  readonly name: string;
  readonly data: Readonly<Record<string, unknown>>;
}

/**
 * Sends a command to the monitor, and returns its result.
 * @throws BlixardError HYPERVISOR_UNRESPONSIVE if there is no reply, HYPERVISOR_FAILED if QEMU refuses
 */
export type Execute = (command: string, args?: Readonly<Record<string, unknown>>) => Promise<unknown>;

export interface QmpClient {
  readonly execute: Execute;
}

export interface QmpClientOptions {
  readonly stream: Duplex;
  /** Part of the IDs of commands, to recognize their replies. */
  readonly session: string;
  readonly onEvent: (event: QmpEvent) => void;
  /** Timeout of most commands. Default 10 s. */
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 10_000;
/** The first one creates the whole machine. The others change the tables of all disks, which may be large. */
const SLOW_COMMANDS_MS: ReadonlyMap<string, number> = new Map([
  ["x-exit-preconfig", 60_000],
  ["transaction", 600_000],
  ["blockdev-snapshot-delete-internal-sync", 600_000],
]);
const MAXIMUM_LINE_BYTES = 4 * 1024 * 1024;
const MAXIMUM_PENDING = 256;

type Waiting = PromiseWithResolvers<unknown>;

/** Ends the negotiation of the protocol, unless this was done before. */
export async function connectQmp(options: QmpClientOptions): Promise<QmpClient> {
  const { stream, session, onEvent } = options;
  const waiting = new Map<string, Waiting>();
  let lastId = 0;

  function handle(message: Readonly<Record<string, unknown>>): void {
    if (typeof message["event"] === "string") {
      onEvent({ name: message["event"], data: asRecord(message["data"]) });
      return;
    }
    const id = message["id"];
    const reply = typeof id === "string" ? waiting.get(id) : undefined;
    if (message["error"] !== undefined) {
      const { desc } = asRecord(message["error"]) as { desc?: unknown };
      reply?.reject(new BlixardError("HYPERVISOR_FAILED", `QEMU refused: ${String(desc).slice(0, 500)}`));
    } else {
      reply?.resolve(message["return"]);
    }
  }

  const splitter = createLineSplitter({
    maximumBytes: MAXIMUM_LINE_BYTES,
    onLine: (line) => {
      const message = parseMessage(line);
      if (message !== undefined) handle(message);
    },
  });
  stream.on("data", (chunk: Buffer) => splitter.push(chunk));
  stream.on("error", () => {});
  stream.once("close", () => {
    for (const reply of waiting.values()) reply.reject(unresponsive("the hypervisor is gone"));
  });

  async function execute(command: string, args?: Readonly<Record<string, unknown>>): Promise<unknown> {
    if (stream.destroyed) throw unresponsive("the hypervisor is gone");
    if (waiting.size >= MAXIMUM_PENDING) throw unresponsive("too many commands wait for the hypervisor");
    const id = `${session}-${++lastId}`;
    const reply: Waiting = Promise.withResolvers();
    const timeoutMs = SLOW_COMMANDS_MS.get(command) ?? options.timeoutMs ?? TIMEOUT_MS;
    const timer = setTimeout(
      () => reply.reject(unresponsive(`the hypervisor did not answer ${command} within ${timeoutMs} ms`)),
      timeoutMs,
    );
    waiting.set(id, reply);
    try {
      stream.write(`${JSON.stringify({ execute: command, id, ...(args === undefined ? {} : { arguments: args }) })}\n`);
      return await reply.promise;
    } finally {
      clearTimeout(timer);
      waiting.delete(id);
    }
  }

  await execute("qmp_capabilities").catch((error: unknown) => {
    // If an earlier client has done this, QEMU no longer knows the command.
    if (!(error instanceof BlixardError) || error.code !== "HYPERVISOR_FAILED") throw error;
  });
  return { execute };
}

function parseMessage(line: string): Readonly<Record<string, unknown>> | undefined {
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === "object" && value !== null ? (value as Readonly<Record<string, unknown>>) : undefined;
  } catch {
    return undefined;
  }
}

function asRecord(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? (value as Readonly<Record<string, unknown>>) : {};
}

function unresponsive(message: string): BlixardError {
  return new BlixardError("HYPERVISOR_UNRESPONSIVE", message);
}
