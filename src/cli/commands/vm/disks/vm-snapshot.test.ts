import assert from "node:assert/strict";
import { test } from "node:test";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { SnapshotGuest } from "#gen/api/blixard/v1/vm_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

const snapshot = {
  name: "before-upgrade",
  disks: ["root", "data"],
  guest: SnapshotGuest.FROZEN,
  createTime: timestampFromMs(1_700_000_000_000),
};

test("vm snapshot creates, restores and deletes with an operation id, so that a retry is safe", async () => {
  const requests: string[] = [];
  const answer =
    (kind: string) =>
    ({ vm, name, operationId }: { vm: string; name: string; operationId: string }) => {
      requests.push(`${kind} ${vm} ${name}`);
      assert.notEqual(operationId, "");
      return { snapshot };
    };
  await using node = await FakeNode.start({
    vms: {
      createVmSnapshot: answer("create"),
      restoreVmSnapshot: answer("restore"),
      deleteVmSnapshot: answer("delete"),
    },
  });
  for (const [verb, sentence] of [
    ["create", /^web has a new snapshot, before-upgrade$/m],
    ["restore", /^the disks of web are as in before-upgrade$/m],
    ["delete", /^snapshot before-upgrade of web is deleted$/m],
  ] as const) {
    const { exitCode, io } = await runOn(node, ["vm", "snapshot", verb, "web", "before-upgrade"]);
    assert.equal(exitCode, 0, io.errors);
    assert.match(io.output, sentence);
  }
  assert.deepEqual(requests, ["create web before-upgrade", "restore web before-upgrade", "delete web before-upgrade"]);
});

test("vm snapshot restore asks on a terminal, and says which disks it could not restore", async () => {
  const partial = { ...snapshot, disks: ["data"], missingDisks: ["root", "logs"], image: "v1" };
  await using node = await FakeNode.start({ vms: { restoreVmSnapshot: () => ({ snapshot: partial }) } });
  const restore = (answer: string) =>
    runOn(node, ["vm", "snapshot", "restore", "web", "before"], { terminal: true, input: [answer] });
  const refused = await restore("n\n");
  assert.match(refused.io.errors, /after before is lost.*Continue\?.*nothing was changed/s);
  assert.equal(refused.io.output, "");
  assert.match(
    (await restore("y\n")).io.output,
    /as in before: data\n.*vm update web --image v1\nVolume logs was detached/,
  );
});

test("vm snapshot list shows what a snapshot contains, or how to create the first one", async () => {
  let snapshots = [snapshot];
  await using node = await FakeNode.start({ vms: { listVmSnapshots: () => ({ snapshots }) } });
  const { io } = await runOn(node, ["vm", "snapshot", "list", "web"]);
  assert.match(io.output, /NAME +DISKS +GUEST +AGE\nbefore-upgrade +root data +running, file systems complete/);
  snapshots = [];
  const empty = await runOn(node, ["vm", "snapshot", "list", "web"]);
  assert.match(empty.io.output, /web has no snapshots. `blixard vm snapshot create web NAME` creates one/);
});
