import assert from "node:assert/strict";
import { test } from "node:test";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runCli } from "../run-cli.ts";

const time = timestampFromMs(Date.UTC(2026, 10, 22, 2, 30, 1, 250));
const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
const moved = {
  time,
  kind: "moved",
  actor: "scheduler",
  message: "moved web from node-2 to node-3",
  reasons: ["node-2 was lost", "node-1 is cordoned"],
  traceId,
};

test("explain vm answers in one sentence, then lists who did what, when and why", async () => {
  await using node = await FakeNode.start({
    explain: {
      explainVm: ({ vm }) => ({
        name: vm,
        summary: `${vm} is running on node-3: node-2 was lost`,
        entries: [{ time, kind: "create", actor: "user ada", message: "created web" }, moved],
      }),
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["explain", "vm", "web"], io), 0);
  assert.equal(
    io.output,
    `web is running on node-3: node-2 was lost

2026-11-22T02:30:01Z  user ada   created web
2026-11-22T02:30:01Z  scheduler  moved web from node-2 to node-3
                                   node-2 was lost
                                   node-1 is cordoned
                                   trace ${traceId}
`,
  );
});

test("explain node prints the same content as JSON and YAML", async () => {
  await using node = await FakeNode.start({
    explain: { explainNode: ({ node: nodeId }) => ({ nodeId, summary: `${nodeId} answers`, entries: [moved] }) },
  });
  const json = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["explain", "node", "node-2", "-o", "json"], json), 0);
  const answer = JSON.parse(json.output) as { entries: { kind: string; traceId: string }[] };
  assert.deepEqual([answer.entries[0]?.kind, answer.entries[0]?.traceId], ["moved", traceId]);
  const yaml = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["explain", "node", "node-2", "-o", "yaml"], yaml), 0);
  assert.match(yaml.output, /^nodeId: node-2\nsummary: node-2 answers\nentries:\n {2}- time: /);
});
