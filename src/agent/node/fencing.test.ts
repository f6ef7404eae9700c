import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { keyOfRemovedNode } from "#model/cluster/node-removal.ts";
import { createFailoverControlPlane } from "#peer/failover-control-plane.ts";
import { ServerList } from "#peer/server-list.ts";
import type { ControlPlane } from "../control-plane.ts";
import { createAgentBench } from "#test/support/agent-bench.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";

describe("an agent of a cluster with other nodes", () => {
  test("freezes exclusive guests before its lease ends, keeps the others, and thaws what has not moved", async (t) => {
    const bench = createAgentBench(t);
    bench.controlPlane.growCluster();
    const held = anAssignment({ vmId: "vm-2", vmName: "db" }, { onNodeLoss: "hold" });
    await bench.start(anAssignment(), held);
    await bench.clock.advance(60_000);
    assert.equal(bench.launches.length, 2, "heartbeats move the deadline on");
    const outage = new BlixardError("STORE_UNAVAILABLE", "no store");
    for (const call of ["heartbeat", "register"] as const) bench.controlPlane.fail(call, outage);
    await bench.clock.advance(15_000);
    const frozen = (): boolean[] => ["vm-1", "vm-2"].map((vmId) => bench.guest(vmId).isFrozen);
    assert.deepEqual(frozen(), [true, false]);
    await bench.clock.advance(600_000);
    for (const call of ["heartbeat", "register"] as const) bench.controlPlane.fail(call, undefined);
    await bench.clock.advance(15_000);
    assert.deepEqual(frozen(), [true, false], "a heartbeat does not show that nobody has taken it");
    bench.controlPlane.send({ kind: "snapshot", assignments: [anAssignment(), held], statuses: [] });
    await bench.clock.advance(1000);
    assert.deepEqual([frozen(), bench.launches.length], [[false, false], 2]);
  });

  test("ends the guests that others replace when it hears of its removal, but not for a passing refusal", async (t) => {
    const bench = createAgentBench(t);
    bench.controlPlane.growCluster();
    const owner = { kind: "group", id: "g", name: "web", version: 1, mayOverlap: true };
    await bench.start(anAssignment({ owner }), anAssignment({ vmId: "vm-2", vmName: "db" }, { onNodeLoss: "hold" }));
    const running = () => bench.agent.vms.flatMap(({ vmName, machine }) => (machine === undefined ? [] : [vmName]));
    bench.controlPlane.fail("heartbeat", keyOfRemovedNode("node-1"));
    await bench.clock.advance(5000);
    bench.controlPlane.fail("heartbeat", new BlixardError("CERTIFICATE_INVALID", "the certificate has expired"));
    await bench.clock.advance(60_000);
    assert.deepEqual([running(), bench.guest("vm-1").isFrozen], [["web", "db"], false]);
    bench.controlPlane.fail("heartbeat", keyOfRemovedNode("node-1"));
    await bench.clock.advance(60_000);
    assert.deepEqual([running(), bench.launches.length], [["db"], 2]);
  });

  test("keeps its guests while a slow store confirms heartbeats late, but counts from their sending", async (t) => {
    const { guest, clock, controlPlane, start } = createAgentBench(t);
    controlPlane.growCluster();
    await start(anAssignment());
    await clock.advance(4_000);
    const punctual = { ...controlPlane };
    let answerMs = 5_000;
    const slow: ControlPlane = {
      ...punctual,
      heartbeat: (leaseId) => clock.delay(answerMs).then(() => punctual.heartbeat(leaseId)),
    };
    const servers = new ServerList(["a:1"]);
    const failover = createFailoverControlPlane({ clock, servers, controlPlaneOf: () => slow });
    controlPlane.heartbeat = (leaseId, onLate) => failover.heartbeat(leaseId, onLate);
    await clock.advance(120_000);
    assert.equal(guest("vm-1").freeze, undefined);
    answerMs = 13_000;
    await clock.advance(30_000);
    assert.equal(guest("vm-1").isFrozen, true);
    controlPlane.heartbeat = punctual.heartbeat;
  });

  test("keeps its guests if a registration takes nearly until their deadline", async (t) => {
    const { guest, clock, controlPlane, start } = createAgentBench(t);
    controlPlane.growCluster();
    controlPlane.changeLease(60_000);
    await start(anAssignment());
    await clock.advance(4_000);
    const punctual = { ...controlPlane };
    controlPlane.register = (...request) => clock.delay(9_500).then(() => punctual.register(...request));
    controlPlane.heartbeat = (leaseId) => clock.delay(100).then(() => punctual.heartbeat(leaseId));
    controlPlane.changeLease(15_000);
    await clock.advance(60_000);
    controlPlane.register = punctual.register;
    assert.equal(guest("vm-1").freeze, undefined);
  });

  test("keeps its guests for longer with a longer lease, and freezes them in time if the answer to a shorter one is lost", async (t) => {
    const bench = createAgentBench(t);
    const { clock, controlPlane } = bench;
    controlPlane.growCluster();
    await bench.start(anAssignment());
    const isRunning = (): boolean => !bench.guest("vm-1").isFrozen;
    const outage = new BlixardError("STORE_UNAVAILABLE", "no store");
    const setOutage = (error: BlixardError | undefined): void => {
      for (const call of ["heartbeat", "register"] as const) controlPlane.fail(call, error);
    };
    controlPlane.changeLease(60_000);
    await clock.advance(4_000);
    setOutage(outage);
    await clock.advance(40_000);
    assert.equal(isRunning(), true);
    setOutage(undefined);
    await clock.advance(12_000);

    controlPlane.changeLease(15_000);
    controlPlane.fail("register", outage);
    await clock.advance(12_000);
    setOutage(outage);
    await clock.advance(13_000);
    assert.equal(isRunning(), false);
    setOutage(undefined);
  });

  test("learns within seconds that the usual lease is enough again", async (t) => {
    const { guest, clock, controlPlane, start } = createAgentBench(t);
    controlPlane.growCluster();
    await start(anAssignment());
    controlPlane.changeLease(60_000);
    await clock.advance(10_000);
    controlPlane.changeLease(15_000);
    await clock.advance(4_000);
    const outage = new BlixardError("STORE_UNAVAILABLE", "no store");
    for (const call of ["heartbeat", "register"] as const) controlPlane.fail(call, outage);
    await clock.advance(13_000);
    assert.equal(guest("vm-1").isFrozen, true, "its guest may start elsewhere");
    for (const call of ["heartbeat", "register"] as const) controlPlane.fail(call, undefined);
  });

  test("gets its assignments again after several attempts to return", async (t) => {
    const bench = createAgentBench(t);
    bench.controlPlane.growCluster();
    await bench.start();
    bench.controlPlane.fail("heartbeat", new BlixardError("LEASE_LOST", "gone"));
    const noGuardian = new BlixardError("GUARDIAN_UNAVAILABLE", "no guardian");
    const setLease = t.mock.method(bench.runtime, "setLease", () => Promise.reject(noGuardian));
    await bench.clock.advance(10_000);
    bench.controlPlane.fail("heartbeat", undefined);
    assert.ok(setLease.mock.callCount() > 1, "it has lost several leases in a row");
    setLease.mock.restore();
    await bench.clock.advance(10_000);
    bench.controlPlane.send({ kind: "snapshot", assignments: [anAssignment()], statuses: [] });
    await bench.clock.advance(10_000);
    assert.equal(bench.launches.length, 1);
  });

  test("starts nothing after its return until it knows which VMs were moved", async (t) => {
    const bench = createAgentBench(t);
    bench.controlPlane.growCluster();
    await bench.start(anAssignment());
    bench.controlPlane.fail("heartbeat", new BlixardError("LEASE_LOST", "gone"));
    await bench.clock.advance(6_000);
    assert.ok(bench.controlPlane.registrations > 2);
    bench.guest("vm-1").end("fenced");
    await bench.clock.advance(60_000);
    assert.equal(bench.launches.length, 1, "the node has registered, but nobody said that the VM is still its own");
    bench.controlPlane.fail("heartbeat", undefined);
    const moved = anAssignment({ role: "former", generation: 2 });
    bench.controlPlane.send({ kind: "snapshot", assignments: [moved], statuses: [] });
    await bench.clock.advance(60_000);
    assert.equal(bench.launches.length, 1);
    assert.deepEqual(bench.removed, ["vm-1"]);
  });

  test("keeps its guests while the daemon restarts, even if that takes most of a minute", async (t) => {
    const bench = createAgentBench(t);
    bench.controlPlane.growCluster();
    await bench.start(anAssignment());
    const stopping = bench.agent.stop({ timeoutMs: 100 });
    await bench.clock.advance(1000);
    await stopping;
    assert.equal(bench.controlPlane.absenceMs, 60_000);
  });

  test("waits for the lease that it had before its machine crashed, but not for another machine with its identity", async (t) => {
    const taken = new BlixardError("NODE_ID_TAKEN", "the node runs elsewhere");
    const bench = createAgentBench(t);
    bench.controlPlane.fail("register", taken);
    const started = bench.start(anAssignment());
    await bench.clock.advance(15_000);
    bench.controlPlane.fail("register", undefined);
    await bench.clock.advance(2_000);
    await started;
    assert.equal(bench.launches.length, 1);

    const copy = createAgentBench(t);
    copy.controlPlane.fail("register", taken);
    const refused = assert.rejects(copy.start(anAssignment()), { code: "NODE_ID_TAKEN" });
    await copy.clock.advance(60_000);
    await refused;
    assert.equal(copy.launches.length, 0);
  });
});

describe("an agent that registers again", () => {
  test("asks for a lease that covers the deadline of its guests, because the answer can be lost", async (t) => {
    const { clock, controlPlane, start } = createAgentBench(t);
    controlPlane.growCluster();
    controlPlane.changeLease(60_000);
    await start(anAssignment());
    const usual = { ...controlPlane };
    controlPlane.heartbeat = async (leaseId) => ({ ...(await usual.heartbeat(leaseId)), registerAgain: true });
    await clock.advance(4_000);
    controlPlane.heartbeat = usual.heartbeat;
    assert.equal(controlPlane.absenceMs, 60_000);
    controlPlane.changeLease(15_000);
    await clock.advance(4_000);
    assert.equal(controlPlane.absenceMs, 15_000, "the guests have the usual deadline before the lease gets shorter");
  });

  test("sends heartbeats while a registration hangs, but extends no deadline that the new lease may not cover", async (t) => {
    const { guest, clock, controlPlane, start } = createAgentBench(t);
    controlPlane.growCluster();
    await start(anAssignment());
    const answer = Promise.withResolvers<void>();
    const punctual = { ...controlPlane };
    controlPlane.register = (...request) => answer.promise.then(() => punctual.register(...request));
    const heartbeat = t.mock.method(controlPlane, "heartbeat");
    controlPlane.changeLease(60_000);
    await clock.advance(9_500);
    const sentCount = heartbeat.mock.callCount();
    await clock.advance(7_000);
    const { isFrozen } = guest("vm-1");
    answer.resolve();
    assert.deepEqual({ sentCount, isFrozen }, { sentCount: 3, isFrozen: true });
  });

  test("does not take the end of its old lease for a loss while it registers again", async (t) => {
    const { clock, controlPlane, start } = createAgentBench(t);
    controlPlane.growCluster();
    await start(anAssignment());
    const before = controlPlane.registrations;
    const punctual = { ...controlPlane };
    controlPlane.register = async (...request) => {
      const grant = await punctual.register(...request);
      controlPlane.fail("heartbeat", new BlixardError("LEASE_LOST", "replaced"));
      await clock.delay(7_000);
      controlPlane.fail("heartbeat", undefined);
      return grant;
    };
    controlPlane.changeLease(60_000);
    await clock.advance(30_000);
    controlPlane.register = punctual.register;
    assert.equal(controlPlane.registrations, before + 1);
  });

  test("registers through another server within seconds if its own dies during a registration", async (t) => {
    const { clock, controlPlane, start } = createAgentBench(t);
    controlPlane.growCluster();
    await start(anAssignment());
    const before = controlPlane.registrations;
    const working = { ...controlPlane };
    const { promise: silence, reject: timeOut } = Promise.withResolvers<never>();
    let isDead = false;
    const dying: ControlPlane = {
      ...working,
      heartbeat: (leaseId) => (isDead ? silence : working.heartbeat(leaseId)),
      register() {
        isDead = true;
        return silence;
      },
    };
    const failover = createFailoverControlPlane({
      clock,
      servers: new ServerList(["a:1", "b:1"]),
      controlPlaneOf: (server) => (server === "a:1" ? dying : working),
      isMachineSilent: async (server) => server === "a:1" && isDead,
    });
    controlPlane.heartbeat = (...request) => failover.heartbeat(...request);
    controlPlane.register = (...request) => failover.register(...request);
    controlPlane.changeLease(60_000);
    await clock.advance(8_000);
    const { registrations } = controlPlane;
    timeOut(new BlixardError("DEADLINE_EXCEEDED", "no answer"));
    assert.equal(registrations, before + 1);
  });
});
