/**
 * The QEMU runtime with real guests under a real guardian. There are few guests, because each needs seconds to boot.
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdir, readFile, readdir, stat, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { connectGuardian } from "#guardian/guardian-client.ts";
import { findTool } from "#process/find-tool.ts";
import { isAlive, readIdentity } from "#process/identity.ts";
import { planQemuArguments } from "#runtime/qemu/plan/qemu-arguments.ts";
import { planChannels } from "#runtime/qemu/plan/qemu-plan.ts";
import type { Machine } from "#runtime/runtime.ts";
import { hasRoot } from "#test/support/capability.ts";
import { anInstanceNote } from "#test/support/instance-note.ts";
import { aQemuPlan } from "#test/support/instance-note.ts";
import {
  exitOf,
  launchRequest,
  never,
  nextEvent,
  runInGuest,
  testTools,
  testTrace,
  useQemuScenes,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

describe("the QEMU runtime", () => {
  const bench = useQemuScenes();

  it("runs a guest from its start to its graceful stop, with a restart of the daemon in between", async (context) => {
    const first = await bench.scene.startRuntime();
    assert.match(first.capabilities.hypervisorVersion, /^\d+\.\d+/);
    assert.ok(first.capabilities.acceleratorReason.length > 5);
    const launched = launchRequest(bench.image, {
      hostname: "www",
      network: {
        kind: "user",
        ports: [{ hostAddress: "127.0.0.1", hostPort: 0, guestPort: 80, protocol: "tcp" }],
        egress: false,
      },
      disks: [{ name: "scratch", sizeBytes: 64 * 1024 * 1024, kind: "persistent" }],
    });
    const { vmId } = launched;
    const machine = await first.runtime.launch(launched, never);
    await assert.rejects(first.runtime.launch({ ...launched, instanceId: randomUUID() }, never), {
      code: "HYPERVISOR_FAILED",
    });
    await assert.rejects(first.runtime.remove(vmId), { code: "VM_STATE_CONFLICT" });

    // It is ready, and reports its boot and its trace.
    const events = machine.events[Symbol.asyncIterator]();
    const ready = await nextEvent(events);
    assert.ok(ready.kind === "ready" && ready.boot !== undefined);
    assert.equal(ready.source, "guest");
    assert.equal(ready.boot.traceparent, `00-${testTrace.traceId}-${testTrace.spanId}-01`);
    assert.deepEqual(Object.keys(ready.boot.marks), ["init", "modules", "network", "agent"]);
    assert.ok(ready.boot.hypervisorStartTimeMs >= machine.startTimeMs);
    assert.ok(ready.boot.receivedTimeMs - ready.boot.hypervisorStartTimeMs >= ready.boot.uptimeSeconds * 1000 - 500);

    await assertConfined(context, machine, join(bench.scene.vmsDir, vmId));
    await assertPublished(machine);
    assert.deepEqual(
      bench.scene.telemetry.spans.map((span) => span.name).filter((name) => !name.startsWith("node.")),
      ["vm.disks", "vm.network", "vm.files", "guardian.spawn", "qemu.spawn"],
    );

    // Its usage.
    const [usage, uptimeMs] = [await machine.usage(), machine.uptimeMs()];
    assert.ok(usage.cpuSeconds.user > 0.2 && usage.memoryResidentBytes > 30e6 && uptimeMs > 500);
    assert.ok((usage.cpuWaitSeconds ?? 0) > 0);
    assert.deepEqual(
      usage.disks.map((disk) => disk.name),
      ["scratch"],
    );

    // Paused and resumed.
    await machine.pause();
    assert.equal((await nextEvent(events)).kind, "paused");
    await machine.resume();
    assert.equal((await nextEvent(events)).kind, "resumed");

    // The connection to its hypervisor breaks, and is opened again.
    const state = await bench.scene.guardianState();
    assert.ok(state);
    const other = await connectGuardian({ state, onExited: () => {} });
    (await other.openChannel(machine.instanceId, "qmp")).destroy();
    other.close();
    await waitFor("an answer of the hypervisor", () =>
      machine.pause().then(
        () => true,
        () => false,
      ),
    );
    assert.equal((await nextEvent(events)).kind, "paused");
    await machine.resume();
    assert.equal((await nextEvent(events)).kind, "resumed");

    // Its console, and its log.
    assert.match(await runInGuest(first.runtime, machine, "echo $((6*7))-answer"), /42-answer/);

    // The daemon ends, and another one starts.
    await first.runtime.stop();
    const second = await bench.scene.startRuntime();
    const [recovered, ...others] = await second.runtime.recover();
    assert.ok(recovered?.kind === "running");
    assert.deepEqual(others, []);
    const again = recovered.machine;
    assert.deepEqual(
      [again.instanceId, again.pid, again.startTimeMs, again.publishedPorts],
      [machine.instanceId, machine.pid, machine.startTimeMs, machine.publishedPorts],
    );
    const readyAgain = await nextEvent(again.events[Symbol.asyncIterator]());
    assert.ok(readyAgain.kind === "ready" && readyAgain.boot?.bootId === ready.boot.bootId);
    assert.ok((await again.usage()).cpuSeconds.user >= usage.cpuSeconds.user && again.uptimeMs() > uptimeMs);
    assert.ok((await again.guest.figures(context.signal)).memory.totalBytes > 80e6, "its agent answers the new daemon");

    // Readers of the log get output until the end of the guest.
    const following = new AbortController();
    let log = "";
    const followed = (async () => {
      for await (const chunk of second.runtime.logFiles.follow(vmId, 0, following.signal)) {
        log += Buffer.from(chunk.data).toString();
      }
    })();
    assert.equal((await again.shutdown({ timeoutMs: 60_000, force: false })).forced, false);
    assert.equal((await exitOf(again)).cause, "shutdown");
    await waitFor(
      "the log",
      () =>
        log.includes("www: a Blixard demo guest") &&
        log.includes("42-answer") &&
        /reboot: Power down|System halted|power/i.test(log),
    );
    following.abort();
    await followed;
    await assert.rejects(again.usage(), { code: "HYPERVISOR_UNRESPONSIVE" });

    // The exit is reported until the VM is removed. Then nothing is left.
    const [ended] = await second.runtime.recover();
    assert.ok(ended?.kind === "exited" && ended.exit.cause === "shutdown");
    await second.runtime.remove(vmId);
    await second.runtime.remove(vmId);
    assert.deepEqual(await second.runtime.recover(), []);
    assert.deepEqual(await readdir(bench.scene.vmsDir), []);
    const guardian = await bench.scene.guardianState();
    assert.ok(guardian);
    await second.runtime.stop();
    await waitFor("the end of a guardian without guests", () => !isAlive(guardian.identity));
  });

  it("continues a guest whose daemon ended between its start and its first instruction", async () => {
    const { runtime } = await bench.scene.startRuntime();
    const { vmId, vmName, instanceId } = launchRequest(bench.image);
    const vmDir = join(bench.scene.vmsDir, vmId);
    await mkdir(vmDir, { recursive: true });
    const state = await bench.scene.guardianState();
    assert.ok(state);
    // Sends only the first request of a launch to the guardian.
    const plan = aQemuPlan({ vmId, vmName, hostname: vmName, memoryBytes: 2 ** 27, kernel: { hasInitrd: true } });
    const guardian = await connectGuardian({ state, onExited: () => {} });
    await guardian.spawn({
      vmId,
      instanceId,
      workingDir: vmDir,
      logDir: vmDir,
      channels: planChannels(plan),
      fenced: false,
      argv: [findTool("qemu-system-x86_64", testTools), ...planQemuArguments(plan)],
      files: [bench.image.kernelPath ?? "", bench.image.initrdPath ?? ""],
      metadata: anInstanceNote({ vmName, expectsAgent: true, kernelCommandLine: bench.image.commandLine }),
    });
    guardian.close();
    const [recovered] = await runtime.recover();
    assert.ok(recovered?.kind === "running");
    assert.equal((await nextEvent(recovered.machine.events[Symbol.asyncIterator]())).kind, "ready");
  });

  it("reports a panic, and a guest that was not ready in time, by their causes", async () => {
    const { runtime } = await bench.scene.startRuntime();
    const [panicking, silent] = await Promise.all([
      runtime.launch(launchRequest(bench.image, { commandLine: "blixard.workload=panic" }), never),
      runtime.launch(launchRequest(bench.image, { commandLine: "blixard.workload=silent" }), never),
    ]);
    assert.equal((await exitOf(panicking)).cause, "panic");
    const late = await silent.kill("boot_timeout");
    assert.deepEqual(await exitOf(silent), late);
    assert.equal(late.cause, "boot_timeout");
    assert.match(late.detail, /its agent did not report/);
  });

  it("stops a guest without an agent by its power button", async () => {
    const { runtime } = await bench.scene.startRuntime();
    const machine = await runtime.launch(launchRequest(bench.image, { guestAgent: false }), never);
    await assert.rejects(machine.ssh(never), /the guest was created without ssh/);
    await runInGuest(runtime, machine, "until pidof acpid; do usleep 10000; done");
    assert.equal((await machine.shutdown({ timeoutMs: 60_000, force: false })).forced, false);
    assert.equal((await exitOf(machine)).cause, "shutdown");
  });

  it("reports that the guardian was lost when it is killed, and uses the next one", async () => {
    const { runtime } = await bench.scene.startRuntime();
    const machine = await runtime.launch(launchRequest(bench.image, { guestAgent: false }), never);
    const ready = await nextEvent(machine.events[Symbol.asyncIterator]());
    assert.ok(ready.kind === "ready" && ready.source === "hypervisor");
    const hypervisor = readIdentity(machine.pid ?? 0);
    const state = await bench.scene.guardianState();
    assert.ok(state !== undefined && hypervisor !== undefined);
    process.kill(state.identity.pid, "SIGKILL");
    assert.equal((await exitOf(machine)).cause, "guardian_lost");
    assert.equal(isAlive(hypervisor), false);
    const successor = await runtime.launch(launchRequest(bench.image, { guestAgent: false }), never);
    assert.equal((await successor.shutdown({ timeoutMs: 0, force: true })).forced, true);
    assert.equal((await exitOf(successor)).cause, "killed");
  });
});

describe("a launch under QEMU", () => {
  const bench = useQemuScenes();

  it("refuses a port in use and leaves nothing behind", async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const hostPort = (server.address() as AddressInfo).port;
    const { runtime } = await bench.scene.startRuntime();
    const port = { hostAddress: "127.0.0.1", hostPort, guestPort: 80, protocol: "tcp" as const };
    const refused = launchRequest(bench.image, { network: { kind: "user", ports: [port], egress: false } });
    await assert.rejects(runtime.launch(refused, never), { code: "PORT_TAKEN" });
    server.close();
    assert.deepEqual(await runtime.recover(), []);
  });

  it("says why QEMU could not start, and leaves nothing behind", async () => {
    const { runtime } = await bench.scene.startRuntime();
    const broken = join(bench.scene.root, "broken-kernel");
    await writeFile(broken, "not a kernel");
    const refused = launchRequest({ ...bench.image, kernelPath: broken });
    await assert.rejects(runtime.launch(refused, never), { code: "HYPERVISOR_FAILED" });
    const missing = launchRequest({ ...bench.image, kernelPath: join(bench.scene.root, "nothing") });
    await assert.rejects(runtime.launch(missing, never));
    assert.deepEqual(await runtime.recover(), []);
  });

  it("can be aborted", async () => {
    const { runtime } = await bench.scene.startRuntime();
    const controller = new AbortController();
    const launching = runtime.launch(launchRequest(bench.image), controller.signal);
    controller.abort(new Error("no longer wanted"));
    await assert.rejects(launching, { message: "no longer wanted" });
    assert.deepEqual(await runtime.recover(), []);
  });

  it("refuses a bridge that does not exist, with a clear error", async () => {
    const { runtime } = await bench.scene.startRuntime();
    const refused = launchRequest(bench.image, {
      network: { kind: "bridge", bridge: "no-such-br0", macAddress: undefined },
    });
    await assert.rejects(runtime.launch(refused, never), { code: "HYPERVISOR_FAILED", message: /bridge/ });
  });
});

async function assertConfined(context: TestContext, machine: Machine, vmDir: string): Promise<void> {
  const status = await readFile(`/proc/${machine.pid}/status`, "utf8");
  assert.match(status, /NoNewPrivs:\t1\n/);
  assert.match(status, /Seccomp:\t2\n/);
  const disk = await stat(join(vmDir, "guest", "disk-scratch.qcow2"));
  assert.equal(disk.mode & 0o777, 0o600);
  // The rest of the test needs no root, so it is not marked as skipped.
  if (!hasRoot({ skip: (why) => context.diagnostic(`QEMU's user: ${why}`) })) return;
  assert.match(status, new RegExp(`Uid:\t${disk.uid}\t${disk.uid}\t${disk.uid}\t`));
  assert.ok(disk.uid >= 0x70000000 || disk.uid === 65534);
  assert.match(status, /CapEff:\t0+\n/);
  assert.match(status, /^Groups:\s*$/m);
  assert.equal((await stat(vmDir)).uid, 0);
  assert.equal((await stat(vmDir)).mode & 0o777, 0o700);
}

async function assertPublished(machine: Machine): Promise<void> {
  const [port] = machine.publishedPorts;
  assert.ok(port !== undefined && port.hostPort > 0);
  const answer = await fetch(`http://127.0.0.1:${port.hostPort}/cgi-bin/index.cgi`);
  assert.equal(answer.status, 200);
}
