import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { MAXIMUM_OPERATIONS } from "#model/vm/vm.ts";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import type { VmDiskInput } from "#model/vm/vm-disk.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { aRegistration, anImage, aSavedMachine, aSpec } from "#test/support/store-fixtures.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { cliCommand } from "#gen/telemetry/spans.ts";
import { createBench } from "#test/support/admission-bench.ts";
import { removeVm } from "#test/support/remove-vm.ts";
import { createTestVms } from "#test/support/test-vms.ts";

const demo = { image: "demo" };

describe("admission", () => {
  test("stores the request and returns the VM, which the next request finds", async (t) => {
    const { admission, cache } = await createBench(t);
    const vm = await admission.createVm({ name: "web", spec: demo });
    assert.deepEqual([vm.intent.name, vm.intent.desiredState, vm.status.state], ["web", "running", "pending"]);
    assert.equal(cache.snapshot().findVm("web")?.intent.id, vm.intent.id);
  });

  test("returns the same response to the same request, and refuses another one with its operation ID", async (t) => {
    const { admission } = await createBench(t);
    const request = { name: "web", spec: { ...demo, labels: { a: "1", b: "2" } }, operationId: "op-1" };
    const first = await admission.createVm(request);
    const again = await admission.createVm({ ...request, spec: { ...demo, labels: { b: "2", a: "1" } } });
    assert.equal(again.intent.id, first.intent.id);
    await assert.rejects(admission.createVm({ ...request, spec: { ...demo, vcpus: 2 } }), {
      code: "OPERATION_ID_REUSED",
    });
    await assert.rejects(admission.createVm({ ...request, operationId: "op-2" }), { code: "VM_NAME_TAKEN" });
  });

  test("names the invalid field of a request before anything is stored", async (t) => {
    const { admission, cache } = await createBench(t);
    await assert.rejects(admission.createVm({ name: "Web", spec: demo }), { code: "INVALID_ARGUMENT", field: "name" });
    await assert.rejects(admission.createVm({ name: "web", spec: { ...demo, vcpus: 99 } }), { field: "spec.vcpus" });
    await assert.rejects(admission.createVm({ name: "web", spec: { image: "absent" } }), { code: "IMAGE_NOT_FOUND" });
    await assert.rejects(admission.createVm({ name: "web", spec: { image: "absent", diskCopies: 2 } }), {
      code: "IMAGE_NOT_FOUND",
    });
    await assert.rejects(admission.changeVm("stop", { vm: "nobody" }), { code: "VM_NOT_FOUND" });
    await assert.rejects(admission.changeVm("stop", { vm: "../etc" }), { code: "INVALID_ARGUMENT", field: "vm" });
    assert.equal(cache.snapshot().intents.size, 0);
  });

  test("says why a VM cannot be paused or resumed, and what to do", async (t) => {
    const { admission, report } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await report(intent.id, "stopped");
    await assert.rejects(
      admission.changeVm("pause", { vm: "web" }),
      (error) =>
        error instanceof BlixardError &&
        error.code === "VM_STATE_CONFLICT" &&
        error.message === "cannot pause VM web: it is stopped" &&
        error.hint?.includes("blixard vm start web") === true,
    );
    await report(intent.id, "running");
    await assert.rejects(admission.changeVm("resume", { vm: "web" }), {
      message: "cannot resume VM web: it is running",
    });
    const paused = await admission.changeVm("pause", { vm: "web", operationId: "op-p" });
    assert.equal(paused.intent.desiredState, "paused");
  });

  test("resumes a suspended VM; `fromDisk` works only for those", async (t) => {
    const { admission, report } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await assert.rejects(admission.changeVm("suspend", { vm: "web" }), { code: "VM_STATE_CONFLICT" });
    await report(intent.id, "running");
    assert.equal((await admission.changeVm("suspend", { vm: "web" })).intent.desiredState, "stopped");
    await report(intent.id, "stopped");
    const resumed = await admission.changeVm("resume", { vm: "web", fromDisk: true });
    assert.equal(resumed.intent.desiredState, "running");
    await report(intent.id, "running");
    await admission.changeVm("pause", { vm: "web" });
    await report(intent.id, "paused");
    await assert.rejects(admission.changeVm("resume", { vm: "web", fromDisk: true }), { code: "VM_STATE_CONFLICT" });
  });

  test("resumes a suspended VM from its memory however often it was stopped again", async (t) => {
    const { admission, report } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await report(intent.id, "running");
    await admission.changeVm("suspend", { vm: "web" });
    await report(intent.id, "stopped", "suspended");
    for (let stops = 0; stops < MAXIMUM_OPERATIONS; stops++) await admission.changeVm("stop", { vm: "web" });
    const resumed = await admission.changeVm("resume", { vm: "web", fromDisk: true });
    assert.equal(resumed.intent.desiredState, "running");
    await report(intent.id, "running");
    await admission.changeVm("suspend", { vm: "web" });
    await admission.changeVm("stop", { vm: "web" });
    await report(intent.id, "stopped", "stop_requested");
    await assert.rejects(admission.changeVm("resume", { vm: "web", fromDisk: true }), { code: "VM_STATE_CONFLICT" });
  });

  test("suspends a VM again without an effect, but does not pause it", async (t) => {
    const { admission, report } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await report(intent.id, "running");
    await admission.changeVm("suspend", { vm: "web" });
    assert.equal((await admission.changeVm("suspend", { vm: "web" })).intent.desiredState, "stopped");
    await report(intent.id, "stopped", "suspended");
    await admission.changeVm("suspend", { vm: "web" });
    await assert.rejects(admission.changeVm("pause", { vm: "web" }), { code: "VM_STATE_CONFLICT" });
    const resumed = await admission.changeVm("resume", { vm: "web", fromDisk: true });
    assert.equal(resumed.intent.desiredState, "running");
  });

  test("treats a VM as suspended if it was stopped after it failed to continue", async (t) => {
    const { admission, report } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await report(intent.id, "running");
    await admission.changeVm("suspend", { vm: "web" });
    for (const kind of ["resume", "suspend"] as const) {
      await admission.changeVm("start", { vm: "web" });
      await report(intent.id, "failed");
      await admission.changeVm("stop", { vm: "web" });
      await report(intent.id, "stopped", "suspended");
      await admission.changeVm(kind, { vm: "web", fromDisk: true });
    }
    await admission.changeVm("resume", { vm: "web" });
    await report(intent.id, "running");
    await admission.changeVm("stop", { vm: "web" });
    await assert.rejects(admission.changeVm("suspend", { vm: "web" }), { code: "VM_STATE_CONFLICT" });
  });

  test("returns the first response to a retry, whatever state the VM has by then", async (t) => {
    const { admission, report } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await report(intent.id, "running");
    const first = await admission.changeVm("pause", { vm: "web", operationId: "op-p" });
    await report(intent.id, "failed");
    const again = await admission.changeVm("pause", { vm: intent.id, operationId: "op-p" });
    assert.equal(again.intent.generation, first.intent.generation);
  });

  test("returns the first response to a retry, although the VM and its template were deleted since", async (t) => {
    const { admission, cache, images, store } = await createBench(t);
    const guest = { machine: aSavedMachine(), bootMs: 1, fromImage: false, spec: aSpec() };
    await images.create(anImage({ name: "warm", guest }));
    const request = { name: "web", spec: {}, template: "warm", operationId: "op-t" };
    const first = await admission.createVm(request);
    const vms = createTestVms(store);
    const stored = await vms.get(first.intent.id);
    assert.ok(stored !== undefined);
    await removeVm(store, await takeOffice(store), stored);
    const deleted = await images.delete({ project: "default", name: "warm", operationId: "op-d", timeMs: 1 });
    await cache.waitForRevision(deleted.revision);

    assert.equal((await admission.createVm(request)).intent.id, first.intent.id);
    await assert.rejects(admission.createVm({ ...request, operationId: "op-u" }), {
      code: "IMAGE_NOT_FOUND",
      message: "there is no template warm",
    });
  });

  test("creates a VM from a template that this node's copy of the store does not contain yet", async (t) => {
    const { admission, cache, images } = await createBench(t);
    await cache.stop();
    const guest = { machine: aSavedMachine(), bootMs: 1, fromImage: false, spec: aSpec({ vcpus: 3 }) };
    await images.create(anImage({ name: "warm", guest }));
    const { intent } = await admission.createVm({ name: "web", spec: {}, template: "warm" });
    assert.deepEqual([intent.spec.image, intent.spec.vcpus], ["warm", 3]);
  });

  test("accepts only a deletion for a VM that is being deleted", async (t) => {
    const { admission } = await createBench(t);
    await admission.createVm({ name: "web", spec: demo });
    await admission.changeVm("delete", { vm: "web" });
    await admission.changeVm("delete", { vm: "web" });
    for (const kind of ["start", "stop", "restart", "pause", "resume"] as const) {
      await assert.rejects(admission.changeVm(kind, { vm: "web" }), (error) => {
        assert.ok(error instanceof BlixardError && error.code === "VM_STATE_CONFLICT");
        assert.equal(error.message, `cannot ${kind} VM web: it is being deleted`);
        assert.ok(error.hint !== undefined);
        return true;
      });
    }
  });

  test("stores the trace context of the call with the VM and with each operation", async (t) => {
    const { admission, telemetry } = await createBench(t);
    const { tracing } = telemetry;
    const call = { attributes: { "blixard.cli.command": "test" } };
    const vm = await tracing.span(cliCommand, call, () => admission.createVm({ name: "web", spec: demo }));
    const stopped = await tracing.span(cliCommand, call, () => admission.changeVm("stop", { vm: "web", force: true }));
    const [create, stop] = telemetry.spansNamed("cli.command");
    assert.equal(vm.intent.origin?.spanId, create?.spanId);
    assert.equal(stopped.intent.operations[0]?.trace?.spanId, stop?.spanId);
    assert.equal(stopped.intent.force, true);
    assert.deepEqual(
      telemetry.spansNamed("vm.admit").map((span) => span.parentSpanId),
      [create?.spanId, stop?.spanId],
    );
  });

  test("cordons an existing node", async (t) => {
    const { admission, nodes, cache } = await createBench(t);
    await assert.rejects(admission.setNodeCordoned({ node: "node-1", cordoned: true }), { code: "NODE_NOT_FOUND" });
    const session = await nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 15_000 });
    await cache.waitForRevision(session.revision);
    assert.equal((await admission.setNodeCordoned({ node: "node-1", cordoned: true })).cordoned, true);
    assert.equal((await admission.setNodeCordoned({ node: "node-1", cordoned: false })).cordoned, false);
  });
});

test("a node that has just returned is not removed, because its guests would run twice", async (t) => {
  const { admission, cache, nodes, store } = await createBench(t);
  const arrive = () => nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 15_000 });
  await store.revokeLease((await arrive()).leaseId);
  await cache.waitForRevision((await store.range(STORE_PREFIX)).revision);
  // From now on, this server does not see the node.
  await cache.stop();
  await arrive();
  await assert.rejects(admission.removeNode({ node: "node-1", force: true }), { code: "STORE_CONFLICT" });
});

describe("an update of a VM", () => {
  test("changes the settings of a stopped VM, and labels at any time", async (t) => {
    const { admission, cache, nodes, report } = await createBench(t);
    await nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 15_000 });
    const { intent } = await admission.createVm({ name: "web", spec: { ...demo, labels: { tier: "front" } } });
    await report(intent.id, "running");
    const update = (spec: VmSpecInput, removedLabels: readonly string[] = []) =>
      admission.updateVm({ vm: "web", spec, removedLabels });

    const labels = [update({ labels: { owner: "ada" } }), update({ labels: { zone: "a" } }), update({}, ["tier"])];
    await Promise.all(labels);
    assert.deepEqual(cache.snapshot().findVm("web")?.intent.spec.labels, { owner: "ada", zone: "a" });
    await assert.rejects(update({}, ["teir"]), { field: "removedLabels", hint: "It has owner, zone." });

    await admission.changeVm("stop", { vm: "web" });
    await report(intent.id, "stopped");
    const { generation } = (await update({ memoryBytes: 512 * 1024 ** 2 })).intent;
    assert.equal(generation, 2, "the node must not start the VM because of this");
    const { spec } = (await admission.changeVm("start", { vm: "web" })).intent;
    assert.deepEqual([spec.memoryBytes, spec.vcpus, spec.labels["owner"]], [512 * 1024 ** 2, 1, "ada"]);
  });

  test("is refused if a node got the VM just now, because it would run with other settings than it has", async (t) => {
    const { admission, cache, place } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    // From now on, this server does not see what the leader does.
    await cache.stop();
    await place(intent.id);
    const update = admission.updateVm({ vm: "web", spec: { onNodeLoss: "hold" }, removedLabels: [] });
    await assert.rejects(update, { code: "STORE_CONFLICT" });
  });

  test("is refused if the VM could not start again with it, and says why", async (t) => {
    const { admission, nodes, report } = await createBench(t);
    await nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 15_000 });
    const web = { ...demo, vcpus: 4, labels: { app: "web" }, antiAffinity: ["app=web"] };
    for (const [name, spec] of Object.entries({ web, proxy: { ...demo, vcpus: 3 } })) {
      const { intent } = await admission.createVm({ name, spec, stopped: true });
      await report(intent.id, "stopped");
    }
    const update = (spec: VmSpecInput) => admission.updateVm({ vm: "web", spec, removedLabels: [] });
    assert.equal((await update({ vcpus: 5 })).intent.spec.vcpus, 5);
    await assert.rejects(
      update({ vcpus: 6 }),
      /node-1 has 5 of 8 vCPUs free, 6 are needed; 1 stopped VM holds 3 \(proxy\)/,
    );
    await assert.rejects(update({ image: "other" }), { code: "IMAGE_NOT_FOUND", field: "spec.image" });
    await assert.rejects(update({}), { code: "INVALID_ARGUMENT", field: "spec" });
  });

  test("never lets a VM start on another node without its snapshots", async (t) => {
    const { admission, nodes, report } = await createBench(t);
    await nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 15_000 });
    const disks = [{ name: "data", sizeBytes: 2 ** 20, kind: "persistent" }];
    const { intent } = await admission.createVm({ name: "db", spec: { ...demo, disks }, stopped: true });
    const update = (spec: VmSpecInput) => admission.updateVm({ vm: "db", spec, removedLabels: [] });
    const elsewhere = { onNodeLoss: "restart", acceptDiskLoss: true } as const;
    await report(intent.id, "stopped", "stop_requested", ["before-upgrade"]);
    await assert.rejects(update(elsewhere), {
      code: "VM_STATE_CONFLICT",
      message: "VM db could start on another node, without its snapshots: before-upgrade",
      hint: /`blixard vm snapshot delete db before-upgrade`/,
    });
    await update({ vcpus: 2 });
    await report(intent.id, "stopped", "stop_requested");
    assert.equal((await update(elsewhere)).intent.spec.onNodeLoss, "restart");
  });

  test("decides a default again, and keeps what the user has chosen", async (t) => {
    const { admission } = await createBench(t);
    const disks = [{ name: "data", sizeBytes: 2 ** 20, kind: "persistent" }];
    const policyAfter = async (vm: string, spec: VmSpecInput) =>
      (await admission.updateVm({ vm, spec, removedLabels: [] })).intent.spec.onNodeLoss;
    await admission.createVm({ name: "default", spec: demo });
    assert.equal(await policyAfter("default", { disks }), "hold");
    assert.equal(await policyAfter("default", { acceptDiskLoss: true }), "restart");
    await admission.createVm({ name: "chosen", spec: { ...demo, disks, onNodeLoss: "hold" } });
    assert.equal(await policyAfter("chosen", { acceptDiskLoss: true }), "hold");
  });

  test("refuses a choice that would not apply", async (t) => {
    const { admission } = await createBench(t);
    const copied = { ...demo, disks: [{ name: "data", sizeBytes: 2 ** 20, kind: "persistent" }], diskCopies: 2 };
    const held = admission.createVm({ name: "db", spec: { ...copied, onNodeLoss: "hold" } });
    await assert.rejects(held, { field: "spec.onNodeLoss" });
    await admission.createVm({ name: "db", spec: copied });
    const update = (spec: VmSpecInput) => admission.updateVm({ vm: "db", spec, removedLabels: [] });
    await assert.rejects(update({ onNodeLoss: "hold" }), { field: "spec.onNodeLoss" });
    await assert.rejects(update({ vcpus: 2, diskCopies: 1 }), { field: "spec.diskCopies" });
  });

  test("adds disks and makes them larger, but never removes data", async (t) => {
    const { admission } = await createBench(t);
    const [data, logs] = [
      { name: "data", sizeBytes: 2 ** 21, kind: "persistent" },
      { name: "logs", sizeBytes: 2 ** 20 },
    ];
    await admission.createVm({ name: "web", spec: { ...demo, disks: [data] }, stopped: true });
    const update = (...disks: readonly VmDiskInput[]) =>
      admission.updateVm({ vm: "web", spec: { disks }, removedLabels: [] });
    await update(logs);
    const { spec } = (await update({ ...data, sizeBytes: 2 ** 22 })).intent;
    assert.deepEqual(
      spec.disks.map(({ name, sizeBytes }) => [name, sizeBytes]),
      [
        ["data", 2 ** 22],
        ["logs", 2 ** 20],
      ],
    );
    await assert.rejects(update(logs, { ...logs, sizeBytes: 2 ** 23 }), { field: "spec.disks[1].name" });
    await assert.rejects(update(data), { field: "spec.disks[0].sizeBytes", hint: "Use at least 4 MiB." });
    await assert.rejects(update({ ...data, kind: "ephemeral" }), { field: "spec.disks[0].kind" });
  });

  test("waits while the node has memory from which the VM could not continue", async (t) => {
    const { admission, nodes, report } = await createBench(t);
    await nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 15_000 });
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await report(intent.id, "running");
    await admission.changeVm("suspend", { vm: "web" });
    await admission.changeVm("resume", { vm: "web" });
    await report(intent.id, "failed");
    await admission.changeVm("stop", { vm: "web" });
    await report(intent.id, "stopped", "suspended");
    await admission.updateVm({ vm: "web", spec: { vcpus: 2 }, removedLabels: [] });
    const vcpusAfter = async (kind: "start" | "restart") =>
      (await admission.changeVm(kind, { vm: "web" })).intent.spec.vcpus;
    assert.equal(await vcpusAfter("start"), 1);
    assert.equal(await vcpusAfter("restart"), 2);
  });

  test("of labels keeps the memory of a suspended VM", async (t) => {
    const { admission, report } = await createBench(t);
    const { intent } = await admission.createVm({ name: "web", spec: demo });
    await report(intent.id, "running");
    await admission.changeVm("suspend", { vm: "web" });
    await report(intent.id, "stopped", "suspended");
    for (let day = 0; day < 20; day++) {
      await admission.updateVm({ vm: "web", spec: { labels: { day: String(day) } }, removedLabels: [] });
    }
    const resumed = await admission.changeVm("resume", { vm: "web", fromDisk: true });
    assert.equal(resumed.intent.desiredState, "running");
  });
});

test("a new VM with two values for one variable is refused, also through the API", async (t) => {
  const { admission } = await createBench(t);
  await assert.rejects(admission.createVm({ name: "web", spec: { ...demo, environment: ["A=1", "B=1", "A=2"] } }), {
    message: 'spec.environment: "A" has two values',
  });
});

test("a reference to a secret is refused wherever the guest would take its text for the password", async (t) => {
  const { admission } = await createBench(t);
  for (const [settings, message] of [
    [{ environment: ["URL=postgres://shop:${secret:DB_PASSWORD}@db"] }, /URL does not name a secret/],
    [{ environment: ["db/url=${secret:db}"] }, /cannot have a secret/],
    [{ command: ["redis-server", "--requirepass", "${secret:db}"] }, /^spec.command: it names a secret/],
  ] as const) {
    await assert.rejects(admission.createVm({ name: "web", spec: { ...demo, ...settings } }), { message });
  }
});
