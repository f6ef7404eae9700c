import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm } from "#test/support/fake-vm.ts";
import { connect } from "./main.ts";

test("createSandbox fails with the time of the last answer if the node goes silent, and tries to delete the VM", async () => {
  process.env["BLIXARD_SILENCE_LIMIT"] = "1s";
  let watches = 0;
  await using node = await FakeNode.start({
    vms: {
      createVm: () => ({ vm: fakeVm() }),
      deleteVm: () => ({}),
      async *watchVms(_request, { signal }) {
        if (watches++ === 0) yield { event: { case: "changed", value: fakeVm() } };
        await once(signal, "abort");
      },
    },
  });
  await using blixard = await connect({ endpoint: `unix:${node.socketPath}` });
  await assert.rejects(blixard.createSandbox({ image: "demo" }), {
    code: "NODE_UNREACHABLE",
    message: /has not answered since 20\S+Z .* unknown whether web is ready/,
  });
  assert.equal(node.calls.at(-1)?.method, "blixard.v1.VmService/DeleteVm");
});
