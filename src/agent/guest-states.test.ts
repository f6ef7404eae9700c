/** What an agent says of guests that reboot, wait for a disk, or cannot boot; and that a clock that is set changes nothing. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { vmDiskFaults, vmDowntime, vmReboots, vmRecoveries } from "#gen/telemetry/metrics.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";

import { createAgentBench } from "#test/support/agent-bench.ts";

describe("an agent", () => {
  for (const restartPolicy of ["never", "on-failure", "always"] as const) {
    test(`does not count a reboot as a crash, with restarts ${restartPolicy}`, async (t) => {
      const bench = createAgentBench(t);
      await bench.start(anAssignment({}, { restartPolicy }));
      bench.guest("vm-1").end("reboot");
      await bench.clock.advance(1000);
      const after = bench.controlPlane.lastReport("vm-1");
      assert.deepEqual([after?.state, after?.lastExit?.cause], ["running", "reboot"]);
      assert.deepEqual([after?.reboots, after?.restarts, after?.errorCode], [1, 0, undefined]);
      assert.ok(bench.controlPlane.reports.every(({ state }) => state !== "failed" && state !== "stopped"));
      const names = { "blixard.project.name": "default", "blixard.vm.id": "vm-1", "blixard.vm.name": "web" };
      assert.equal(bench.telemetry.value(vmReboots, names), 1);
      assert.equal(bench.telemetry.value(vmRecoveries, names), 0);
      assert.deepEqual(bench.telemetry.spansNamed("vm.recover"), []);
      const reboot = bench.telemetry.spansNamed("vm.start")[1];
      assert.equal(reboot?.attributes["blixard.vm.operation"], "reboot");
    });
  }

  test("reports a guest that reboots repeatedly as failed, and retries less often", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    for (let reboot = 1; reboot <= 4; reboot++) {
      bench.guest("vm-1").end("reboot");
      await bench.clock.advance(5000);
      assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running", `reboot ${reboot}`);
    }
    bench.guest("vm-1").end("reboot");
    await bench.clock.advance(15_000);
    const after = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([after?.state, after?.reason, after?.errorCode], ["failed", "reboot_loop", "GUEST_REBOOT_LOOP"]);
    assert.deepEqual([after?.reboots, after?.restarts, after?.lastExit?.cause], [4, 0, "reboot_loop"]);

    await bench.clock.advance(2000);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running");
    assert.equal(
      bench.telemetry.value(vmRecoveries, {
        "blixard.project.name": "default",
        "blixard.vm.id": "vm-1",
        "blixard.vm.name": "web",
      }),
      1,
    );
    await bench.clock.advance(60_000);
    bench.guest("vm-1").end("reboot");
    await bench.clock.advance(1000);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running", "a single reboot stays a reboot");
  });

  test("reports a guest that is paused by a full disk, and when it continues", async (t) => {
    const bench = createAgentBench(t);
    const names = { "blixard.project.name": "default", "blixard.vm.id": "vm-1", "blixard.vm.name": "web" };
    await bench.start(anAssignment());
    bench.guest("vm-1").failDisk({ reason: "disk_full", disk: "data", message: "No space left on device" });
    await bench.clock.advance(60_000);
    const halted = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([halted?.state, halted?.reason], ["paused", "disk_full"]);
    assert.match(halted?.message ?? "", /no space left for disk data/);
    assert.equal(bench.telemetry.value(vmDiskFaults, { ...names, "blixard.vm.disk_fault": "disk_full" }), 1);
    assert.ok(bench.telemetry.logs.some(({ eventName }) => eventName === "blixard.vm.disk_fault"));

    bench.guest("vm-1").repairDisk();
    await bench.clock.advance(0);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running");
    assert.deepEqual(bench.telemetry.series(vmDiskFaults), []);
    assert.equal(bench.launches.length, 1, "the same guest all the time");
  });

  for (const unreported of ["disk fault", "end"]) {
    test(`restarts a guest even if its ${unreported} could not be logged`, async (t) => {
      const bench = createAgentBench(t);
      await bench.start(anAssignment());
      const { logger } = bench.telemetry;
      const logging = t.mock.method(logger, "event", () => {
        throw new Error("the log cannot be written");
      });
      if (unreported === "disk fault") {
        bench.guest("vm-1").failDisk({ reason: "disk_full", disk: "data", message: "No space left on device" });
        await bench.clock.advance(0);
        logging.mock.restore();
      }
      bench.guest("vm-1").end("panic");
      await bench.clock.advance(0);
      logging.mock.restore();
      await bench.clock.advance(60_000);
      assert.equal(bench.launches.length, 2);
      assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running");
      const logged = bench.telemetry.logs.find(({ message }) => message === "an event of a VM is ignored");
      assert.match(String(logged?.error), /the log cannot be written/);
    });
  }

  test("suspends a guest, and starts it again on request", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    await bench.assign(anAssignment({ generation: 2, operationKind: "suspend", desiredState: "stopped" }));
    const suspended = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([suspended?.state, suspended?.reason], ["stopped", "suspended"]);
    await bench.assign(anAssignment({ generation: 3, operationKind: "stop", desiredState: "stopped" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.reason, "suspended", "stopping it again loses nothing");
    await bench.assign(anAssignment({ generation: 4, operationKind: "resume", desiredState: "running" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running");
  });

  test("refuses SSH connections to a paused guest, which would wait forever, and says what to do", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    await bench.assign(anAssignment({ generation: 2, operationKind: "pause", desiredState: "paused" }));
    await assert.rejects(bench.agent.openSsh("vm-1", new AbortController().signal), {
      code: "VM_STATE_CONFLICT",
      message: "VM web is paused, so no guest can answer",
      hint: "Resume it first: `blixard vm resume web`.",
    });
  });

  test("can pause, resume and delete a guest that is paused by a full disk", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    bench.guest("vm-1").failDisk({ reason: "disk_full", disk: "data", message: "No space left on device" });
    await bench.assign(anAssignment({ generation: 2, operationKind: "pause", desiredState: "paused" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.reason, "pause_requested");
    await bench.assign(anAssignment({ generation: 3, operationKind: "resume" }));
    assert.equal(bench.controlPlane.lastReport("vm-1")?.reason, "disk_full");
    await bench.assign(
      anAssignment({ generation: 4, operationKind: "delete", desiredState: "deleted", role: "former" }),
    );
    assert.equal(bench.controlPlane.lastReport("vm-1")?.removed, true);
  });

  test("reports why a disk cannot boot, and does not retry", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    bench.guest("vm-1").end("no_bootable_device");
    await bench.clock.advance(600_000);
    const after = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual(
      [after?.state, after?.reason, after?.errorCode],
      ["failed", "no_bootable_device", "GUEST_NOT_BOOTABLE"],
    );
    assert.equal(bench.launches.length, 1);
  });

  test("restarts a guest in time even if the clock is set back by hours meanwhile", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    bench.guest("vm-1").end("panic");
    await bench.clock.advance(0);
    bench.clock.setTime(bench.clock.now() - 2 * 3_600_000);
    await bench.clock.advance(3000);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.state, "running");
  });

  test("measures the downtime of a VM correctly even if the clock changes", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    bench.guest("vm-1").end("panic");
    await bench.clock.advance(0);
    bench.clock.setTime(bench.clock.now() + 2 * 3_600_000);
    await bench.clock.advance(3000);
    const measured = { "blixard.vm.exit_cause": "panic", "blixard.vm.readiness": "guest" } as const;
    assert.equal(bench.telemetry.value(vmDowntime, measured), 1.22);
  });

  test("ends a guest that is not ready in time even if the clock is set back by hours", async (t) => {
    const bench = createAgentBench(t, { bootDelayMs: 86_400_000 });
    await bench.start(anAssignment({}, { restartPolicy: "never" }));
    bench.clock.setTime(bench.clock.now() - 2 * 3_600_000);
    await bench.clock.advance(121_000);
    const after = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([after?.state, after?.errorCode], ["failed", "GUEST_BOOT_TIMEOUT"]);
  });
});
