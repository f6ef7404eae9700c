/**
 * Client for QEMU's monitor protocol: commands with timeouts, and events. An earlier daemon may have used the stream,
 * so the first line may be incomplete, and replies to unknown commands are ignored. Replies are limited in size,
 * because a guest may control its QEMU.
 */
import type { Duplex } from "node:stream";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { readLines } from "#process/line-splitter.ts";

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

/** An event, or a reply with its result or its error. */
const messageSchema = z.partial(
  z.object({
    event: z.string(),
    data: z.record(z.string(), z.unknown()),
    id: z.string(),
    return: z.unknown(),
    error: z.object({ desc: z.string() }),
  }),
);

/** Ends the negotiation of the protocol, unless this was done before. */
export async function connectQmp(options: QmpClientOptions): Promise<QmpClient> {
  const { stream, session, onEvent } = options;
  const waiting = new Map<string, PromiseWithResolvers<unknown>>();
  let lastId = 0;

  readLines(stream, MAXIMUM_LINE_BYTES, (line) => {
    const { event, data = {}, id = "", error, return: result } = matchJson(messageSchema, line) ?? {};
    if (event !== undefined) return onEvent({ name: event, data });
    const reply = waiting.get(id);
    if (error === undefined) reply?.resolve(result);
    else reply?.reject(new BlixardError("HYPERVISOR_FAILED", `QEMU refused: ${error.desc.slice(0, 500)}`));
  });
  stream.on("error", () => {});
  stream.once("close", () => {
    for (const reply of waiting.values()) reply.reject(unresponsive("the hypervisor is gone"));
  });

  async function execute(command: string, args?: Readonly<Record<string, unknown>>): Promise<unknown> {
    if (stream.destroyed) throw unresponsive("the hypervisor is gone");
    if (waiting.size >= MAXIMUM_PENDING) throw unresponsive("too many commands wait for the hypervisor");
    const id = `${session}-${++lastId}`;
    const reply = Promise.withResolvers();
    const timeoutMs = SLOW_COMMANDS_MS.get(command) ?? options.timeoutMs ?? TIMEOUT_MS;
    using _timer = setTimeout(
      () => reply.reject(unresponsive(`the hypervisor did not answer ${command} within ${timeoutMs} ms`)),
      timeoutMs,
    );
    waiting.set(id, reply);
    stream.write(`${JSON.stringify({ execute: command, id, arguments: args })}\n`);
    return await reply.promise.finally(() => waiting.delete(id));
  }

  await execute("qmp_capabilities").catch((error: unknown) => {
    // If an earlier client has done this, QEMU no longer knows the command.
    if (!(error instanceof BlixardError) || error.code !== "HYPERVISOR_FAILED") throw error;
  });
  return { execute };
}

function unresponsive(message: string): BlixardError {
  return new BlixardError("HYPERVISOR_UNRESPONSIVE", message);
}
