import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { DesiredVmState, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { runCli } from "../../run-cli.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runningVm, runOn } from "#test/support/fake-vm.ts";

test("--wait ends with 1 when the VM fails, and says why", async () => {
  await using node = await FakeNode.start({
    vms: {
      startVm: () => ({ vm: fakeVm() }),
      async *watchVms() {
        yield {
          event: {
            case: "changed",
            value: fakeVm({
              status: { state: VmState.FAILED, observedGeneration: 1n, message: "the guest did not boot in 2m" },
            }),
          },
        };
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "start", "web", "--wait"]);
  assert.equal(exitCode, 1);
  assert.match(io.errors, /web failed: the guest did not boot in 2m \(VM_FAILED\).*next: .*blixard vm logs web/s);
});

test("--wait ends with 4 at its timeout, and shows the state of the VM", async () => {
  await using node = await FakeNode.start({
    vms: {
      createVm: () => ({ vm: fakeVm() }),
      async *watchVms(_request, { signal }) {
        yield {
          event: {
            case: "changed",
            value: fakeVm({
              status: {
                state: VmState.PENDING,
                reason: "insufficient_memory",
                message: "node-1 is full; 1 stopped VM holds 4096 MiB (db)",
              },
            }),
          },
        };
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "create", "web", "--image", "demo", "--wait", "--timeout", "1s"]);
  assert.equal(exitCode, 4);
  assert.match(
    io.errors,
    /^A VM keeps its vCPUs, memory .* Delete a VM or add a node to make room for web, or ask for less: .*/m,
  );
  assert.match(io.errors, /web is not running after 1s: it is pending \(node-1 is full/);
});

test("--wait does not call an earlier state the result of the request", async () => {
  const vm = fakeVm({ generation: 2n, status: { state: VmState.RUNNING, observedGeneration: 1n } });
  await using node = await FakeNode.start({
    vms: {
      restartVm: () => ({ vm }),
      async *watchVms(_request, { signal }) {
        yield { event: { case: "changed", value: vm } };
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "restart", "web", "--wait", "--timeout", "1s"]);
  assert.equal(exitCode, 4);
  assert.match(io.errors, /web is not restarted after 1s: its node has not acted on the request yet/);
});

test("--wait says at its timeout which error prevents the request", async () => {
  const status = {
    state: VmState.RUNNING,
    observedGeneration: 1n,
    message: "the guest is ready",
    errorCode: "DISK_FULL",
  };
  const vm = fakeVm({ desiredState: DesiredVmState.STOPPED, status });
  await using node = await FakeNode.start({
    vms: {
      suspendVm: () => ({ vm }),
      async *watchVms(_request, { signal }) {
        yield { event: { case: "changed", value: vm } };
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const { io } = await runOn(node, ["vm", "suspend", "web", "--wait", "--timeout", "1s"]);
  assert.match(io.errors, /it is running \(the guest is ready\); the last attempt failed with DISK_FULL/);
});

test("Ctrl-C during --wait ends the command, and says that the work continues", async () => {
  const started = Promise.withResolvers<FakeCliIo>();
  await using node = await FakeNode.start({
    vms: {
      createVm: () => ({ vm: fakeVm() }),
      async *watchVms(_request, { signal }) {
        yield { event: { case: "changed", value: fakeVm() } };
        (await started.promise).interrupt();
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  started.resolve(io);
  assert.equal(await runCli(["vm", "create", "web", "--image", "demo", "--wait"], io), 130);
  assert.match(io.errors, /The work continues\. `blixard vm get web` shows its state\.\n$/);
});

test("--wait continues after a broken connection", async () => {
  let watches = 0;
  await using node: FakeNode = await FakeNode.start({
    vms: {
      createVm: () => ({ vm: fakeVm() }),
      async *watchVms(_request, { signal }) {
        watches++;
        yield { event: { case: "changed", value: watches === 1 ? fakeVm() : runningVm } };
        if (watches === 1) node.dropConnections();
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "create", "web", "--image", "demo", "--wait"]);
  assert.equal(exitCode, 0, io.errors);
  assert.equal(watches, 2);
  assert.match(io.errors, /web: waiting \(the node does not answer, trying again\)/);
});

test("vm delete --wait waits until it is gone", async () => {
  await using node = await FakeNode.start({
    vms: {
      deleteVm: ({ force }) => {
        assert.equal(force, true);
        return { vm: runningVm };
      },
      async *watchVms() {
        yield { event: { case: "changed", value: fakeVm({ status: { state: VmState.STOPPING } }) } };
        yield { event: { case: "deleted", value: runningVm.id } };
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "delete", "web", "--wait", "--force"]);
  assert.equal(exitCode, 0, io.errors);
  assert.equal(io.output, "web is deleted\n");
});

test("vm delete --wait names the volume for which the deletion waits", async () => {
  const vm = fakeVm({ volumes: [{ name: "data", state: "released" }] });
  await using node = await FakeNode.start({
    vms: {
      deleteVm: () => ({ vm }),
      async *watchVms(_request, { signal }) {
        yield { event: { case: "changed", value: vm } };
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "delete", "web", "--wait", "--timeout", "1s"]);
  assert.equal(exitCode, 4);
  assert.match(io.errors, /it keeps volume data until the volume has all its copies.*blixard volume get data/s);
});

test("a VM that was gone before the command could watch it counts as deleted", async () => {
  await using node = await FakeNode.start({
    vms: {
      deleteVm: () => ({ vm: runningVm }),
      async *watchVms() {
        yield { event: { case: "synced", value: {} } };
      },
    },
  });
  assert.equal((await runOn(node, ["vm", "delete", "web", "-w"])).exitCode, 0);
  await using other = await FakeNode.start({
    vms: {
      deleteVm: () => ({ vm: runningVm }),
      createVm: () => ({ vm: runningVm }),
      // A node says so too.
      watchVms: () => {
        throw new ConnectError("no", Code.NotFound, undefined, [
          { desc: ErrorDetailSchema, value: { code: "VM_NOT_FOUND", fault: "user" } },
        ]);
      },
    },
  });
  assert.equal((await runOn(other, ["vm", "delete", "web", "-w"])).exitCode, 0);
  const repeated = await runOn(other, ["vm", "create", "web", "--image", "app", "--operation-id", "used", "-w"]);
  assert.match(repeated.io.errors, /^error: web was deleted since this request \(VM_NOT_FOUND\)$/m);
});

test("one command changes several VMs, and one that fails does not stop the others", async () => {
  const requests: string[] = [];
  await using node = await FakeNode.start({
    vms: {
      deleteVm: ({ vm, operationId }) => {
        requests.push(`${vm} ${operationId}`);
        if (vm.startsWith("gone")) {
          throw new ConnectError(`there is no VM ${vm}`, Code.NotFound, undefined, [
            { desc: ErrorDetailSchema, value: { code: "VM_NOT_FOUND", fault: "user", hint: "List them." } },
          ]);
        }
        return { vm: fakeVm({ name: vm }) };
      },
      async *watchVms() {
        yield { event: { case: "synced", value: {} } };
      },
    },
  });
  const one = await runOn(node, ["vm", "delete", "a", "gone", "b", "a", "--wait", "--operation-id", "night"]);
  assert.equal(one.exitCode, 1);
  assert.deepEqual(requests.toSorted(), ["a night-a", "b night-b", "gone night-gone"]);
  assert.equal(one.io.output, "a is deleted\nb is deleted\n");
  assert.match(one.io.errors, /^error: there is no VM gone \(VM_NOT_FOUND\)$/m);
  const two = await runOn(node, ["vm", "delete", "gone-1", "a", "gone-2"]);
  assert.equal(two.io.output, "a is being deleted\n");
  assert.equal(
    two.io.errors,
    "error: 2 of 3 VMs failed (VM_NOT_FOUND):\n  gone-1: there is no VM gone-1\n  gone-2: there is no VM gone-2\n  next: List them.\n",
  );
});

test("at the timeout of several VMs, only those that are not ready count as failed", async () => {
  const asked = (name: string) => ({ vm: { ...fakeVm({ name }), id: name } });
  await using node = await FakeNode.start({
    vms: {
      startVm: ({ vm }) => asked(vm),
      async *watchVms({ vm = "" }, { signal }) {
        const value = vm === "giant" ? asked(vm).vm : { ...runningVm, id: vm, name: vm };
        yield { event: { case: "changed", value } };
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "start", "giant", "web", "db", "--wait", "--timeout", "1s"]);
  assert.equal(exitCode, 4);
  assert.match(io.output, /^web is running.*\ndb is running/);
  assert.match(io.errors, /^error: giant is not running after 1s: it is pending/m);
});

test("without --wait, a command says what happens to the VM, or that it is already in this state", async () => {
  const after = async (words: readonly string[], state: VmState, observedGeneration: bigint): Promise<string> => {
    const desiredState = words[0] === "start" ? DesiredVmState.RUNNING : DesiredVmState.STOPPED;
    const status = { state, nodeId: "node-1", observedGeneration };
    const reply = () => ({ vm: fakeVm({ generation: 2n, desiredState, status }) });
    await using node = await FakeNode.start({ vms: { createVm: reply, startVm: reply, stopVm: reply } });
    return (await runOn(node, ["vm", ...words])).io.output;
  };
  const create = ["create", "web", "--image", "debian", "--stopped"];
  assert.equal(await after(create, VmState.PENDING, 0n), "web is being created\n");
  assert.equal(await after(["start", "web"], VmState.STOPPED, 1n), "web is being started\n");
  assert.equal(await after(["stop", "web"], VmState.STOPPED, 1n), "web is stopped on node-1\n");
  assert.equal(await after(["stop", "web"], VmState.STOPPED, 0n), "web is being stopped\n");
});
