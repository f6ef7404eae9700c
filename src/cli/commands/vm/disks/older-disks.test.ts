import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { VmOlderDisksSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import type { FakeCliIoOptions } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runOn } from "#test/support/fake-vm.ts";

const onNode1 = { nodeId: "node-1", epoch: 1n, time: timestampFromMs(1_700_000_000_000), reason: "node-1 was lost" };
const onNode3 = { ...onNode1, nodeId: "node-3", epoch: 4n };

async function run(args: string, olderDisks = [onNode1], io: FakeCliIoOptions = {}) {
  const vm = fakeVm({ status: { state: VmState.LOST, nodeId: "node-2" } });
  vm.olderDisks = olderDisks.map((older) => create(VmOlderDisksSchema, older));
  const calls: string[] = [];
  const accept = (verb: string) => (request: { node: string; epoch: bigint }) => {
    calls.push(`${verb} ${request.node} ${request.epoch}`);
    return { vm };
  };
  await using node = await FakeNode.start({
    vms: { getVm: () => ({ vm }), restoreVmOlderDisks: accept("restore"), deleteVmOlderDisks: accept("delete") },
  });
  return { calls, ...(await runOn(node, ["vm", ...args.split(" ")], io)) };
}

describe("vm older-disks", () => {
  test("restore says what is lost, and does it after a yes", async () => {
    const { calls, io, exitCode } = await run("older-disks restore web", [onNode1], { terminal: true, input: ["y\n"] });
    assert.equal(exitCode, 0, io.errors);
    assert.match(io.errors, /Everything that its guest wrote after 2023-11-14T22:13:20.000Z is lost/);
    assert.deepEqual(calls, ["restore node-1 1"]);
  });

  for (const verb of ["restore", "delete"]) {
    test(`${verb} changes nothing without a yes`, async () => {
      for (const io of [{ terminal: true, input: ["\n"] }, { terminal: true }, { input: ["y\n"] }]) {
        const { calls, exitCode } = await run(`older-disks ${verb} web`, [onNode1], io);
        assert.notEqual(exitCode, 0);
        assert.deepEqual(calls, []);
      }
    });
  }

  test("never chooses among several by itself", async () => {
    const unclear = await run("older-disks delete web --yes", [onNode1, onNode3]);
    assert.match(unclear.io.errors, /with --number: number 1 on node-1.*; number 4 on node-3/);
    assert.deepEqual(unclear.calls, []);
    assert.deepEqual((await run("older-disks delete web --yes --number 4", [onNode1, onNode3])).calls, [
      "delete node-3 4",
    ]);
  });

  test("vm get shows them", async () => {
    const { io } = await run("get web");
    assert.match(io.output, /Older disks +number 1 on node-1, with the data until 2023-11-14T22:13:20.000Z/);
  });
});
