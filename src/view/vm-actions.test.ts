import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { RootDisk, VmSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { fakeVm } from "#test/support/fake-vm.ts";
import { consequenceOf, vmActions, whyNoSnapshot } from "./vm-actions.ts";

test("each state offers what is possible then, and asks before something stops or is lost", () => {
  const offered = (state: VmState): readonly string[] =>
    vmActions(fakeVm({ status: { state } }), { clusterHasOneNode: false }).map(({ name, consequence }) =>
      consequence === undefined ? name : `${name}?`,
    );
  assert.deepEqual(offered(VmState.RUNNING), ["restart?", "migrate?", "stop?", "delete?"]);
  assert.deepEqual(offered(VmState.FAILED), ["start", "delete?"]);
  assert.deepEqual(offered(VmState.PAUSED), ["resume", "stop?", "delete?"]);
  assert.deepEqual(offered(VmState.LOST), ["delete?"]);
});

test("what the cluster would refuse is not offered", () => {
  const vm = create(VmSchema, { spec: { protect: true }, status: { state: VmState.RUNNING } });
  const names = vmActions(vm, { clusterHasOneNode: true }).map(({ name }) => name);
  assert.deepEqual(names, ["restart", "stop"]);
  assert.match(whyNoSnapshot(vm) ?? "", /has no disk/);
  const withDisk = { imageDiskBytes: 1n, status: { nodeId: "node-1" } };
  assert.match(whyNoSnapshot(create(VmSchema, withDisk)) ?? "", /may start on another node/);
  assert.equal(whyNoSnapshot(create(VmSchema, { ...withDisk, needsItsDisks: true })), undefined);
});

test("a deletion names the trash only for VMs that stay there", () => {
  const [kept, lost] = [create(VmSchema, { spec: { rootDisk: RootDisk.PERSISTENT } }), fakeVm()];
  const deletion = vmActions(kept, { clusterHasOneNode: false }).at(-1) ?? assert.fail();
  assert.match(consequenceOf(deletion, [kept]) ?? "", /stay in the trash for a day/);
  assert.doesNotMatch(consequenceOf(deletion, [lost]) ?? "", /trash/);
  assert.match(consequenceOf(deletion, [kept, lost, lost]) ?? "", /2 VMs have no persistent disk, and will be gone/);
});
