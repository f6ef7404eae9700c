import assert from "node:assert/strict";
import { test } from "node:test";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { toConnectError } from "#api/call/errors.ts";
import { BlixardError } from "#base/errors.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

const anEntry = (timeMs: number, text: string) => ({ time: timestampFromMs(timeMs), vmName: "web-1", text });

test("logs sorts a late record into the page before, and names a silent node once", async () => {
  const attributes = { stack: "Error\n\tat pay", user: "a b" };
  const record = { ...anEntry(1, "\u001B[2Jfailed"), origin: "otlp", severity: "error", traceId: "ab", attributes };
  await using node = await FakeNode.start({
    logs: {
      readLogs: ({ cursor }) => ({
        ...(cursor.length === 0 ? { entries: [anEntry(2, "bye")], hasMore: true } : { entries: [record] }),
        cursor: Uint8Array.of(1),
        silentNodeIds: ["node-3"],
      }),
    },
  });
  const { io } = await runOn(node, ["logs", "web"]);
  assert.deepEqual(io.output.trimEnd().split("\n"), [
    '1970-01-01T00:00:00.001Z web-1  ERROR failed  user="a b"  trace=ab',
    "1970-01-01T00:00:00.001Z web-1  stack: Error",
    "1970-01-01T00:00:00.001Z web-1  \tat pay",
    "1970-01-01T00:00:00.002Z web-1  bye",
  ]);
  assert.equal(io.errors, "Lines may be missing, because node-3 did not answer.\n");
});

test("logs --follow continues at its cursor when the server is back, and ends when it loses its role", async () => {
  const asked: string[] = [];
  await using node = await FakeNode.start({
    logs: {
      readLogs({ name, cursor }) {
        const count = asked.push(`${name} ${cursor.join()}`);
        const entries = [anEntry(1, "old"), anEntry(1, "last")];
        if (count === 1) return { name: "group/web", entries, followCursor: Uint8Array.of(7) };
        throw toConnectError(new BlixardError(count === 2 ? "SHUTTING_DOWN" : "PERMISSION_DENIED", "refused"));
      },
    },
  });
  const { io } = await runOn(node, ["logs", "web", "--tail", "1", "-f", "-o", "json"]);
  assert.equal(JSON.parse(io.output).text, "last");
  assert.deepEqual(asked, ["web ", "group/web 7", "group/web 7"]);
});
