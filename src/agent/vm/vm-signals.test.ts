import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  vmCount,
  vmFailed,
  vmOperationActive,
  vmOperationDuration,
  vmPhaseDuration,
  vmRecoveries,
  vmRecoveryDuration,
  vmRestarts,
} from "#gen/telemetry/metrics.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { createMachineEvents } from "#runtime/machine-events.ts";
import { createAgentBench } from "#test/support/agent-bench.ts";
import { aMachine, anAssignment, createTrace } from "#test/support/agent-fixtures.ts";

describe("the signals of a VM", () => {
  test("continue the trace of the operation in the guest", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    const { traceId, spanId } = createTrace;
    assert.deepEqual(bench.spans("vm.start", "vm.image", "guest.boot", "guest.kernel", "guest.init", "guest.ready"), [
      { name: "vm.start", traceId, parent: spanId },
      { name: "vm.image", traceId, parent: "vm.start" },
      { name: "guest.boot", traceId, parent: "vm.start" },
      { name: "guest.kernel", traceId, parent: "guest.boot" },
      { name: "guest.init", traceId, parent: "guest.boot" },
      { name: "guest.ready", traceId, parent: "guest.boot" },
    ]);
    assert.equal(
      bench.launches[0]?.trace?.spanId,
      bench.telemetry.spansNamed("vm.start")[0]?.spanId,
      "what the guest is handed",
    );
    const durations = bench.telemetry.series(vmOperationDuration);
    assert.deepEqual(
      durations.map((series) => [series.attributes, series.values.length]),
      [[{ "blixard.vm.operation": "create", "blixard.vm.readiness": "guest" }, 1]],
    );
    assert.deepEqual(
      bench.telemetry.series(vmPhaseDuration).map((series) => series.attributes["blixard.vm.phase"]),
      ["image", "kernel_boot", "guest_init", "guest_ready"],
    );
    assert.equal(bench.telemetry.value(vmOperationActive, { "blixard.vm.operation": "create" }), 0);
  });

  test("show how long a VM has waited for its node after the placement", async (t) => {
    const bench = createAgentBench(t);
    await bench.start({ ...anAssignment(), placedTimeMs: bench.clock.now() - 5_000 });
    const [wait, ...others] = bench.telemetry.spansNamed("vm.wait");
    assert.deepEqual(
      [wait?.traceId, wait?.attributes["blixard.vm.wait_reason"], others],
      [createTrace.traceId, "node", []],
    );
    assert.equal(wait?.endUnixNano, bench.telemetry.spansNamed("vm.start")[0]?.startUnixNano);
  });

  test("have a separate trace for a restart, with a link to the creation", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    bench.guest("vm-1").end("panic");
    await bench.clock.advance(500);
    const waiting = bench.controlPlane.lastReport("vm-1");
    assert.equal(waiting?.state, "failed");
    assert.equal(waiting.reason, "guest_panicked");
    assert.ok(waiting.nextRestartTimeMs !== undefined && waiting.nextRestartTimeMs > bench.clock.now());
    await bench.clock.advance(2000);
    const after = bench.controlPlane.lastReport("vm-1");
    assert.deepEqual([after?.state, after?.restarts, after?.lastExit?.cause], ["running", 1, "panic"]);
    const [recover] = bench.telemetry.spansNamed("vm.recover");
    assert.ok(recover !== undefined && recover.parentSpanId === undefined);
    assert.notEqual(recover.traceId, createTrace.traceId);
    assert.deepEqual(recover.links, [
      { traceId: createTrace.traceId, spanId: createTrace.spanId, attributes: { "blixard.link.relation": "origin" } },
    ]);
    assert.deepEqual(
      bench.spans("vm.start").map((span) => span.parent),
      [createTrace.spanId, "vm.recover"],
    );
    const [wait] = bench.telemetry.spansNamed("vm.wait");
    assert.deepEqual(
      [wait?.parentSpanId, wait?.attributes["blixard.vm.wait_reason"]],
      [recover.spanId, "restart_delay"],
    );
    assert.equal(bench.telemetry.value(vmRestarts, { "blixard.vm.exit_cause": "panic" }), 1);
    const measured = { "blixard.vm.exit_cause": "panic", "blixard.vm.readiness": "guest" } as const;
    assert.equal(bench.telemetry.value(vmRecoveryDuration, measured) ?? 0, 1.22);
  });

  test("show an early end as a failed start, unless the program has succeeded", async (t) => {
    for (const cause of ["completed", "program_failed"] as const) {
      const bench = createAgentBench(t, { bootDelayMs: 5000 });
      await bench.start(anAssignment());
      bench.guest("vm-1").end(cause);
      await bench.clock.advance(100);
      const failures = bench.telemetry.spansNamed("vm.start").map(({ status }) => status.code === "error");
      assert.deepEqual(failures, [cause !== "completed"]);
    }
  });

  test("contain each event in the trace of its cause", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    bench.guest("vm-1").end("panic");
    await bench.clock.advance(3000);
    const stop = { traceId: "c".repeat(32), spanId: "d".repeat(16), sampled: true };
    await bench.assign(anAssignment({ desiredState: "stopped", generation: 2, operationKind: "stop", cause: stop }));
    const recovery = bench.telemetry.spansNamed("vm.recover")[0]?.traceId;
    assert.notEqual(recovery, undefined);
    const { traceId: creation } = createTrace;
    assert.deepEqual(
      bench.telemetry.logs.map(({ eventName, attributes, context }) => [
        eventName,
        attributes["blixard.vm.state"],
        context?.traceId,
      ]),
      [
        ["blixard.vm.state_changed", "preparing", creation],
        ["blixard.vm.state_changed", "starting", creation],
        ["blixard.vm.state_changed", "running", creation],
        // Nobody asked for it, and nothing had begun yet that could make it good.
        ["blixard.vm.exited", undefined, undefined],
        ["blixard.vm.state_changed", "failed", undefined],
        ["blixard.vm.state_changed", "preparing", recovery],
        ["blixard.vm.restarted", undefined, recovery],
        ["blixard.vm.state_changed", "starting", recovery],
        ["blixard.vm.state_changed", "running", recovery],
        ["blixard.vm.state_changed", "stopping", stop.traceId],
        ["blixard.vm.exited", undefined, stop.traceId],
        ["blixard.vm.state_changed", "stopped", stop.traceId],
      ],
    );
  });

  test("contain a stop, a restart and a deletion in the traces of their requests", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    const cause = (digit: string): TraceContext => ({
      traceId: digit.repeat(32),
      spanId: digit.repeat(16),
      sampled: true,
    });
    await bench.assign(
      anAssignment({ generation: 2, restartGeneration: 1, operationKind: "restart", cause: cause("1") }),
    );
    await bench.assign(
      anAssignment({
        generation: 3,
        restartGeneration: 1,
        operationKind: "stop",
        cause: cause("2"),
        desiredState: "stopped",
      }),
    );
    await bench.assign(
      anAssignment({
        generation: 4,
        restartGeneration: 1,
        operationKind: "delete",
        cause: cause("3"),
        desiredState: "deleted",
        role: "former",
      }),
    );
    const named = (name: string) => bench.spans(name).map((span) => [span.traceId[0], span.parent]);
    assert.deepEqual(named("vm.restart"), [["1", "1".repeat(16)]]);
    assert.deepEqual(named("vm.stop"), [
      ["1", "vm.restart"],
      ["2", "2".repeat(16)],
    ]);
    assert.deepEqual(named("vm.start").at(-1), ["1", "vm.restart"]);
    assert.deepEqual(named("vm.delete"), [["3", "3".repeat(16)]]);
    assert.equal(bench.launches.length, 2);
    assert.deepEqual(bench.removed, ["vm-1"]);
    assert.equal(bench.controlPlane.lastReport("vm-1")?.removed, true);
    const operations = bench.telemetry
      .series(vmOperationDuration)
      .map((series) => series.attributes["blixard.vm.operation"]);
    assert.deepEqual(operations, ["create", "restart", "stop", "delete"]);
  });

  test("end when a VM is withdrawn", async (t) => {
    const bench = createAgentBench(t);
    await bench.start(anAssignment());
    await bench.assign(
      anAssignment({ generation: 2, operationKind: "delete", desiredState: "deleted", role: "former" }),
    );
    bench.controlPlane.send({ kind: "withdrawn", vmId: "vm-1" });
    await bench.clock.advance(100);
    assert.deepEqual(bench.agent.vms, []);
    for (const { value } of bench.telemetry.series(vmCount)) assert.equal(value, 0);
  });

  test("show for each VM whether it is down and how often it recovered, until it is deleted", async (t) => {
    const bench = createAgentBench(t);
    const names = { "blixard.project.name": "default", "blixard.vm.id": "vm-1", "blixard.vm.name": "web" };
    const seen = () => [vmFailed, vmRecoveries].map((metric) => bench.telemetry.value(metric, names));
    await bench.start(anAssignment());
    assert.deepEqual(seen(), [0, 0], "a rate sees the first time only after a zero");
    bench.guest("vm-1").end("panic");
    await bench.clock.advance(0);
    assert.deepEqual(seen(), [1, 0]);
    await bench.clock.advance(3000);
    assert.deepEqual(seen(), [0, 1]);
    await bench.assign(
      anAssignment({ generation: 2, operationKind: "delete", desiredState: "deleted", role: "former" }),
    );
    assert.deepEqual(seen(), [undefined, undefined], "gone before the control plane has withdrawn it");
    bench.controlPlane.send({ kind: "withdrawn", vmId: "vm-1" });
    await bench.clock.advance(100);
    assert.deepEqual(
      [vmFailed, vmRecoveries].flatMap((metric) => bench.telemetry.series(metric)),
      [],
    );
  });
});

test("the trace has the boot of a guest whose program ends before it is ready", async (t) => {
  const times = { hypervisorStartTimeMs: 10_000, receivedTimeMs: 13_000, uptimeSeconds: 3 };
  const boot = { ...times, bootId: "b", marks: { init: 1, agent: 2 }, traceparent: undefined };
  const exit = { cause: "completed", exitCode: 0, signal: undefined, detail: "", timeMs: 13_000 } as const;
  const { events, push } = createMachineEvents();
  const machine = { ...aMachine({ vmId: "vm-1", silent: true }), events };
  const bench = createAgentBench(t, { launch: async () => machine });
  await bench.start(anAssignment());
  push({ kind: "exited", exit, boot });
  await bench.clock.advance(100);
  assert.deepEqual(
    bench.spans("guest.boot", "guest.kernel", "guest.init", "guest.ready").map(({ name, parent }) => [name, parent]),
    [
      ["guest.boot", "vm.start"],
      ["guest.kernel", "guest.boot"],
      ["guest.init", "guest.boot"],
    ],
  );
});
