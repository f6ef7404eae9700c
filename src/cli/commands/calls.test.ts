import assert from "node:assert/strict";
import { test } from "node:test";
import type { ListCallsRequest } from "#gen/api/blixard/v1/call_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";
import { periodOf } from "#view/call-choice.ts";

const figures = {
  calls: 1200,
  failures: 3,
  callsPerSecond: 20,
  callsPerRequest: 40,
  totalSeconds: 5,
  medianSeconds: 0.002,
};
const row = {
  ...{ caller: { kind: "group", service: "web" }, callee: { kind: "vm", service: "db" }, protocol: "postgresql" },
  ...{
    operation: `SELECT \u001B[31m${"name, ".repeat(50)}id FROM customers`,
    figures: { ...figures, p99Seconds: 0.4 },
  },
};

async function run(words: readonly string[], columns?: number) {
  const requests: ListCallsRequest[] = [];
  const listCalls = (request: ListCallsRequest) => (
    requests.push(request),
    { rows: [row], rowCount: 1, partial: true }
  );
  await using node = await FakeNode.start({ usage: { listCalls } });
  const options = columns === undefined ? {} : { terminal: true, columns, environment: { NO_COLOR: "1" } };
  return { requests, ...(await runOn(node, ["calls", ...words], options)) };
}

test("--json prints only the answer, and what it lacks goes to stderr", async () => {
  const { io } = await run(["--json"]);
  assert.partialDeepStrictEqual(JSON.parse(io.output), { rows: [{ operation: row.operation, figures }] });
  assert.match(io.errors, /^Calls are missing, because adding them up took too long\. [^\n]*\n$/);
});

test("a row fits into one line of a small terminal, and its statement stays text", async () => {
  const [, , line = ""] = (await run([], 80)).io.output.split("\n");
  assert.match(line, /^1 +5\.00s +20\/s +40 +0\.25% +2ms +400ms +web +db +SELECT [^\u001B]+…$/);
  assert.ok(line.length <= 80, line);
});

test("a minute is compared with the same minute of an earlier day", async () => {
  const { requests } = await run(["web", "--at", "2020-03-04T10:05Z", "--compare", "1d"]);
  const startMs = Date.parse("2020-03-04T10:05Z");
  assert.deepEqual(
    requests.flatMap(({ period, baseline }) => [periodOf(period), periodOf(baseline)]),
    [startMs, startMs - 86_400_000].map((timeMs) => ({ startMs: timeMs, endMs: timeMs + 60_000 })),
  );
});

test("options that make no sense are refused before the node is asked", async () => {
  for (const [words, message] of [
    ["--at 10:05 --since 1h", /--at excludes --since/],
    ["--since 1h --until 2h", /--until is before --since/],
    ["--since 10", /neither a duration nor a time/],
    ["--compare 3", /neither a period nor a version/],
  ] as const) {
    const { io, exitCode, requests } = await run(words.split(" "));
    assert.match(io.errors, message);
    assert.deepEqual([exitCode, requests], [2, []]);
  }
});
