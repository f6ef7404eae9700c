import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { VmMoveSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runOn } from "#test/support/fake-vm.ts";

const running = { state: VmState.RUNNING, observedGeneration: 1n };
const time = timestampFromMs(1_700_000_000_000);
const onItsWay = fakeVm({
  status: { ...running, nodeId: "node-1" },
  migration: { toNodeId: "node-2", failure: "", time },
});

/** @param end the VM after the migration */
async function migrate(end: ReturnType<typeof fakeVm>, ...options: readonly string[]) {
  const nodes: string[] = [];
  await using node = await FakeNode.start({
    vms: {
      migrateVm(request) {
        nodes.push(request.node);
        return { vm: onItsWay };
      },
      async *watchVms() {
        yield { event: { case: "changed", value: onItsWay } };
        yield { event: { case: "changed", value: end } };
      },
    },
  });
  return { nodes, ...(await runOn(node, ["vm", "migrate", "web", ...options])) };
}

describe("vm migrate", () => {
  test("--cancel ends the move, and never begins one", async () => {
    const cancelled: string[] = [];
    await using node = await FakeNode.start({
      vms: {
        cancelVmMigration({ vm }) {
          cancelled.push(vm);
          return { vm: fakeVm({ status: { ...running, state: VmState.MIGRATING, nodeId: "node-1" } }) };
        },
      },
    });
    assert.match((await runOn(node, ["vm", "migrate", "web", "--cancel"])).io.output, /^web is being kept on its node/);
    assert.equal((await runOn(node, ["vm", "migrate", "web", "--cancel", "--to", "node-2"])).exitCode, 2);
    assert.deepEqual(cancelled, ["web"]);
  });

  test("--wait ends when the VM runs on its new node", async () => {
    const end = fakeVm({ status: { ...running, nodeId: "node-2" } });
    const { exitCode, io, nodes } = await migrate(end, "--to", "node-2", "--wait");
    assert.equal(exitCode, 0, io.errors);
    assert.deepEqual(nodes, ["node-2"]);
    assert.match(io.output, /^web is running on node-2/);
  });

  test("--wait says why the VM has not moved", async () => {
    const failure = "processor A, this node has B";
    const end = fakeVm({
      status: { ...running, nodeId: "node-1" },
      migration: { toNodeId: "node-2", failure, time },
    });
    const { exitCode, io } = await migrate(end, "--wait");
    assert.equal(exitCode, 1);
    assert.match(io.errors, /web has not moved to node-2: processor A, this node has B \(VM_FAILED\)/);
  });

  test("--wait fails if the VM's node was lost, even if the VM then boots on the node that it should move to", async () => {
    const lastMove = create(VmMoveSchema, { fromNodeId: "node-1", reason: "node_lost", time });
    const { exitCode, io } = await migrate(
      { ...fakeVm({ status: { ...running, nodeId: "node-2" } }), lastMove },
      "--wait",
    );
    assert.equal(exitCode, 1);
    assert.match(
      io.errors,
      /web has not moved to node-2: node-1 was lost, and the guest with it. The VM boots on node-2/,
    );
  });

  test("--wait fails if the guest could not continue on its new node, and has booted there", async () => {
    const { exitCode, io } = await migrate(
      fakeVm({ status: { ...running, nodeId: "node-2", lastExit: { time } } }),
      "--wait",
    );
    assert.equal(exitCode, 1);
    assert.match(io.errors, /its guest ended when it had arrived there/);
  });

  test("without --wait says that it has begun", async () => {
    const { io, nodes } = await migrate(onItsWay);
    assert.deepEqual(nodes, [""]);
    assert.match(io.output, /^web is being migrated/);
  });
});
