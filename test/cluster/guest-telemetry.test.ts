/** The host in an application's trace, with a real guest that moves between real nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { freePort } from "#test/support/free-port.ts";
import { type ReceivedSpan, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { TestNode } from "#test/support/test-node.ts";

const TRACE_ID = "1".repeat(32);

/** A program with a span that is open until the file /tmp/go exists. It outlives its command, which a move ends. */
const PROGRAM = `(start=$EPOCHREALTIME; until [ -e /tmp/go ]; do sleep 0.1; done
  wget -qO- --header Content-Type:application/json --post-data '{"resourceSpans":[{"scopeSpans":[{"scope":{"name":"test"},
  "spans":[{"name":"job","kind":1,"traceId":"${TRACE_ID}","spanId":"'$1'","startTimeUnixNano":"'\${start/./}'000",
  "endTimeUnixNano":"'\${EPOCHREALTIME/./}'000"}]}]}]}' http://localhost:4318/v1/traces) >/dev/null 2>&1 &`;

test("a span that is open while its node is drained says so, and its program stays the same instance", async () => {
  await using receiver = await startOtlpReceiver();
  const environment = { OTEL_EXPORTER_OTLP_ENDPOINT: receiver.grpcEndpoint };
  await using first = await TestNode.start({ toml: await tomlOf("node-1"), environment });
  await using second = await TestNode.prepare({ toml: await tomlOf("node-2"), environment });
  await second.startDaemon(["--join", await first.invite()]);
  await first.json(["node", "cordon", "node-1"]);
  await first.json(["vm", "create", "web", "--image", "demo", "--memory", "128MiB", "--wait"]);
  await first.json(["node", "uncordon", "node-1"]);
  async function run(script: string, ...words: readonly string[]): Promise<void> {
    const { exitCode, stderr } = await first.cli(["vm", "exec", "web", "--", "sh", "-c", script, "sh", ...words]);
    assert.equal(exitCode, 0, stderr);
  }
  const jobs = (): readonly ReceivedSpan[] => receiver.spans.filter(({ name }) => name === "job");

  await run(`: >/tmp/go; ${PROGRAM}`, "a".repeat(16));
  await receiver.waitFor(() => jobs().length === 1);
  await run(`rm /tmp/go; ${PROGRAM}`, "b".repeat(16));
  await first.json(["node", "drain", "node-2", "--wait"]);
  await run(": >/tmp/go");
  await receiver.waitFor(() => jobs().length === 2);

  const [before, after] = jobs().map(({ resource }) => resource);
  assert.deepEqual([before?.["blixard.node.id"], after?.["blixard.node.id"]], ["node-2", "node-1"]);
  assert.equal(after?.["service.instance.id"], before?.["service.instance.id"]);
  const children = receiver.spans.filter(({ traceId, parentSpanId }) => traceId === TRACE_ID && parentSpanId !== "");
  assert.deepEqual(
    children.map(({ name, parentSpanId }) => [name, parentSpanId[0]]),
    [["halted: node-2 was drained", "b"]],
  );
  const move = await first.json<{ traceId: string }>(["vm", "trace", "web", "--operation", "move"]);
  const { stdout } = await first.cli(["vm", "trace", "web", "--id", TRACE_ID]);
  assert.match(stdout, new RegExp(`halted \\d+ m?s: node-2 was drained\n.*linked to cause trace ${move.traceId}`));
  const { traces } = await first.json<{ traces: { traceId: string; spans: number }[] }>([
    "vm",
    "trace",
    "web",
    "--list",
  ]);
  assert.equal(traces.find(({ traceId }) => traceId === TRACE_ID)?.spans, 3);
});

async function tomlOf(nodeId: string): Promise<string> {
  return `[node]\nid = "${nodeId}"\nbind = "127.0.0.1:${await freePort()}"\n[observability.metrics.http_server]\nenabled = false\n`;
}
