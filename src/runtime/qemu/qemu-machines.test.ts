/** How a daemon finds the guests of earlier ones. The guardian is simulated, and so is QEMU, which obeys everything. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Duplex, duplexPair } from "node:stream";
import { afterEach, beforeEach, describe, test } from "node:test";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestExit, GuestReport } from "#guardian/protocol.ts";
import { BlixardError } from "#base/errors.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import { anInstanceNote } from "#test/support/instance-note.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createEndedGuests, type EndedGuests } from "./machine/ended-guests.ts";
import { createQemuMachines, type QemuMachines } from "./qemu-machines.ts";
import { createConfinement } from "./host/confinement.ts";
import { vmDirectoryOf } from "./host/vm-directory.ts";

const tools = { path: process.env["PATH"] ?? "" };
const killed = { code: undefined, signal: "SIGKILL", timeMs: 1, stderrTail: "", channelTails: {} };
const exit: GuestExit = { ...killed, reason: "start_failed" };

function aReport(more: Partial<GuestReport> = {}): GuestReport {
  const metadata = anInstanceNote();
  const times = { startTimeMs: 0, startUptimeSeconds: 0 };
  return { vmId: "vm-1", instanceId: "run-1", metadata, ...times, identity: undefined, exit: undefined, ...more };
}

/** @param answer result of a command. Undefined: an empty one */
function monitorOf(answer: (command: string) => object | undefined): Duplex {
  const [ours, qemu] = duplexPair();
  const splitter = createLineSplitter({
    maximumBytes: 100_000,
    onLine: (line) => {
      const { execute, id } = JSON.parse(line) as { readonly execute: string; readonly id: string };
      qemu.write(`${JSON.stringify({ id, return: answer(execute) ?? {} })}\n`);
    },
  });
  qemu.on("data", (chunk: Buffer) => splitter.push(chunk)).on("error", () => undefined);
  return ours;
}

describe("the machines of a host", () => {
  let vmsDir: string;
  let acknowledged: string[];
  let ended: EndedGuests;
  let machines: QemuMachines;

  function useGuardian(methods: object): GuardianClient {
    const telemetry = createMemoryTelemetry();
    const client = {
      acknowledge: async (instanceId: string) => void acknowledged.push(instanceId),
      openChannel: () => Promise.reject(new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest has ended")),
      ...methods,
    } as unknown as GuardianClient;
    ended = createEndedGuests({ path: "" }, telemetry);
    machines = createQemuMachines({
      vmsDir,
      ended,
      egressGuard: undefined,
      host: { confinement: createConfinement({ tools, directories: undefined }), tools },
      client: async () => client,
      clock: createManualClock(),
      telemetry,
    });
    return client;
  }

  beforeEach(async () => {
    vmsDir = await mkdtemp(join(tmpdir(), "blixard-machines-"));
    acknowledged = [];
  });
  afterEach(async () => {
    machines.letGo();
    await rm(vmsDir, { recursive: true });
  });

  test("include no guest that ended just after the guardian had listed it", async () => {
    const client = useGuardian({
      async list() {
        machines.onExited(aReport({ exit }));
        return [aReport()];
      },
    });
    const [found = assert.fail()] = await machines.recover(client, await client.list());
    assert.equal(machines.find("vm-1"), undefined);
    assert.throws(() => machines.require("vm-1"), { message: "the VM's guest has ended" });
    assert.ok(found.kind === "running");
    const events = await Array.fromAsync(found.machine.events);
    assert.deepEqual(
      events.map(({ kind }) => kind),
      ["exited"],
    );
  });

  test("leave no record in the guardian of a guest that started too late", async () => {
    const client = useGuardian({});
    machines.onExited(aReport({ instanceId: "late", exit }));
    machines.onReconnected(client, [aReport({ instanceId: "missed", exit })]);
    machines.onExited(aReport({ instanceId: "new", exit }));
    await ended.acknowledge("vm-1", async () => client, "new");
    assert.deepEqual(acknowledged, ["late", "missed"], "not of the guest that the VM has since");
  });

  test("continue from a template only once, even if a daemon crashes before the guest runs", async () => {
    const directory = vmDirectoryOf(vmsDir, "vm-1");
    await mkdir(directory.root);
    const wasRecorded: boolean[] = [];
    const monitor = monitorOf((command) => {
      if (command === "cont") wasRecorded.push(existsSync(directory.continued));
      if (command === "query-status") return { status: "prelaunch" };
      return command === "query-migrate" ? { status: "completed" } : undefined;
    });
    const metadata = anInstanceNote({}, { memory: { kind: "private" }, opensStateFiles: true });
    const client = useGuardian({
      list: async () => [aReport({ metadata })],
      openChannel: async (_instanceId: string, name: string) => (name === "qmp" ? monitor : duplexPair()[0]),
    });
    await machines.recover(client, await client.list());
    assert.deepEqual(wasRecorded, [true]);
  });
});
