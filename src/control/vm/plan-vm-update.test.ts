import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { CONTAINER_WORKLOAD } from "#model/image/image.ts";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import { requestFieldName, vmFieldEntries } from "#model/vm/vm-fields.ts";
import { resettableFields } from "#model/vm/vm-update.ts";
import { aRegistration, anImage } from "#test/support/store-fixtures.ts";
import { createBench } from "#test/support/admission-bench.ts";

const demo = { image: "demo" };

describe("an update of a running VM", () => {
  async function withRunningVm(t: Parameters<typeof createBench>[0], spec: VmSpecInput) {
    const bench = await createBench(t);
    const { admission, images, nodes, report } = bench;
    await nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 15_000 });
    const files = anImage().files.map((file) => ({ ...file, role: "disk" as const, virtualSizeBytes: 2 ** 20 }));
    for (const name of ["v1", "v2"]) await images.create(anImage({ name, digest: `sha256:${name}`, files }));
    const { id } = (await admission.createVm({ name: "web", spec })).intent;
    await report(id, "running");
    const update = async (changed: VmSpecInput, replaceRootDisk = false) =>
      (await admission.updateVm({ vm: "web", spec: changed, removedLabels: [], replaceRootDisk })).intent;
    const change = async (kind: "start" | "stop" | "restart") => (await admission.changeVm(kind, { vm: "web" })).intent;
    return { ...bench, id, update, change };
  }

  test("is pending until a user restarts it, and can be taken back", async (t) => {
    const { update, change } = await withRunningVm(t, demo);
    const { spec, pending } = await update({ vcpus: 2, labels: { tier: "front" } });
    assert.deepEqual([spec.vcpus, spec.labels, pending?.spec.vcpus], [1, { tier: "front" }, 2]);
    assert.equal((await change("start")).spec.vcpus, 1, "a start leaves a running guest alone");
    assert.equal((await update({ vcpus: 1 })).pending, undefined);
    await update({ vcpus: 3 });
    const restarted = await change("restart");
    assert.deepEqual([restarted.spec.vcpus, restarted.pending], [3, undefined]);
  });

  test("returns settings to their defaults, and removes variables", async (t) => {
    const own = { vcpus: 2, aliases: ["www"], antiAffinity: ["app=web"], bootTimeoutMs: 5_000 };
    const { admission, images, update } = await withRunningVm(t, { ...demo, ...own });
    await images.create(anImage({ name: "app", commandLine: CONTAINER_WORKLOAD }));
    await update({ image: "app", environment: ["A=1", "B=2"] });
    const reset = async (resetFields: readonly string[], spec: VmSpecInput = {}) =>
      (await admission.updateVm({ vm: "web", spec, removedLabels: [], resetFields })).intent;

    const { spec, pending } = await reset(["aliases", "antiAffinity", "bootTimeout", "environment.A"]);
    assert.deepEqual([spec.aliases, spec.antiAffinity, spec.bootTimeoutMs], [[], [], 5_000]);
    assert.deepEqual([pending?.spec.bootTimeoutMs, pending?.spec.environment, pending?.spec.vcpus], [0, ["B=2"], 2]);
    assert.deepEqual((await reset(["environment"], { environment: ["C=3"] })).pending?.spec.environment, ["C=3"]);
    for (const field of ["image", "disks", "volumes", "diskCopies", "environment.A", "nothing"])
      await assert.rejects(reset([field]), { code: "INVALID_ARGUMENT", field: "resetFields" }, field);

    const untouched = (await admission.createVm({ name: "plain", spec: { image: "app" } })).intent;
    assert.deepEqual((await reset(resettableFields.map(requestFieldName))).pending?.spec, untouched.spec);
  });

  test("ends the old guest also if its node never sees the stop before a start", async (t) => {
    const { update, change } = await withRunningVm(t, demo);
    await update({ vcpus: 2 });
    await change("stop");
    const { spec, restartGeneration } = await change("start");
    assert.deepEqual([spec.vcpus, restartGeneration], [2, 1]);
  });

  test("lets it start elsewhere only after its node has confirmed that the guest has ended", async (t) => {
    const { id, update, change, report } = await withRunningVm(t, { ...demo, onNodeLoss: "hold" });
    await update({ onNodeLoss: "restart" });
    await assert.rejects(change("restart"), { hint: /blixard vm stop web --wait/ });
    await change("stop");
    await assert.rejects(change("start"), { code: "VM_STATE_CONFLICT" });
    await report(id, "stopped");
    assert.equal((await change("start")).spec.onNodeLoss, "restart");
  });

  test("replaces a persistent root disk only with consent, and keeps both images until the release ends", async (t) => {
    const { id, images, update, change } = await withRunningVm(t, { image: "v1" });
    await assert.rejects(update({ image: "v2" }), { code: "DISK_WOULD_BE_LOST", hint: /--replace-root-disk/ });
    await assert.rejects(update({ userData: "#!/bin/sh" }), { code: "DISK_WOULD_BE_LOST", field: "spec.userData" });
    await update({ image: "v2" }, true);
    assert.equal((await update({ vcpus: 2 })).rootResetTimeMs, undefined);
    assert.deepEqual([await images.users("v1"), await images.users("v2")], [[id], [id]]);
    const { imageDigest, rootResetTimeMs = 0 } = await change("restart");
    assert.deepEqual([imageDigest, rootResetTimeMs > 0], ["sha256:v2", true]);
    assert.deepEqual(await images.users("v1"), [id]);
    await change("stop");
    assert.deepEqual([await images.users("v1"), await images.users("v2")], [[], [id]]);
  });

  test("needs no consent for an ephemeral root disk, and makes a first root disk persistent", async (t) => {
    const ephemeral = await withRunningVm(t, { image: "v1", rootDisk: "ephemeral" });
    assert.equal((await ephemeral.update({ image: "v2" })).pending?.spec.rootDisk, "ephemeral");
    const { pending } = await (await withRunningVm(t, demo)).update({ image: "v1" });
    assert.deepEqual([pending?.spec.rootDisk, pending?.spec.onNodeLoss], ["persistent", "hold"]);
  });

  test("gives a VM with snapshots a new root disk, and says beforehand that they lose the old one", async (t) => {
    const { id, update, change, report } = await withRunningVm(t, { image: "v1" });
    await report(id, "running", "guest_ready", ["monday"]);
    await assert.rejects(update({ image: "v2" }), {
      hint: /declares with VOLUME\. Its snapshots keep only their other disks/,
    });
    await update({ image: "v2" }, true);
    assert.equal((await change("restart")).imageDigest, "sha256:v2");
  });
});

test("every field of a VM says what a change costs", () => {
  const silent = vmFieldEntries.filter(([, { change }]) => change === undefined).map(([name]) => name);
  assert.deepEqual(silent, []);
});
