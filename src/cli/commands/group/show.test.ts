import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

const traceId = "c674a620ecd7b7e7f9729aed0cc2cce8";

/** @param isInstrumented the program's log lines have the trace's ID */
async function showFailedRequest(isInstrumented: boolean): Promise<string> {
  const span = {
    traceId,
    spanId: "1",
    name: "GET /",
    error: true,
    startTimeUnixNano: 59_900_000_000n,
    endTimeUnixNano: 60_000_000_000n,
    attributes: { "blixard.vm.name": { value: { case: "stringValue", value: "web-v3-02ab3" } } },
  } as const;
  await using node = await FakeNode.start({
    groups: {
      getGroup: () => ({ assigned: { versions: [{ number: 3, release: { evidence: { failedTraceId: traceId } } }] } }),
    },
    telemetry: { getTrace: () => ({ traceId, spans: [span] }) },
    logs: {
      readLogs: ({ filter }) => ({
        entries: filter?.traceId === "" || isInstrumented ? [{ time: { seconds: 60n }, text: "payment failed" }] : [],
      }),
    },
  });
  const { exitCode, io } = await runOn(node, ["group", "trace", "web", "3", "--failed"]);
  assert.equal(exitCode, 0, io.errors);
  return io.errors;
}

test("group trace --failed shows the log lines of the request", async () => {
  const errors = await showFailedRequest(true);
  assert.match(errors, new RegExp(`logs group/web --trace ${traceId}.*payment failed`, "s"));
  assert.doesNotMatch(errors, /--until/);
});

test("if no line has the trace, it shows what the member wrote up to the request", async () => {
  assert.match(await showFailedRequest(false), /logs vm\/web-v3-02ab3 --until 1970-01-01T00:01:01.*payment failed/s);
});
