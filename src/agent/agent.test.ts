import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { nodeTaskFailing, nodeTaskFailures, vmCount, vmOperationDuration } from "#gen/telemetry/metrics.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { createAgentBench } from "#test/support/agent-bench.ts";
import { createMachineEvents } from "#runtime/machine-events.ts";
import { aMachine, anAssignment, createTrace } from "#test/support/agent-fixtures.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { MAXIMUM_CONCURRENT_LAUNCHES } from "./agent.ts";

describe("an agent", () => {
  test("starts an assigned VM, and reports each state", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    const states = bench.controlPlane.reports.map(({ state, reason }) => `${state}: ${reason}`);
    assert.deepEqual(states, ["preparing: start_requested", "starting: guest_booting", "running: guest_ready"]);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.observedGeneration, 1);
    assert.equal(bench.telemetry.value(vmCount, { "blixard.vm.state": "running" }), 1);
    assert.equal(bench.telemetry.value(vmCount, { "blixard.vm.state": "starting" }), 0);
  });

  test("starts the VM of one project while the launches of another one hang", async (t) => {
    const bench = createAgentBench(t, {
      launch: ({ vmId, project }, signal) =>
        project === "blog" ? Promise.resolve(aMachine({ vmId })) : unlessAborted(new Promise(() => undefined), signal),
    });
    const hanging = Array.from({ length: 20 }, (_, index) => anAssignment({ vmId: `vm-${index}`, project: "shop" }));
    await bench.start(...hanging, anAssignment({ vmId: "own", project: "blog" }));
    assert.equal(bench.launches.filter(({ project }) => project === "shop").length, MAXIMUM_CONCURRENT_LAUNCHES / 2);
    assert.ok(bench.launches.some(({ vmId }) => vmId === "own"));
  });

  for (const [call, owner, secrets] of [
    ["permitJobStart", { kind: "job", id: "job-1", name: "report", version: 1 }, {}],
    ["readVmSecrets", undefined, { PASSWORD: "password" }],
  ] as const) {
    test(`starts a VM while many others wait for ${call}`, async (t) => {
      const bench = createAgentBench(t);
      bench.controlPlane.fail(call, new BlixardError("NODE_UNREACHABLE", "no server answers"));
      const waiting = Array.from({ length: 10 }, (_, index) =>
        anAssignment({ vmId: `vm-${index}`, owner }, { secrets }),
      );
      await bench.start(...waiting, anAssignment({ vmId: "own" }));
      assert.deepEqual(
        bench.launches.map(({ vmId }) => vmId),
        ["own"],
      );
      bench.controlPlane.fail(call, undefined);
      await bench.clock.advance(5_000);
      assert.equal(bench.launches.length, 11);
    });
  }

  test("keeps its other VMs working after a bug in the work for one, shows the bug, and tries again", async (t) => {
    let isBroken = true;
    const machine = aMachine({ vmId: "vm-1" });
    const bug = new TypeError("shutdown is not a function");
    const bench = createAgentBench(t, {
      launch: async ({ vmId }) =>
        vmId === "vm-1"
          ? { ...machine, shutdown: (how) => (isBroken ? Promise.reject(bug) : machine.shutdown(how)) }
          : aMachine({ vmId }),
    });
    const { telemetry, controlPlane, clock } = bench;
    const task = { "blixard.task.name": "vm_supervisor" };
    const other = { vmId: "vm-2", vmName: "db" };
    const stop = { generation: 2, operationKind: "stop", desiredState: "stopped" } as const;
    await bench.start(anAssignment(), anAssignment(other));
    assert.equal(telemetry.value(nodeTaskFailures, task), 0);

    await bench.assign(anAssignment(stop));
    await clock.advance(60_000);
    await bench.assign(anAssignment({ ...other, ...stop }));
    assert.equal(controlPlane.lastReport("vm-2")?.state, "stopped");
    const [failure, ...others] = telemetry.tasks.failing();
    assert.deepEqual(others, []);
    assert.partialDeepStrictEqual(failure, { name: "vm_supervisor", vmId: "vm-1", message: bug.message });
    assert.ok((failure?.failures ?? 0) > 3);
    assert.equal(telemetry.value(nodeTaskFailures, task), failure?.failures);
    assert.equal(telemetry.value(nodeTaskFailing, task), 1);
    assert.deepEqual(
      telemetry.logs.filter(({ level }) => level === "error").map(({ error }) => error),
      [bug],
    );

    isBroken = false;
    await clock.advance(60_000);
    assert.equal(controlPlane.lastReport("vm-1")?.state, "stopped");
    assert.deepEqual(telemetry.tasks.failing(), []);
    assert.equal(telemetry.value(nodeTaskFailing, task), 0);
  });

  test("pauses and resumes", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    await bench.assign(anAssignment({ generation: 2, operationKind: "pause", desiredState: "paused" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "paused");
    await bench.assign(anAssignment({ generation: 3, operationKind: "resume" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running");
    assert.deepEqual(
      bench.spans("vm.pause", "vm.resume").map((span) => span.parent),
      [createTrace.spanId, createTrace.spanId],
    );
  });

  test("tries once to move a guest, also if its assignment changes long after the answer", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    const route = { fromNodeId: "node-1", toNodeId: "node-2", toAddress: "", reason: "requested" } as const;
    const migration = { ...route, epoch: 2, timeMs: 0, trace: undefined, failure: "" };
    await bench.assign(anAssignment({ migration }));
    assert.equal(bench.telemetry.spansNamed("vm.migrate").length, 1);
    const { state, reason } = bench.controlPlane.lastReport("vm-1") ?? {};
    assert.deepEqual([state, reason], ["running", "migration_failed"]);
    await bench.assign(anAssignment({ migration: { ...migration, epoch: 3 } }));
    assert.equal(bench.telemetry.spansNamed("vm.migrate").length, 2, "this is another request");
  });

  test("cancels a start when the VM is deleted", async (t) => {
    let aborted = false;
    const bench = createAgentBench(t, {
      materialize: (signal) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener("abort", () => {
            aborted = true;
            reject(signal.reason as Error);
          });
        }),
    });
    await bench.start(anAssignment());
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "preparing");
    await bench.assign(
      anAssignment({ generation: 2, operationKind: "delete", desiredState: "deleted", role: "former" }),
    );
    assert.ok(aborted);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.removed, true);
    assert.deepEqual(bench.launches, []);
  });

  test("can force a stop that has already begun", async (t) => {
    const shutdowns: boolean[] = [];
    const bench = createAgentBench(t, {
      launch: async ({ vmId }) => aMachine({ vmId, stubborn: true, onShutdown: (force) => shutdowns.push(force) }),
    });
    await bench.start(anAssignment());
    await bench.assign(anAssignment({ generation: 2, operationKind: "stop", desiredState: "stopped" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "stopping");
    await bench.assign(anAssignment({ generation: 3, operationKind: "stop", desiredState: "stopped", force: true }));
    assert.deepEqual(shutdowns, [false, true]);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "stopped");
    assert.equal(bench.telemetry.spansNamed("vm.stop")[0]?.attributes["blixard.vm.stop_forced"], true);
  });

  test("kills a guest after its stop timeout, which the trace shows", async (t) => {
    for (const [stopDelayMs, forced, cause] of [
      [900, false, "shutdown"],
      [1100, true, "killed"],
    ] as const) {
      const bench = createAgentBench(t, { stopDelayMs });
      const spec = { stopTimeoutMs: 1000 };
      await bench.start(anAssignment({}, spec));
      await bench.assign(anAssignment({ generation: 2, operationKind: "stop", desiredState: "stopped" }, spec));
      const stopped = bench.controlPlane.lastReport("vm-1");
      assert.deepEqual([stopped?.state, stopped?.lastExit?.cause], ["stopped", cause]);
      const attributes = bench.telemetry.spansNamed("vm.stop")[0]?.attributes;
      assert.deepEqual(
        [attributes?.["blixard.vm.stop_forced"], attributes?.["blixard.vm.exit_cause"]],
        [forced, cause],
      );
    }
  });

  test("reports why a start failed, and tries again by policy", async (t) => {
    const bench = createAgentBench(t, {
      launch: async () => {
        throw new BlixardError("PORT_TAKEN", "port 8080 of 127.0.0.1 is taken");
      },
    });
    await bench.start(anAssignment());
    const failed = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([failed?.state, failed?.reason, failed?.errorCode], ["failed", "start_failed", "PORT_TAKEN"]);
    assert.match(failed?.message ?? "", /port 8080 of 127.0.0.1 is taken/);
    const [start] = bench.telemetry.spansNamed("vm.start");
    assert.equal(start?.status.code, "error");
    assert.deepEqual(bench.telemetry.series(vmOperationDuration)[0]?.attributes, {
      "blixard.vm.operation": "create",
      "error.type": "VM_FAILED",
    });
    await bench.clock.advance(30_000);
    assert.ok(bench.launches.length > 2);
  });

  test("ends a guest that is not ready in time", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment({}, { bootTimeoutMs: 1000, restartPolicy: "never" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running", "200 ms are in time");
    const slow = createAgentBench(t, { launch: async ({ vmId }) => aMachine({ vmId, silent: true }) });
    await slow.start(anAssignment({}, { bootTimeoutMs: 1000, restartPolicy: "never" }));
    await slow.clock.advance(2000);
    const failed = slow.controlPlane.lastReport("vm-1");
    assert.deepEqual(
      [failed?.state, failed?.reason, failed?.errorCode],
      ["failed", "boot_timeout", "GUEST_BOOT_TIMEOUT"],
    );
  });
});

describe("the time that a guest has to boot", () => {
  const silent = () => aMachine({ vmId: "vm-1", silent: true });
  const assignment = anAssignment({}, { bootTimeoutMs: 10_000, restartPolicy: "never" });

  test("begins again with a new daemon, because the guest may have reported while none was running", async (t) => {
    const bench = createAgentBench(t, { recovered: [{ kind: "running", vmId: "vm-1", machine: silent() }] });
    const statuses = [aStatus({ state: "starting", readiness: undefined })];
    bench.controlPlane.send({ kind: "snapshot", assignments: [assignment], statuses });
    await bench.agent.start();
    await bench.clock.advance(9000);
    assert.equal(bench.agent.vms[0]?.status.state, "starting");
    await bench.clock.advance(1000);
    assert.equal(bench.agent.vms[0]?.status.reason, "boot_timeout");
  });

  test("ends with the best known source for a guest that need not report", async (t) => {
    const { events, push } = createMachineEvents();
    const machine = { ...aMachine({ vmId: "vm-1", silent: true, mustReport: false }), events };
    const bench = createAgentBench(t, { launch: async () => machine });
    const latest = () => {
      const { state, reason, readiness } = bench.controlPlane.lastReport("vm-1") ?? {};
      return [state, reason, readiness];
    };
    await bench.start(assignment);
    assert.deepEqual(latest(), ["starting", "guest_booting", undefined]);
    await bench.clock.advance(10_000);
    assert.deepEqual(latest(), ["running", "qemu_agent_ready", "qemu_agent"]);
    push({ kind: "ready", source: "ssh", boot: undefined, timeMs: bench.clock.now() });
    await bench.clock.advance(1000);
    assert.deepEqual(latest(), ["running", "ssh_ready", "ssh"]);
  });

  test("ends finally, so a failed kill is repeated", async (t) => {
    let failures = 0;
    const machine = silent();
    const unreachable = new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian does not answer");
    const kill = async () => (failures++ < 2 ? Promise.reject(unreachable) : machine.kill("boot_timeout"));
    const bench = createAgentBench(t, { launch: async () => ({ ...machine, kill }) });
    await bench.start(assignment);
    await bench.clock.advance(10_000);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.errorCode, "GUARDIAN_UNAVAILABLE");
    await bench.clock.advance(5000);
    const failed = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([failed?.reason, failed?.errorCode, failures], ["boot_timeout", "GUEST_BOOT_TIMEOUT", 3]);
  });

  test("does not end for a withdrawn VM, because its guest is kept", async (t) => {
    const bench = createAgentBench(t, { launch: async () => silent() });
    await bench.start(assignment);
    bench.controlPlane.send({ kind: "withdrawn", vmId: "vm-1" });
    await bench.clock.advance(60_000);
    assert.notEqual(bench.agent.vms[0]?.machine, undefined);
  });
});

test("says why a VM stays at `preparing`", async (t) => {
  const firstLaunches = Promise.withResolvers<void>();
  const { agent, assign, clock, controlPlane, start } = createAgentBench(t, {
    materialize: (signal) => unlessAborted(firstLaunches.promise, signal),
  });
  const statusOf = (id: string) => agent.vms.find(({ vmId }) => vmId === id)?.status ?? assert.fail(id);
  controlPlane.growCluster();
  await start(...Array.from({ length: 5 }, (_, index) => anAssignment({ vmId: `vm-${index}` })));
  await clock.advance(4_000);
  assert.match(statusOf("vm-3").message, /^preparing the image/);
  assert.match(statusOf("vm-4").message, /^it waits for its turn/);
  firstLaunches.resolve();
  await clock.advance(1_000);
  assert.equal(statusOf("vm-4").state, "running");

  controlPlane.fail("heartbeat", new BlixardError("STORE_UNAVAILABLE", "no store"));
  await clock.advance(15_000);
  await assign(anAssignment({ vmId: "late" }));
  await clock.advance(4_000);
  assert.match(statusOf("late").message, /^it waits until a server confirms the heartbeats/);
  controlPlane.fail("heartbeat", undefined);
  await clock.advance(4_000);
  assert.equal(statusOf("late").state, "running");
});
