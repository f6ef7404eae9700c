import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { vmRecoveries } from "#gen/telemetry/metrics.ts";
import { BlixardError } from "#base/errors.ts";
import { type AgentBench, createAgentBench } from "#test/support/agent-bench.ts";
import { aMachine, anAssignment, createTrace } from "#test/support/agent-fixtures.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { vmStatusMapping } from "#wire/vm-status-codec.ts";

describe("an agent whose control plane was recovered without the last requests", () => {
  const stop = { generation: 5, operationKind: "stop", desiredState: "stopped" } as const;
  const lose = async (bench: AgentBench, generation: number): Promise<void> => {
    bench.controlPlane.send({ kind: "snapshot", assignments: [anAssignment({ generation })], statuses: [] });
    await bench.clock.advance(1000);
  };
  const reported = ({ controlPlane }: AgentBench) => {
    const { state, observedGeneration } = controlPlane.lastReport("vm-1") ?? {};
    return [state, observedGeneration];
  };

  test("obeys new requests, which have the numbers of the lost ones", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment({ generation: 8 }));
    await lose(bench, 4);
    assert.deepEqual([reported(bench), bench.launches.length], [["running", 4], 1]);
    await bench.assign(anAssignment(stop));
    assert.deepEqual(reported(bench), ["stopped", 5]);
    await bench.assign(anAssignment({ generation: 6, operationKind: "start" }));
    assert.deepEqual(reported(bench), ["running", 6]);
  });

  test("follows the requests that are left", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment(stop));
    await lose(bench, 4);
    assert.deepEqual(reported(bench), ["running", 4]);
  });
});

describe("a restarted agent", () => {
  test("keeps running guests, and reports those that the control plane does not know", async (t) => {
    const ended: string[] = [];
    const bench = createAgentBench(t, {
      recovered: ["vm-1", "vm-2"].map((vmId) => ({
        kind: "running",
        vmId,
        machine: aMachine({ vmId, onShutdown: () => ended.push(vmId) }),
      })),
    });
    const started = bench.agent.start();
    await bench.clock.advance(60_000);
    assert.deepEqual(ended, [], "no snapshot yet");
    bench.controlPlane.send({ kind: "snapshot", assignments: [anAssignment()], statuses: [] });
    await started;
    await bench.clock.advance(1000);
    assert.deepEqual([ended, bench.removed, bench.launches], [[], [], []]);
    assert.deepEqual(
      bench.agent.vms.map((vm) => [vm.vmId, vm.status.state, vm.status.orphan !== undefined]),
      [
        ["vm-1", "running", false],
        ["vm-2", "running", true],
      ],
    );
    assert.equal(bench.controlPlane.lastReport("vm-2")?.reason, "orphaned");
    const [recover] = bench.telemetry.spansNamed("vm.recover");
    assert.equal(recover?.links[0]?.traceId, createTrace.traceId);
    assert.ok(bench.telemetry.logs.some((log) => log.eventName === "blixard.vm.adopted"));
  });

  test("keeps guest and disks of a VM whose assignment disappears, and continues when it is back", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    bench.controlPlane.send({ kind: "snapshot", assignments: [], statuses: [] });
    await bench.clock.advance(1000);
    const orphan = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([orphan?.state, orphan?.orphan?.description?.vmName], ["running", "web"]);
    bench.guest("vm-1").end("crash");
    await bench.clock.advance(60_000);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "stopped", "nobody says that it is to run");
    await bench.assign(anAssignment());
    await bench.clock.advance(1000);
    const adopted = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([adopted?.state, adopted?.observedGeneration, adopted?.orphan], ["running", 1, undefined]);
    assert.deepEqual([bench.launches.length, bench.removed], [2, []]);
  });

  for (const state of ["running", "stopping"] as const) {
    test(`knows that a VM is suspended although it was last reported as ${state}`, async (t) => {
      const exit = { cause: "killed", exitCode: undefined, signal: "SIGKILL", timeMs: 1, detail: "" } as const;
      const bench = createAgentBench(t, {
        recovered: [{ kind: "exited", vmId: "vm-1", instanceId: "run-1", exit }],
        suspendedVmIds: ["vm-1"],
      });
      const suspension = { generation: 2, operationKind: "suspend", desiredState: "stopped" } as const;
      const statuses = [aStatus({ state, observedGeneration: 2 })];
      bench.controlPlane.send({ kind: "snapshot", assignments: [anAssignment(suspension)], statuses });
      await bench.agent.start();
      await bench.clock.advance(1000);
      const last = bench.controlPlane.lastReport("vm-1");
      assert.deepEqual([last?.state, last?.reason, bench.launches], ["stopped", "suspended", []]);
    });
  }

  test("knows which VMs have disks, also after starts that failed, so that lost data is never replaced", async (t) => {
    const missing = new BlixardError("DISK_MISSING", "disk data of this VM is missing", { hint: "Mount it again." });
    const bench = createAgentBench(t, { launch: () => Promise.reject(missing) });
    const assignments = [anAssignment(), anAssignment({ vmId: "vm-2" })];
    const statuses = [aStatus()];
    bench.controlPlane.send({ kind: "snapshot", assignments, statuses });
    await bench.agent.start();
    await bench.clock.advance(10_000);
    const launchesOf = (vmId: string): boolean[] =>
      bench.launches.filter((launch) => launch.vmId === vmId).map((launch) => launch.hasDisks);
    assert.ok(launchesOf("vm-1").length > 1);
    assert.deepEqual([new Set(launchesOf("vm-1")), new Set(launchesOf("vm-2"))], [new Set([true]), new Set([false])]);
    const report = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([report?.hasDisks, report?.errorCode], [true, "DISK_MISSING"]);
    assert.match(report?.message ?? "", /disk data of this VM is missing/);
    assert.match(report?.lastExit?.detail ?? "", /\nMount it again\.$/, "`vm get` says what to do");
  });

  test("removes the remains of an earlier placement before it starts a VM again", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    await bench.assign(anAssignment({ epoch: 3 }));
    assert.deepEqual([bench.removed, bench.launches.length], [["vm-1"], 2]);
    const last = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([last?.state, last?.epoch, last?.removed], ["running", 3, false]);
  });

  test("does the same after a restart, even if the old guest still runs", async (t) => {
    const machine = aMachine({ vmId: "vm-1", silent: true });
    const bench = createAgentBench(t, { recovered: [{ kind: "running", vmId: "vm-1", machine }] });
    const statuses = [aStatus({ epoch: 1 })];
    bench.controlPlane.send({ kind: "snapshot", assignments: [anAssignment({ epoch: 3 })], statuses });
    await bench.agent.start();
    await bench.clock.advance(1000);
    assert.deepEqual([bench.removed, bench.launches.length], [["vm-1"], 1]);
    const told = bench.controlPlane.reports.map(({ epoch, state, removed }) => `${epoch}: ${removed ? "gone" : state}`);
    assert.deepEqual(told.slice(-4), ["1: gone", "3: preparing", "3: starting", "3: running"]);
  });

  test("completes a deletion whose assignment disappears", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    const deletion = anAssignment({ generation: 2, operationKind: "delete", desiredState: "deleted", role: "former" });
    bench.controlPlane.send({ kind: "assigned", assignment: deletion });
    bench.controlPlane.send({ kind: "withdrawn", vmId: "vm-1" });
    await bench.clock.advance(1000);
    assert.deepEqual(bench.removed, ["vm-1"]);
    assert.deepEqual(bench.agent.vms, []);
  });

  test("continues to count a VM's recoveries, but not those of unknown machines", async (t) => {
    const bench = createAgentBench(t, {
      recovered: ["vm-1", "vm-2"].map((vmId) => ({ kind: "running", vmId, machine: aMachine({ vmId }) })),
    });
    bench.controlPlane.send({
      kind: "snapshot",
      assignments: [anAssignment()],
      statuses: [aStatus({ vmId: "vm-1", restarts: 4 })],
    });
    await bench.agent.start();
    await bench.clock.advance(0);
    assert.deepEqual(
      bench.telemetry.series(vmRecoveries).map(({ attributes, value }) => [attributes["blixard.vm.name"], value]),
      [["web", 4]],
    );
  });

  test("reports a VM again only if the control plane has another status", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    const { reports } = bench.controlPlane;
    const known = bench.controlPlane.lastReport("vm-1") ?? assert.fail();
    const before = reports.length;
    const order = { instanceId: "daemon-1", sequence: 7 };
    const stored = vmStatusMapping.fromWire(vmStatusMapping.toWire({ ...known, order }));
    const sendSnapshot = async (...statuses: VmStatus[]): Promise<void> => {
      bench.controlPlane.send({ kind: "snapshot", assignments: [anAssignment()], statuses });
      await bench.clock.advance(1000);
    };
    await sendSnapshot(stored);
    assert.equal(reports.length, before);
    await sendSnapshot({ ...stored, state: "starting" });
    await sendSnapshot();
    assert.deepEqual(reports.slice(before), [known, known]);
  });

  test("registers again when its lease is lost", async (t) => {
    const bench = createAgentBench(t);
    await bench.start();
    bench.controlPlane.fail("heartbeat", new BlixardError("LEASE_LOST", "gone"));
    await bench.clock.advance(4000);
    assert.equal(bench.controlPlane.registrations, 2);
  });

  test("continues during an outage of the control plane, and reports the last state afterwards", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    const outage = new BlixardError("STORE_UNAVAILABLE", "no store");
    for (const call of ["heartbeat", "reportStatus", "resolveImage"] as const) bench.controlPlane.fail(call, outage);
    const reportsBefore = bench.controlPlane.reports.length;
    bench.guest("vm-1").end("crash");
    await bench.clock.advance(30_000);
    assert.equal(bench.launches.length, 2, "a restart needs no control plane");
    assert.equal(bench.controlPlane.reports.length, reportsBefore);
    for (const call of ["heartbeat", "reportStatus", "resolveImage"] as const) bench.controlPlane.fail(call, undefined);
    await bench.clock.advance(10_000);
    const news = bench.controlPlane.reports.slice(reportsBefore);
    assert.deepEqual(
      news.map((status) => [status.state, status.restarts]),
      [["running", 1]],
      "only where it ended up",
    );
  });
});
