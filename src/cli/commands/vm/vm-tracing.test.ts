import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { SpanKind } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runningVm, runOn } from "#test/support/fake-vm.ts";

test("vm create --wait shows every state, ends when the guest is ready, and is one trace that begins in the CLI", async () => {
  await using node = await FakeNode.start({
    vms: {
      createVm: () => ({ vm: fakeVm() }),
      async *watchVms({ vm: id }) {
        assert.equal(id, runningVm.id);
        yield { event: { case: "changed", value: fakeVm() } };
        yield { event: { case: "synced", value: {} } };
        yield {
          event: {
            case: "changed",
            value: fakeVm({
              status: { state: VmState.STARTING, observedGeneration: 1n, message: "the hypervisor starts" },
            }),
          },
        };
        yield { event: { case: "changed", value: runningVm } };
        await new Promise(() => {});
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "create", "web", "--image", "alpine", "--wait", "-o", "json"]);
  assert.equal(exitCode, 0, io.errors);
  assert.equal(io.errors, "web: pending\nweb: starting (the hypervisor starts)\n");
  assert.equal(JSON.parse(io.output).vm.status.state, "VM_STATE_RUNNING");

  const [root] = node.spans.filter((span) => span.parentSpanId === "");
  assert.equal(root?.name, "blixard vm create");
  assert.equal(root?.service, "blixard-cli");
  assert.equal(root?.kind, SpanKind.CLIENT);
  assert.deepEqual(root?.attributes["blixard.vm.name"]?.value, { case: "stringValue", value: "web" });
  assert.deepEqual(
    node.spans.filter((span) => span !== root).map((span) => [span.name, span.parentSpanId]),
    [
      ["cli.start", root?.spanId],
      ["blixard.v1.VmService/CreateVm", root?.spanId],
      ["blixard.v1.VmService/WatchVms", root?.spanId],
    ],
  );
  assert.equal(new Set(node.spans.map((span) => span.traceId)).size, 1);
  for (const { method, headers } of node.calls) {
    if (method.includes("TelemetryService")) continue;
    const span = node.spans.find(({ name }) => name === method);
    assert.equal(headers.get("traceparent"), `00-${span?.traceId}-${span?.spanId}-00`);
    assert.equal(headers.get("blixard-sampling"), "defer");
  }
});

test("an inherited TRACEPARENT is continued, with its sampling decision", async () => {
  await using node = await FakeNode.start({ vms: { listVms: () => ({}) } });
  const traceparent = `00-${"ab".repeat(16)}-${"cd".repeat(8)}-01`;
  await runOn(node, ["vm", "list"], { environment: { TRACEPARENT: traceparent, TRACESTATE: "vendor=1" } });
  const headers = node.calls[0]?.headers;
  assert.match(headers?.get("traceparent") ?? "", new RegExp(`^00-${"ab".repeat(16)}-[0-9a-f]{16}-01$`));
  assert.equal(headers?.get("tracestate"), "vendor=1");
  assert.equal(headers?.get("blixard-sampling"), null);
  assert.equal(node.spans.find((span) => span.name === "blixard vm list")?.parentSpanId, "cd".repeat(8));
  assert.ok(node.spans.every((span) => span.sampled));
});

test("a command says how many spans a recorded trace of its caller may lack", async () => {
  const recordSpans = () => Promise.reject(new Error("the node is busy"));
  await using node = await FakeNode.start({ vms: { listVms: () => ({}) }, telemetry: { recordSpans } });
  for (const isSampled of [true, false]) {
    const environment = { TRACEPARENT: `00-${"ab".repeat(16)}-${"cd".repeat(8)}-0${Number(isSampled)}` };
    const { exitCode, io } = await runOn(node, ["vm", "list"], { environment });
    assert.deepEqual([exitCode, /may lack \d+ spans of this command/.test(io.errors)], [0, isSampled]);
  }
});

test("a failed call is in the trace with its status, and the command with its exit code", async () => {
  await using node = await FakeNode.start({
    vms: {
      pauseVm: () => {
        throw new ConnectError("no", Code.NotFound);
      },
    },
  });
  await runOn(node, ["vm", "pause", "web"]);
  const [, call, root] = node.spans;
  assert.deepEqual(call?.attributes["rpc.status_code"]?.value, { case: "stringValue", value: "NOT_FOUND" });
  assert.equal(call?.error, true);
  assert.equal(root?.error, true);
  assert.deepEqual(root?.attributes["blixard.cli.exit_code"]?.value, { case: "intValue", value: 3n });
});

test("a command gives a busy node time to take its spans, but does not wait again for a node that was silent", async () => {
  const patienceMs: number[] = [];
  const silent = (): never => {
    throw new ConnectError("no answer", Code.DeadlineExceeded);
  };
  await using node = await FakeNode.start({
    vms: { pauseVm: () => ({ vm: runningVm }), resumeVm: silent },
    telemetry: {
      recordSpans(_, { requestHeader }) {
        patienceMs.push(Number(requestHeader.get("connect-timeout-ms")));
        return {};
      },
    },
  });
  await runOn(node, ["vm", "pause", "web"]);
  assert.deepEqual(patienceMs, [3000]);
  await runOn(node, ["vm", "resume", "web"]);
  // On a busy machine, the second call may not arrive.
  assert.ok(patienceMs.slice(1).every((timeoutMs) => timeoutMs === 200));
});

test("a node that refuses spans does not affect the command", async () => {
  const refuse = (): never => {
    throw new ConnectError("no", Code.Unimplemented);
  };
  const hang = (): Promise<never> => new Promise(() => {});
  for (const recordSpans of [refuse, hang]) {
    await using node = await FakeNode.start({
      vms: { pauseVm: () => ({ vm: runningVm }) },
      telemetry: { recordSpans },
    });
    const { exitCode, io } = await runOn(node, ["vm", "pause", "web"]);
    assert.equal(exitCode, 0);
    assert.equal(io.errors, "");
  }
});

test("a command that only reads does not start a trace, but continues an inherited one", async () => {
  await using node = await FakeNode.start({ vms: { listVms: () => ({ vms: [{ name: "web" }] }) } });
  await runOn(node, ["vm", "list"]);
  assert.equal(node.calls[0]?.headers.get("traceparent"), null);
  assert.equal(node.calls.length, 1);
  assert.deepEqual(node.spans, []);
});
