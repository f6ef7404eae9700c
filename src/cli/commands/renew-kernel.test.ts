import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { toConnectError } from "#api/call/errors.ts";
import { BlixardError } from "#base/errors.ts";
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { type Vm, VmSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

type Fields = Omit<MessageInitShape<typeof VmSchema>, "$typeName">;

const status = { state: VmState.RUNNING, observedGeneration: 1n };
const aVm = (name: string, fields: Fields = {}): Vm =>
  create(VmSchema, {
    id: name,
    name,
    project: "shop",
    generation: 1n,
    status,
    olderKernel: { part: "kernel" },
    ...fields,
  });
const memberOf = (group: string, name: string): Vm => aVm(name, { owner: { kind: "group", name: group } });

/** The group `busy` has a release in progress, and the group `bad` refuses. */
async function renew(vms: readonly Vm[], ...options: readonly string[]) {
  const requests: string[] = [];
  const find = (id: string) => vms.find((vm) => vm.id === id) ?? assert.fail(id);
  const groupOf = (name: string) => {
    const release = { state: name === "busy" ? ReleaseState.CANARY : ReleaseState.SUCCEEDED };
    return { metadata: { id: name, name }, assigned: { versions: [{ number: 1, release }] } };
  };
  await using node = await FakeNode.start({
    vms: {
      listVms: () => ({ vms: [...vms] }),
      getVm: ({ vm }) => ({ vm: find(vm) }),
      restartVm({ vm, project }) {
        requests.push(`${project}/${vm}`);
        return { vm: find(vm) };
      },
      async *watchVms() {
        yield {
          event: { case: "changed", value: aVm("db", { status: { ...status, observedRestartGeneration: 1n } }) },
        };
      },
    },
    groups: {
      getGroup: ({ name }) => groupOf(name),
      restartGroup({ name, project }) {
        requests.push(`${project}/${name}`);
        if (name === "bad") throw toConnectError(new BlixardError("QUOTA_EXCEEDED", "there is no room"));
        return groupOf(name);
      },
    },
  });
  return { requests, ...(await runOn(node, ["vm", "renew-kernel", "--all-projects", ...options])) };
}

test("each group is renewed once, before the single VMs, and newer guests are left alone", async () => {
  const vms = [aVm("db"), memberOf("web", "web-1"), memberOf("web", "web-2"), aVm("new", { olderKernel: undefined })];
  const { requests, exitCode, io } = await renew(vms);
  assert.deepEqual([requests, exitCode], [["shop/web", "shop/db"], 0], io.errors);
  assert.match(io.output, /3 of 3 older guests renewed/);
  assert.deepEqual((await renew(vms, "--dry-run")).requests, []);
});

test("what a restart would harm is left out, with the reason and exit code 1", async () => {
  const paused = aVm("paused", { olderKernel: { obstacle: "it does not run" } });
  const { requests, exitCode, io } = await renew([paused, memberOf("busy", "busy-1"), aVm("db")]);
  assert.deepEqual([requests, exitCode], [["shop/db"], 1]);
  assert.match(
    io.errors,
    /group busy in project shop is left out: a release.*VM paused in project shop is left out: it does not run/s,
  );
});

test("after a failure, nothing else is restarted", async () => {
  const { requests, exitCode } = await renew([aVm("db"), memberOf("bad", "bad-1")]);
  assert.deepEqual([requests, exitCode], [["shop/bad"], 1]);
});
