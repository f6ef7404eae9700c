import assert from "node:assert/strict";
import { test } from "node:test";
import { ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

test("service get names the problem of a service whose VMs all pass their check", async () => {
  const counts = { selectedCount: 2, servingCount: 2 };
  const problem = { title: "Requests to service web fail", severity: ProblemSeverity.FAILURE };
  await using node = await FakeNode.start({
    services: {
      getService: () => ({ metadata: { id: "id-web", name: "web" }, spec: { ports: ["80"] }, status: counts }),
    },
    explain: { summarizeServices: () => ({ services: [{ ...counts, problem }] }) },
  });
  const { exitCode, io } = await runOn(node, ["service", "get", "web"]);
  assert.equal(exitCode, 0, io.errors);
  assert.match(io.output, /^Health +has a problem: Requests to service web fail$/m);
});
