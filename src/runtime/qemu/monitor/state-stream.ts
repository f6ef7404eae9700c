/**
 * The state of a guest as a stream, by QEMU's migration. QEMU sends it to a socket of ours in its working directory,
 * which works under its confinement, and reads it from an open descriptor.
 *
 * `dd` writes the memory of a saved guest. QEMU cannot open the file from its jail, and Node.js cannot hand it a
 * descriptor. Through the daemon, each 64 KiB would cost a buffer and a turn of the event loop. The daemon flushes the
 * file while QEMU still sends, and so the disk and the processor work at the same time.
 */
import { type FileHandle, open } from "node:fs/promises";
import type { Socket } from "node:net";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { atMost, pause, unlessAborted, withDeadline } from "#base/waiting.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { spawnProcess } from "#process/spawn.ts";
import { hostFailureOf, messageOf } from "#process/tool-failure.ts";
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
  /** The file must survive a power failure. */
  readonly isDurable: boolean;
  readonly tools: FindToolOptions;
}

const SOCKET = "state.sock";
const POLL_MS = 2;
const CANCEL_TIMEOUT_MS = 10_000;
const FLUSH_INTERVAL_MS = 20;

/** The processors must be halted. @throws BlixardError HYPERVISOR_FAILED, DISK_FULL; the signal's reason */
export async function saveState(options: SaveStateOptions): Promise<void> {
  const { execute, path, signal } = options;
  await using file = await open(path, "wx", 0o600);
  const connected = Promise.withResolvers<void>();
  let writing: Promise<void> | undefined;
  await using _listener = await listenToQemu(options, SOCKET, (socket) => {
    writing ??= writeState(socket, file, options);
    // The file can fail before QEMU has answered the command, and so before anybody waits.
    writing.catch(() => undefined);
    socket.destroy();
    connected.resolve();
  });
  await chooseMemory(options);
  await execute("migrate-set-parameters", { "max-bandwidth": 0 });
  await execute("migrate", { uri: `unix:${SOCKET}` });
  try {
    // Once QEMU has connected, the end of its stream says when to ask again. Questions would only slow it down.
    await migrationEnd(options, () => writing);
    await unlessAborted(connected.promise, signal);
    await writing;
  } catch (error) {
    await cancelMigration(options).catch(() => undefined);
    // If the file has failed, QEMU only knows that its socket broke.
    await writing;
    throw error;
  }
}

/** QEMU answers before its migration has ended. Until then, it may refuse `cont`, or halt the guest again after it. */
export async function cancelMigration({ execute, clock }: Pick<StateOptions, "execute" | "clock">): Promise<void> {
  await execute("migrate_cancel");
  // The caller's signal may be the reason for this.
  await withDeadline(clock, CANCEL_TIMEOUT_MS, undefined, async (signal) => {
    while ((await query(execute, "query-migrate")).status === "cancelling") await clock.delay(POLL_MS, signal);
    await settleRunState({ execute, clock, signal });
  });
}

/**
 * `dd` copies the stream, so gigabytes of memory do not pass through the daemon. It has its own descriptor of the socket
 * before this function waits for anything.
 */
async function writeState(socket: Socket, file: FileHandle, options: SaveStateOptions): Promise<void> {
  const { maximumBytes, isDurable, clock, signal } = options;
  const dd = await spawnProcess({
    command: findTool("dd", options.tools),
    args: ["bs=256K", `count=${maximumBytes + 1}`, "iflag=fullblock,count_bytes", "status=none"],
    stdin: socket,
    stdout: file.fd,
    parentDeathSignal: "KILL",
  });
  try {
    while ((await atMost(clock, FLUSH_INTERVAL_MS, dd.ended)) === undefined) {
      signal.throwIfAborted();
      // The disk works while QEMU still sends, so little is left at the end.
      if (isDurable) await file.datasync();
    }
  } finally {
    dd.kill("SIGKILL");
  }
  const result = { ...(await dd.exited), stderr: dd.stderrTail(), timedOut: false };
  if (result.code !== 0)
    throw (
      hostFailureOf("dd", result) ??
      new BlixardError("DATA_DIRECTORY_UNUSABLE", `cannot write ${options.path}: ${messageOf("dd", result)}`, {
        hint: "Check the disk of the node.",
      })
    );
  if ((await file.stat()).size > maximumBytes) {
    throw new BlixardError("HYPERVISOR_FAILED", `the guest's state has more than ${maximumBytes} bytes`);
  }
  if (isDurable) await file.sync();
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

async function migrationEnd(
  { execute, clock, signal }: StateOptions,
  beforeAsking?: () => Promise<void> | undefined,
): Promise<void> {
  for (;;) {
    await beforeAsking?.();
    signal.throwIfAborted();
    const state = await query(execute, "query-migrate");
    if (state.status === "completed") return;
    if (state.status === "failed" || state.status === "cancelled") {
      throw new BlixardError("HYPERVISOR_FAILED", state["error-desc"] ?? "QEMU could not transfer the guest's state");
    }
    await pause(clock, POLL_MS, signal);
  }
}
