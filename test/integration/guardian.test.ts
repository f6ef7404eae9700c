/** The guardian as a real process, with small programs instead of QEMU. */
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { cp, mkdir, readFile, readdir, rm, stat, writeFile, rename } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { describe, it } from "node:test";
import { ensureGuardian } from "#guardian/ensure-guardian.ts";
import type { GuestReport } from "#guardian/protocol.ts";
import { readGuardianState } from "#guardian/state-file.ts";
import { guestEnvironment } from "#guardian/orphan-sweep.ts";
import { createLeaseKey } from "#guardian/lease-key.ts";
import { createWitness, createWitnessCaller } from "#guardian/witness.ts";
import { type NodeLease, witnessPortOf } from "#model/cluster/guest-lease.ts";
import { isAlive, readProcessStat, readUptimeSeconds } from "#process/identity.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { spawnProcess } from "#process/spawn.ts";
import { pidsWithState, useGuardianBench } from "#test/support/guardian-bench.ts";
import { guardianEntryPath } from "#test/support/guardian-entry.ts";
import { waitFor } from "#test/support/wait-for.ts";

/** Returns the port of an API whose witness would find its own port free. */
async function freeApiPort(): Promise<number> {
  await using socket = createSocket("udp4").bind(0, "127.0.0.1");
  await once(socket, "listening");
  return socket.address().port - witnessPortOf(0);
}

describe("the guardian", () => {
  const bench = useGuardianBench();
  const { ensure, guest, logText, identityOf, exitOf } = bench;

  it("reports how a guest ended, with its last output", async () => {
    const { client, adopted } = await ensure();
    assert.equal(adopted, false);
    await client.spawn(
      await guest("vm-a", "echo console; echo why >&2; echo monitor >&3; exit 3", { channels: ["qmp"] }),
    );
    const { exit, metadata } = await exitOf("vm-a-1");
    assert.ok(exit);
    assert.deepEqual([exit.code, exit.signal, exit.reason], [3, undefined, ""]);
    assert.deepEqual([exit.stderrTail, exit.channelTails], ["why\n", { qmp: "monitor\n", serial: "console\n" }]);
    assert.deepEqual(metadata, { note: "vm-a" });
    await waitFor("the log", async () => (await logText("vm-a")) === "console\n");
  });

  it("runs with the flag of Node.js that prevents wrong results", async () => {
    const { pid } = (await ensure()).client.hello.identity;
    assert.ok((await readFile(`/proc/${pid}/cmdline`, "utf8")).includes(NODE_FLAGS.resident.join("\0")));
  });

  it("starts an instance once, and never two for one VM", async () => {
    const { client } = await ensure();
    const command = await guest("vm-a", "exec sleep 600");
    const first = await client.spawn(command);
    const [again, twice] = await Promise.all([client.spawn(command), client.spawn(command)]);
    assert.deepEqual(again.identity, first.identity);
    assert.deepEqual(twice.identity, first.identity);
    await assert.rejects(client.spawn({ ...command, instanceId: "vm-a-2" }), { code: "VM_STATE_CONFLICT" });
    await client.kill("vm-a-1", { reason: "forced", graceMs: 0 });
    assert.equal((await exitOf("vm-a-1")).exit?.reason, "forced");
    await client.spawn({ ...command, instanceId: "vm-a-2" });
  });

  it("leaves nothing behind when a program cannot be started", async () => {
    const { client } = await ensure();
    await assert.rejects(client.spawn(await guest("vm-a", "", { argv: ["/no/such/qemu"] })), { code: "TOOL_MISSING" });
    assert.deepEqual(await client.list(), []);
    assert.deepEqual(
      (await readdir(join(bench.root, "state"))).filter((name) => name.startsWith("guest-")),
      [],
    );
  });

  it("keeps guests when the daemon ends, and reports ended guests to the next one", async () => {
    const first = await ensure();
    const stays = await first.client.spawn(await guest("vm-a", "exec sleep 600"));
    await first.client.spawn(await guest("vm-b", "read line; exit 5"));
    const console = await first.client.openSerial({
      vmId: "vm-b",
      logDir: join(bench.root, "vms/vm-b"),
      instanceId: "vm-b-1",
    });
    console.socket.write("go\n");
    first.client.close();
    await waitFor("the record of the end", async () =>
      (await readFile(join(bench.root, "state/guest-vm-b-1.json"), "utf8")).includes('"code":5'),
    );
    const second = await ensure();
    assert.equal(second.adopted, true);
    const list = await second.client.list();
    assert.deepEqual(list.find((report) => report.vmId === "vm-a")?.identity, stays.identity);
    assert.equal(list.find((report) => report.vmId === "vm-b")?.exit?.code, 5);
    await second.client.acknowledge("vm-b-1");
    await second.client.acknowledge("vm-a-1");
    assert.deepEqual(
      (await second.client.list()).map((report) => report.vmId),
      ["vm-a"],
      "what runs is not forgotten",
    );
  });

  it("survives SIGHUP and has a session of its own", async () => {
    const { client } = await ensure();
    const { pid } = client.hello.identity;
    process.kill(pid, "SIGHUP");
    assert.deepEqual(await client.list(), []);
    const fields = (await readFile(`/proc/${pid}/stat`, "utf8")).split(") ")[1]?.split(" ") ?? [];
    assert.deepEqual(fields.slice(2, 4), [String(pid), String(pid)], "leads its own group and session");
  });

  it("ends together with its guests when it is killed, which the next one reports", async () => {
    const { client } = await ensure();
    const report = await client.spawn(await guest("vm-a", "exec sleep 600"));
    const guestIdentity = identityOf(report);
    await waitFor("the program", async () => (await readFile(`/proc/${guestIdentity.pid}/comm`, "utf8")) === "sleep\n");
    process.kill(client.hello.identity.pid, "SIGKILL");
    await client.closed;
    await waitFor("the end of the guest", () => !isAlive(guestIdentity));
    const next = await ensure();
    assert.equal(next.adopted, false);
    const list = await next.client.list();
    assert.deepEqual(
      list.map((entry) => [entry.instanceId, entry.exit?.reason]),
      [["vm-a-1", "guardian_lost"]],
    );
    assert.deepEqual(await pidsWithState(join(bench.root, "state")), []);
  });

  it("ends processes that an earlier guardian left behind", async () => {
    const stateDir = join(bench.root, "state");
    await mkdir(stateDir, { recursive: true, mode: 0o700 });
    const orphan = await spawnProcess({
      command: "/bin/sleep",
      args: ["600"],
      environment: guestEnvironment(stateDir),
    });
    await ensure();
    assert.equal((await orphan.exited).signal, "SIGKILL");
  });

  it("ignores guests of the original of a copied directory, and does not start their VMs again", async () => {
    const { client } = await ensure();
    const report = await client.spawn(await guest("vm-a", "exec sleep 600"));
    const copy = join(bench.root, "copy");
    await cp(join(bench.root, "state"), join(copy, "state"), { recursive: true });
    const refused = {
      code: "DATA_DIRECTORY_COPIED",
      message: `${copy} is a copy of ${bench.root}, whose guests still run and write there`,
      hint: new RegExp(`kill ${client.hello.identity.pid}`),
    };
    await assert.rejects(ensure({ data: copy }), refused);
    assert.ok(isAlive(identityOf(report)));
    await client.kill("vm-a-1", { reason: "forced", graceMs: 0 });
    await exitOf("vm-a-1");
    const own = await ensure({ data: copy });
    assert.notEqual(own.client.hello.identity.pid, client.hello.identity.pid);
    assert.deepEqual(
      (await own.client.list()).map(({ instanceId, exit }) => [instanceId, exit?.reason]),
      [["vm-a-1", "guardian_lost"]],
    );
    const other = await client.spawn(await guest("vm-b", "exec sleep 600"));
    await own.client.shutdown({ force: true });
    await own.client.closed;
    assert.ok(isAlive(identityOf(other)), "the copy's guardian ends only its own guests");
  });

  it("detects that the directory of running guests was replaced by another one", async () => {
    const { client } = await ensure();
    const report = await client.spawn(await guest("vm-a", "exec sleep 600"));
    await cp(join(bench.root, "state"), join(bench.root, "new-state"), { recursive: true });
    await rename(join(bench.root, "state"), join(bench.root, "old-state"));
    await rename(join(bench.root, "new-state"), join(bench.root, "state"));
    await assert.rejects(ensure(), {
      code: "DATA_DIRECTORY_COPIED",
      message: /another directory, which was at .* before/,
    });
    await rm(join(bench.root, "state"), { recursive: true });
    await rename(join(bench.root, "old-state"), join(bench.root, "state"));
    assert.equal((await ensure()).adopted, true);
    assert.ok(isAlive(identityOf(report)));
  });

  it("restores its socket if it is deleted, so that the next daemon finds the guests", async () => {
    const { client } = await ensure();
    await client.spawn(await guest("vm-a", "exec sleep 600"));
    client.close();
    await rm(join(bench.root, "run"), { recursive: true });
    const next = await ensure();
    assert.equal(next.adopted, true);
    assert.equal((await next.client.list())[0]?.exit, undefined);
  });

  it("adopts nothing from an earlier boot", async () => {
    const earlier = await ensure({ extraArguments: ["--boot-id=an-earlier-boot"] });
    await earlier.client.spawn(await guest("vm-a", "exec sleep 600"));
    process.kill(earlier.client.hello.identity.pid, "SIGKILL");
    await earlier.client.closed;
    const { client } = await ensure();
    assert.deepEqual(
      (await client.list()).map((entry) => entry.exit?.reason),
      ["host_rebooted"],
    );
  });

  it("reports that the host was shut down if it was stopped in an earlier boot", async () => {
    const earlier = await ensure({ extraArguments: ["--boot-id=an-earlier-boot", "--power-off-ms=600000"] });
    // A guest that does not power off delays the shutdown only by its own timeout.
    const powerOff = { channel: "agent", line: "power off", timeoutMs: 100 };
    await earlier.client.spawn(await guest("vm-a", "exec sleep 600", { channels: ["agent"], powerOff }));
    signalProcess(earlier.client.hello.identity, "SIGTERM");
    await waitFor("its end", () => !isAlive(earlier.client.hello.identity));
    assert.equal((await (await ensure()).client.list())[0]?.exit?.reason, "host_shutdown");
  });

  it("is not confused with a process that reused its PID", async () => {
    const { client } = await ensure();
    const state = await readGuardianState(join(bench.root, "state"));
    assert.ok(state);
    const { identity } = state;
    await client.shutdown({ force: false });
    await client.closed;
    await waitFor("its end", () => !isAlive(identity));
    const stale = { ...state, identity: { ...identity, pid: process.pid } };
    await writeFile(join(bench.root, "state/guardian.json"), JSON.stringify(stale));
    assert.equal((await ensure()).adopted, false);
  });
});

describe("the life of a guardian", () => {
  const bench = useGuardianBench();
  const { ensure, guest, logText, identityOf, exitOf } = bench;

  it("is started once if several daemons need it at the same time", async () => {
    const all = await Promise.all([ensure(), ensure(), ensure()]);
    assert.equal(new Set(all.map(({ client }) => client.hello.identity.pid)).size, 1);
  });

  it("ends on request, unless guests are running", async () => {
    const { client } = await ensure();
    const report = await client.spawn(await guest("vm-a", "exec sleep 600"));
    await assert.rejects(client.shutdown({ force: false }), { code: "VM_STATE_CONFLICT" });
    await client.shutdown({ force: true });
    await client.closed;
    await waitFor("its end", () => !isAlive(client.hello.identity));
    assert.equal(isAlive(identityOf(report)), false);
    assert.equal(await readGuardianState(join(bench.root, "state")), undefined);
    const next = await ensure();
    assert.equal((await next.client.list())[0]?.exit?.reason, "guardian_stopped");
  });

  it("lets its guests shut down before it ends, and ends those that do not", async () => {
    const { client } = await ensure({ extraArguments: ["--power-off-ms=2000"] });
    const powerOff = { channel: "agent", line: "power off" };
    const options = { channels: ["agent"], powerOff };
    const obedient = 'trap "" TERM; read line <&3; echo "asked to $line"; exit 7';
    const reports = [
      await client.spawn(await guest("vm-a", obedient, options)),
      await client.spawn(await guest("vm-b", "exec sleep 600", options)),
    ];
    signalProcess(client.hello.identity, "SIGTERM");
    await waitFor("its end", () => !isAlive(client.hello.identity));
    assert.ok(reports.every((report) => !isAlive(identityOf(report))));
    assert.equal(await logText("vm-a"), "asked to power off\n");
    const ended = await (await ensure()).client.list();
    const howEnded = (id: string): unknown[] => {
      const exit = ended.find(({ vmId }) => vmId === id)?.exit;
      return [exit?.code, exit?.signal, exit?.reason];
    };
    assert.deepEqual(howEnded("vm-a"), [7, undefined, "guardian_stopped"]);
    assert.deepEqual(howEnded("vm-b"), [undefined, "SIGTERM", "guardian_stopped"]);
  });

  it("ends by itself only if it has neither guests nor clients", async () => {
    const { client } = await ensure({ idleTimeoutMs: 200 });
    const { identity } = client.hello;
    await client.spawn(await guest("vm-a", "read line"));
    client.close();
    // Longer than the timeout by its own clock. It stays because of the guest.
    const end = readUptimeSeconds() + 0.6;
    await waitFor("some time", () => readUptimeSeconds() > end);
    assert.equal(isAlive(identity), true);
    const again = await ensure();
    await again.client.kill("vm-a-1", { reason: "forced", graceMs: 0 });
    await exitOf("vm-a-1");
    again.client.close();
    await waitFor("its end", () => !isAlive(identity));
  });

  it("does not end by itself as a service, and is then never started by a node", async () => {
    const paths = { stateDir: join(bench.root, "state"), socketPath: join(bench.root, "run", "guardian.sock") };
    const find = { ...paths, program: undefined, onExited: () => {}, timeoutMs: 200 };
    await assert.rejects(ensureGuardian(find), { code: "GUARDIAN_UNAVAILABLE", message: /does not start one/ });
    const service = await spawnProcess({
      command: process.execPath,
      args: [guardianEntryPath, "--service", `--state-dir=${paths.stateDir}`, `--socket=${paths.socketPath}`],
    });
    bench.adopt(service.identity);
    const { client, adopted } = await ensureGuardian({ ...find, timeoutMs: 120_000 });
    assert.deepEqual([adopted, client.hello.identity], [true, service.identity]);
    await client.shutdown({ force: false });
    assert.deepEqual(await client.list(), [], "it serves on");
    client.close();
    signalProcess(service.identity, "SIGTERM");
    assert.equal((await service.exited).code, 0);
  });

  it("stops its guests gracefully on SIGTERM, and starts no others meanwhile", async () => {
    const { client } = await ensure();
    const stopping = "echo stopping; until [ -e may-end ]; do sleep 0.01; done; echo bye; exit 0";
    const command = await guest("vm-a", `trap '${stopping}' TERM; echo up; while :; do sleep 0.01; done`);
    await client.spawn(command);
    await waitFor("the guest", async () => (await logText("vm-a")) === "up\n");
    signalProcess(client.hello.identity, "SIGTERM");
    await waitFor("the signal", async () => (await logText("vm-a")).includes("stopping"));
    await assert.rejects(client.spawn(await guest("vm-b", "sleep 600")), { code: "GUARDIAN_UNAVAILABLE" });
    await writeFile(join(command.workingDir, "may-end"), "");
    await client.closed;
    await waitFor("its end", () => !isAlive(client.hello.identity));
    assert.equal(await logText("vm-a"), "up\nstopping\nbye\n");
  });

  const leaseFor = (ms: number, more: Partial<NodeLease> = {}): NodeLease => ({
    nodeId: "node-2",
    deadlineMs: readUptimeSeconds() * 1000 + ms,
    witnesses: [],
    ...more,
  });
  const isStopped = (report: GuestReport): boolean => readProcessStat(identityOf(report).pid)?.state === "T";

  it("freezes exactly the guests whose lease has ended, also without a daemon, and thaws them on its word", async () => {
    const first = await ensure();
    const exclusive = await first.client.spawn(await guest("vm-a", "exec sleep 600", { lease: "node" }));
    const member = await first.client.spawn(await guest("vm-b", "exec sleep 600", { fenced: true }));
    await first.client.setNodeLease(leaseFor(300));
    first.client.close();
    await waitFor("the freeze", () => isStopped(exclusive));
    assert.equal(isStopped(member), false);

    const { client } = await ensure();
    const late = await guest("vm-c", "exec sleep 600", { lease: "node" });
    await assert.rejects(client.spawn(late), { code: "LEASE_LOST" });
    await client.setNodeLease(leaseFor(600_000));
    await client.spawn(late);
    assert.equal(isStopped(exclusive), true, "a new lease does not show that its VM is still here");
    await client.thaw(exclusive.instanceId, readUptimeSeconds() * 1000 + 1);
    await waitFor("the thaw", () => !isStopped(exclusive));

    await client.endFenced();
    assert.equal((await exitOf("vm-b-1")).exit?.reason, "fenced");
  });

  it("asks and answers another guardian with signatures, also without a daemon", async (context) => {
    const { client } = await ensure();
    await client.spawn(await guest("vm-a", "exec sleep 600", { lease: "node" }));
    const key = createLeaseKey(generateKeyPairSync("x25519").privateKey);
    const options = { key, readUptimeMs: () => readUptimeSeconds() * 1000, log() {} };
    const fence = { confirm: context.mock.fn(), hasEnded: () => false };
    const [witness, caller] = [
      createWitness(options),
      createWitnessCaller({ ...options, fence, isWanted: () => true }),
    ];
    context.after(() => (witness.close(), caller.close()));
    const leaseOf = (port: number, other: { port: number; id: string; key: string }) => ({
      bind: { host: "127.0.0.1", port },
      witnesses: [`127.0.0.1:${other.port}`],
      witnessKeys: { [`127.0.0.1:${other.port}`]: other.key },
      witnessedNodes: [{ id: other.id, key: other.key, isUnsigned: false }],
    });
    const [own, its] = [await freeApiPort(), await freeApiPort()];
    const ownLease = leaseOf(own, { port: its, id: "node-2", key: client.hello.leaseKey ?? assert.fail() });
    witness.follow(ownLease);
    await client.setNodeLease(leaseFor(600_000, leaseOf(its, { port: own, id: "node-1", key: key.publicKey })));
    client.close();
    caller.follow({ ...ownLease, nodeId: "node-1" });
    await waitFor("both leases", () => fence.confirm.mock.callCount() > 0 && witness.isNeeded());
  });

  it("kills a frozen guest without a thaw", async () => {
    const { client } = await ensure();
    const report = await client.spawn(await guest("vm-a", "trap 'exit 0' TERM; while :; do sleep 0.1; done"));
    await client.setLease(report.instanceId, { deadlineMs: 0 });
    await client.kill(report.instanceId, { reason: "forced", graceMs: 600_000 });
    const { exit } = await exitOf("vm-a-1");
    assert.deepEqual([exit?.reason, exit?.signal], ["fenced", "SIGKILL"]);
  });

  it("responds to invalid requests with errors and keeps working", async () => {
    const { client } = await ensure();
    const socketPath = join(bench.root, "run", "guardian.sock");
    assert.equal((await stat(socketPath)).mode & 0o777, 0o600);
    for (const garbage of [
      "\n\n{}\n",
      "[]\n",
      `${"x".repeat(300_000)}\n`,
      '{"id":1,"op":"spawn","guest":7}\n',
      "\xff\0\n",
    ]) {
      const socket = connect(socketPath);
      socket.write(garbage);
      const reply = JSON.parse(String(await once(socket, "data")));
      assert.ok(reply.error.code === "INVALID_ARGUMENT" || reply.error.code === "REQUEST_TOO_LARGE");
      socket.destroy();
    }
    assert.deepEqual(await client.list(), []);
  });
});
