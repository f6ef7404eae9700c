import assert from "node:assert/strict";
import { test } from "node:test";
import { toConnectError } from "#api/call/errors.ts";
import { BlixardError } from "#base/errors.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { connect } from "./main.ts";

test("a command that is too late has its output in its error", async () => {
  await using node = await FakeNode.start({
    vms: { getVm: () => ({ vm: { id: "1", name: "web" } }) },
    guests: {
      async *exec() {
        yield { event: { case: "started", value: {} } };
        for (const name of ["stdout", "stderr"] as const) yield { event: { case: name, value: Buffer.from(name) } };
        throw toConnectError(new BlixardError("DEADLINE_EXCEEDED", "it was killed", { hint: "Wait longer." }));
      },
    },
  });
  await using blixard = await connect({ endpoint: `unix:${node.socketPath}` });
  const late = (await blixard.getVm("web")).run("make", { timeoutMs: 1 });
  await assert.rejects(late, { code: "DEADLINE_EXCEEDED", hint: "Wait longer.", stdout: "stdout", stderr: "stderr" });
});
