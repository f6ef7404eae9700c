/** Real guardian processes with small programs instead of QEMU. They end with the test. */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach } from "node:test";
import { type EnsuredGuardian, ensureGuardian } from "#guardian/ensure-guardian.ts";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestCommand, GuestReport } from "#guardian/protocol.ts";
import { readSerialLog } from "#guardian/serial-log.ts";
import { outputOf, parseFrames } from "#model/log/log-frames.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { waitFor } from "./wait-for.ts";
import { guardianEntryPath } from "./guardian-entry.ts";

/** Call this in a `describe`. Each of its tests gets an empty directory. */
export function useGuardianBench() {
  let root = "";
  let exits: GuestReport[] = [];
  let guardians: ProcessIdentity[] = [];
  let clients: GuardianClient[] = [];

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), "blixard-guardian-"));
    exits = [];
    guardians = [];
    clients = [];
  });
  afterEach(async () => {
    for (const client of clients) client.close();
    await Promise.all(guardians.map((identity) => endProcess(identity, { graceMs: 10_000 })));
    await rm(root, { recursive: true, force: true });
  });

  async function ensure(
    options: { idleTimeoutMs?: number; extraArguments?: string[]; data?: string } = {},
  ): Promise<EnsuredGuardian> {
    const data = options.data ?? root;
    const idleness = options.idleTimeoutMs === undefined ? [] : [`--idle-timeout-ms=${options.idleTimeoutMs}`];
    const ensured = await ensureGuardian({
      stateDir: join(data, "state"),
      socketPath: join(data, "run", "guardian.sock"),
      program: { entryPath: guardianEntryPath, extraArguments: [...idleness, ...(options.extraArguments ?? [])] },
      onExited: (guest) => exits.push(guest),
    });
    guardians.push(ensured.client.hello.identity);
    clients.push(ensured.client);
    return ensured;
  }

  async function guest(vmId: string, script: string, more: Partial<GuestCommand> = {}): Promise<GuestCommand> {
    const logDir = join(root, "vms", vmId);
    await mkdir(logDir, { recursive: true });
    return {
      vmId,
      instanceId: `${vmId}-1`,
      argv: ["/bin/sh", "-c", script],
      workingDir: logDir,
      logDir,
      channels: [],
      files: [],
      fenced: false,
      metadata: { note: vmId },
      ...more,
    };
  }

  async function logText(vmId: string): Promise<string> {
    const pieces = await Array.fromAsync(readSerialLog(join(root, "vms", vmId), 0, Infinity));
    return outputOf(parseFrames(Buffer.concat(pieces.map((piece) => piece.data)))).toString();
  }

  function identityOf(report: GuestReport): ProcessIdentity {
    assert.ok(report.identity);
    return report.identity;
  }

  const exitOf = (instanceId: string): Promise<GuestReport> =>
    waitFor(`the exit of ${instanceId}`, () => exits.find((report) => report.instanceId === instanceId));

  return {
    ensure,
    guest,
    logText,
    identityOf,
    exitOf,
    get root() {
      return root;
    },
    /** Processes to end after the test. */
    adopt: (guardian: ProcessIdentity) => void guardians.push(guardian),
  };
}

/** Processes of guardians with this state directory. */
export async function pidsWithState(stateDir: string): Promise<string[]> {
  const pids: string[] = [];
  for (const name of await readdir("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const environment = await readFile(`/proc/${name}/environ`, "utf8").catch(() => "");
    if (environment.split("\0").includes(`BLIXARD_GUARDIAN_STATE=${stateDir}`)) pids.push(name);
  }
  return pids;
}
