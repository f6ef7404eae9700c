import assert from "node:assert/strict";
import { test } from "node:test";
import type { UpdateVmRequest } from "#gen/api/blixard/v1/vm_pb.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runOn } from "#test/support/fake-vm.ts";
import { aSpec } from "#test/support/store-fixtures.ts";

test("vm update sends only what is given, and keeps the rest of the network", async () => {
  const requests: UpdateVmRequest[] = [];
  const port = { hostAddress: "127.0.0.1", hostPort: 8080, guestPort: 80, protocol: "tcp" } as const;
  const spec = vmSpecToMessage(aSpec({ network: { kind: "user", ports: [port], egress: true } }));
  await using node = await FakeNode.start({
    vms: {
      getVm: () => ({ vm: { ...fakeVm(), spec } }),
      updateVm(request) {
        requests.push(request);
        return { vm: fakeVm() };
      },
    },
  });
  const update = async (...options: readonly string[]) => {
    const { exitCode, io } = await runOn(node, ["vm", "update", "web", ...options]);
    assert.equal(exitCode, 0, io.errors);
    return requests.pop();
  };
  const labels = await update("--label", "tier=front", "--remove-label", "test", "--memory", "1GiB");
  assert.deepEqual(labels?.removedLabels, ["test"]);
  assert.deepEqual(labels.spec, vmSpecToMessage({ labels: { tier: "front" }, memoryBytes: 1024 ** 3 }));

  const published = await update("--publish", "9090:90");
  assert.deepEqual(
    published?.spec,
    vmSpecToMessage({ network: { kind: "user", ports: [{ ...port, hostPort: 9090, guestPort: 90 }], egress: true } }),
  );
  const bridged = await update("--network", "bridge=br0");
  assert.equal(bridged?.spec?.network?.kind.case, "bridge");

  const reset = await update("--reset", "alias", "--reset", "boot-timeout", "--remove-env", "DEBUG");
  assert.deepEqual(reset?.resetFields, ["aliases", "bootTimeout", "environment.DEBUG"]);
  const fresh = await update("--reset", "network", "--egress");
  assert.deepEqual(fresh?.spec, vmSpecToMessage({ network: { kind: "user", ports: [], egress: true } }));
  assert.equal((await runOn(node, ["vm", "update", "web", "--reset", "volume"])).exitCode, 2);

  const { io } = await runOn(node, ["vm", "update", "--help"]);
  assert.doesNotMatch(io.output, /--disk-copies|--root |\(default: 1\)/);
});
