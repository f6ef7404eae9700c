/** Connects the daemon to the node's guardian, and starts one if necessary. */
import { closeSync, mkdirSync, openSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { isAlive } from "#process/identity.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { isForeignFolder, refuseCopyInUse } from "./folder-record.ts";
import { connectGuardian, type GuardianClient } from "./guardian-client.ts";
import { fromReplyError, type GuestReport, parseObject } from "./protocol.ts";
import { readGuardianState } from "./state-file.ts";

export interface EnsureGuardianOptions {
  /** This part of the data directory has the files that the guardian needs after a reboot. */
  readonly stateDir: string;
  /** The socket is in the run directory. At most 107 bytes. */
  readonly socketPath: string;
  /** Undefined: a service manager runs the guardian, so it is never started here. */
  readonly program: GuardianProgram | undefined;
  readonly onExited: (guest: GuestReport) => void;
  readonly onStderr?: (guest: GuestReport) => void;
  /** The guardian exits after this time without guests and clients. Default 60 s. */
  readonly idleTimeoutMs?: number;
  /** Maximum time to find or start it. Default 15 s. */
  readonly timeoutMs?: number;
}

export interface GuardianProgram {
  /** `src/guardian/main.ts`, or `guardian.js` in the bundle. */
  readonly entryPath: string;
  readonly extraArguments?: readonly string[];
}

export interface EnsuredGuardian {
  readonly client: GuardianClient;
  /** It was already running. */
  readonly adopted: boolean;
}

const TIMEOUT_MS = 15_000;
const START_TIMEOUT_MS = 10_000;
const RETRY_MS = 50;

/** @throws BlixardError GUARDIAN_UNAVAILABLE, DATA_DIRECTORY_COPIED */
export async function ensureGuardian(options: EnsureGuardianOptions): Promise<EnsuredGuardian> {
  const end = performance.now() + (options.timeoutMs ?? TIMEOUT_MS);
  for (;;) {
    try {
      const found = await findGuardian(options);
      if (found !== undefined) return { client: found, adopted: true };
      if (options.program !== undefined && (await startGuardianProcess(options, options.program))) {
        const client = await findGuardian(options);
        if (client !== undefined) return { client, adopted: false };
      }
    } catch (error) {
      if (!isWorthRetrying(error) || performance.now() > end) throw error;
    }
    if (performance.now() > end) {
      throw unavailable(options);
    }
    await delay(RETRY_MS);
  }
}

function unavailable({ program, stateDir }: EnsureGuardianOptions): BlixardError {
  const log = `See ${join(stateDir, "guardian.log")} for the reason`;
  return program === undefined
    ? new BlixardError(
        "GUARDIAN_UNAVAILABLE",
        'no guardian is running, and with runtime.guardian = "service" the node does not start one',
        {
          hint: `Start it with \`systemctl start blixard-guardian\` or \`blixard guardian run\`. ${log}.`,
        },
      )
    : new BlixardError("GUARDIAN_UNAVAILABLE", "no guardian could be found or started in time", { hint: `${log}.` });
}

/** It may be stopping or starting. Any other error is permanent. */
function isWorthRetrying(error: unknown): boolean {
  return toBlixardError(error).code === "GUARDIAN_UNAVAILABLE";
}

async function findGuardian(options: EnsureGuardianOptions): Promise<GuardianClient | undefined> {
  await refuseCopyInUse(options.stateDir);
  const state = (await isForeignFolder(options.stateDir)) ? undefined : await readGuardianState(options.stateDir);
  if (state === undefined || !isAlive(state.identity)) return undefined;
  return connectGuardian({ state, onExited: options.onExited, onStderr: options.onStderr });
}

/** Returns whether it is ready. False if another guardian holds the lock; it will be found soon. */
async function startGuardianProcess(options: EnsureGuardianOptions, program: GuardianProgram): Promise<boolean> {
  const { stateDir, socketPath } = options;
  mkdirSync(stateDir, { recursive: true, mode: 0o700 });
  // Only a crashing Node.js process writes here, so the file needs no limit. Each guardian truncates it.
  const stderr = openSync(join(stateDir, "guardian.stderr"), "w", 0o600);
  try {
    const child = await spawnProcess({
      command: process.execPath,
      args: [
        ...NODE_FLAGS,
        program.entryPath,
        `--state-dir=${stateDir}`,
        `--socket=${socketPath}`,
        ...(options.idleTimeoutMs === undefined ? [] : [`--idle-timeout-ms=${options.idleTimeoutMs}`]),
        ...(program.extraArguments ?? []),
      ],
      cwd: "/",
      stdout: "pipe",
      stderr,
      detached: true,
      umask: 0o077,
    });
    child.unref();
    return await readStartReport(child);
  } finally {
    closeSync(stderr);
  }
}

async function readStartReport(child: ChildHandle): Promise<boolean> {
  const { promise: line, resolve } = Promise.withResolvers<string | undefined>();
  const splitter = createLineSplitter({ maximumBytes: 64 * 1024, onLine: resolve });
  child.stdout?.on("data", (chunk: Buffer) => splitter.push(chunk));
  child.stdout?.once("close", () => resolve(undefined));
  const timer = setTimeout(() => resolve(undefined), START_TIMEOUT_MS);
  const text = await line;
  clearTimeout(timer);
  child.stdout?.destroy();
  if (text === undefined) {
    throw new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian did not start");
  }
  const message = parseObject(text);
  if (message["ready"] === true) return true;
  const error = fromReplyError(message["error"]);
  if (error.code === "DATA_DIRECTORY_LOCKED") return false;
  throw error;
}
