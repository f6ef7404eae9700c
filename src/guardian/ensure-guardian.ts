/** Connects the daemon to the node's guardian, and starts one if necessary. */
import { mkdir, open } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { isAlive } from "#process/identity.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { spawnProcess } from "#process/spawn.ts";
import { checkFolder } from "./folder-record.ts";
import {
  connectGuardian,
  type GuardianClient,
  type GuardianClientOptions,
  readFirstMessage,
} from "./guardian-client.ts";
import { resultOf } from "./protocol.ts";
import { readGuardianState } from "./state-file.ts";

export interface EnsureGuardianOptions extends Omit<GuardianClientOptions, "state"> {
  /** This part of the data directory has the files that the guardian needs after a reboot. */
  readonly stateDir: string;
  /** The socket is in the run directory. At most 107 bytes. */
  readonly socketPath: string;
  /** Undefined: a service manager runs the guardian, so it is never started here. */
  readonly program: GuardianProgram | undefined;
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

/** @throws BlixardError GUARDIAN_UNAVAILABLE, DATA_DIRECTORY_COPIED, VERSION_UNSUPPORTED */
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
      // The guardian may be stopping or starting. Any other error is permanent.
      if (toBlixardError(error).code !== "GUARDIAN_UNAVAILABLE" || performance.now() > end) throw error;
    }
    if (performance.now() > end) throw unavailable(options);
    await delay(RETRY_MS);
  }
}

function unavailable({ program, stateDir }: EnsureGuardianOptions): BlixardError {
  const log = `See ${join(stateDir, "guardian.log")} for the reason.`;
  if (program !== undefined)
    return new BlixardError("GUARDIAN_UNAVAILABLE", "no guardian could be found or started in time", { hint: log });
  const message = 'no guardian is running, and with runtime.guardian = "service" the node does not start one';
  const hint = `Start it with \`systemctl start blixard-guardian\` or \`blixard guardian run\`. ${log}`;
  return new BlixardError("GUARDIAN_UNAVAILABLE", message, { hint });
}

async function findGuardian(options: EnsureGuardianOptions): Promise<GuardianClient | undefined> {
  if ((await checkFolder(options.stateDir)) === "foreign") return undefined;
  const state = await readGuardianState(options.stateDir);
  if (state === undefined || !isAlive(state.identity)) return undefined;
  return connectGuardian({ ...options, state });
}

/** Returns whether it is ready. False if another guardian holds the lock; it will be found soon. */
async function startGuardianProcess(options: EnsureGuardianOptions, program: GuardianProgram): Promise<boolean> {
  const { stateDir, socketPath } = options;
  const { entryPath, extraArguments = [] } = program;
  await mkdir(stateDir, { recursive: true, mode: 0o700 });
  // Only a crashing Node.js process writes here, so the file needs no limit. Each guardian truncates it.
  const stderrPath = join(stateDir, "guardian.stderr");
  await using stderr = await open(stderrPath, "w", 0o600);
  const { stdout, unref } = await spawnProcess({
    command: process.execPath,
    args: [...NODE_FLAGS.resident, entryPath, `--state-dir=${stateDir}`, `--socket=${socketPath}`, ...extraArguments],
    cwd: "/",
    stdout: "pipe",
    stderr: stderr.fd,
    detached: true,
    umask: 0o077,
  });
  unref();
  if (stdout === undefined) throw new BlixardError("INTERNAL", "the guardian has no output");
  const report = await readFirstMessage(stdout, START_TIMEOUT_MS)
    .catch((cause: unknown) => {
      const hint = `See ${stderrPath} for the reason.`;
      throw new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian did not start", { cause, hint });
    })
    .finally(() => stdout.destroy());
  if (report.error?.code === "DATA_DIRECTORY_LOCKED") return false;
  return resultOf(report) === "ready";
}
