/**
 * The state of a guest as a stream, by QEMU's migration. QEMU sends it to a socket of ours in its working directory,
 * which works under its confinement, and reads it from an open descriptor.
 */
import { createWriteStream } from "node:fs";
import { Transform } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import { listenToQemu, type QemuDirectory } from "./qemu-socket.ts";
import type { Execute } from "./qmp-client.ts";
import { type GuestActivity, readActivity } from "./run-state.ts";
import { query } from "./qmp-query.ts";

interface StateOptions {
  readonly execute: Execute;
  /** The guest's memory is a file, and not part of the stream. */
  readonly hasMemoryFile: boolean;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

export interface SaveStateOptions extends StateOptions, QemuDirectory {
  readonly path: string;
  readonly maximumBytes: number;
}

// Device state is small; it includes the contents of ROMs and of video memory.
export const MAXIMUM_DEVICE_BYTES = 256 * 2 ** 20;
const SOCKET = "state.sock";
const POLL_MS = 2;

/** The processors must be halted. @throws BlixardError HYPERVISOR_FAILED, DISK_FULL; the signal's reason */
export async function saveState(options: SaveStateOptions): Promise<void> {
  const { execute, path, maximumBytes, signal } = options;
  const received = Promise.withResolvers<void>();
  // The file can fail before QEMU has answered the command, and so before anybody waits.
  received.promise.catch(() => undefined);
  await using _listener = await listenToQemu(options, SOCKET, (socket) => {
    const target = createWriteStream(path, { mode: 0o600 });
    pipeline(socket, limitBytes(maximumBytes), target).then(received.resolve, received.reject);
  });
  await chooseMemory(options);
  await execute("migrate-set-parameters", { "max-bandwidth": 0 });
  await execute("migrate", { uri: `unix:${SOCKET}` });
  try {
    await Promise.all([migrationEnd(options), received.promise]);
  } catch (error) {
    await execute("migrate_cancel").catch(() => undefined);
    throw error;
  }
  signal.throwIfAborted();
}

/** Repeating it has no further effect. @throws BlixardError HYPERVISOR_FAILED, and QEMU ends; the signal's reason */
export async function loadState(options: StateOptions & { readonly uri: string }): Promise<void> {
  const { execute, uri } = options;
  await chooseMemory(options);
  await execute("migrate-incoming", { uri }).catch((error: unknown) => {
    if (!/already|incoming/.test(String(error))) throw error;
  });
  await migrationEnd(options);
}

/**
 * If an earlier daemon ended just before the guest left this host, QEMU still waits for it, and the guest cannot run.
 * @returns what the guest does afterwards
 */
export async function settleRunState(options: Omit<StateOptions, "hasMemoryFile">): Promise<GuestActivity> {
  const { execute, clock, signal } = options;
  for (;;) {
    const activity = await readActivity(execute);
    if (activity !== "leaving") return activity;
    await execute("migrate_cancel");
    await clock.delay(POLL_MS, signal);
  }
}

async function chooseMemory({ execute, hasMemoryFile }: StateOptions): Promise<void> {
  const capabilities = [
    { capability: "x-ignore-shared", state: hasMemoryFile },
    // The guest may have come from another host, or may have failed to go there.
    { capability: "return-path", state: false },
    { capability: "pause-before-switchover", state: false },
  ];
  await execute("migrate-set-capabilities", { capabilities });
}

async function migrationEnd({ execute, clock, signal }: StateOptions): Promise<void> {
  for (;;) {
    signal.throwIfAborted();
    const state = await query(execute, "query-migrate");
    if (state.status === "completed") return;
    if (state.status === "failed" || state.status === "cancelled") {
      throw new BlixardError("HYPERVISOR_FAILED", state["error-desc"] ?? "QEMU could not transfer the guest's state");
    }
    await pause(clock, POLL_MS, signal);
  }
}

function limitBytes(maximumBytes: number): Transform {
  let bytes = 0;
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      bytes += chunk.length;
      if (bytes <= maximumBytes) done(null, chunk);
      else done(new BlixardError("HYPERVISOR_FAILED", `the guest's state has more than ${maximumBytes} bytes`));
    },
  });
}
