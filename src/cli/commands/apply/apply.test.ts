import assert from "node:assert/strict";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { DesiredVmState, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

test("apply --wait does not warn of a new VM that passes the check of its service at the second try", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-"));
  const path = join(folder.path, "shop.toml");
  await writeFile(path, '[[vm]]\nname = "web"\nimage = "app"\n');
  const vm = {
    ...{ id: "vm-1", name: "web", desiredState: DesiredVmState.RUNNING, volumesSettled: true },
    status: { state: VmState.RUNNING, ready: true },
  };
  let reads = 0;
  function readService() {
    const passing = ++reads > 1;
    const member = { vmName: "web", problem: passing ? "" : "its check fails: connection refused", check: { passing } };
    const status = { selectedCount: 1, servingCount: Number(passing), members: [member] };
    return { metadata: { name: "web", project: "default" }, spec: {}, status };
  }
  const changes = [{ action: "create", kind: "service", name: "web", project: "default", done: true }];
  await using node = await FakeNode.start({
    apply: { apply: async () => ({ plan: { changes, unsettledVms: [vm] } }), diff: async () => ({ plan: {} }) },
    vms: { getVm: () => ({ vm }) },
    services: { getService: readService, listServices: () => ({ items: [readService()] }) },
  });
  const { exitCode, io } = await runOn(node, ["apply", "-f", path, "--wait"]);
  assert.equal(exitCode, 0, io.errors);
  assert.doesNotMatch(io.errors, /warning/);
});
