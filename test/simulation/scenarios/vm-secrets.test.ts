/** Which values of its secrets a VM has, after changes and faults. */
import assert from "node:assert/strict";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { scenario } from "./scene.ts";
import { passwordsIn, secrets, setPassword } from "./secret-steps.ts";

scenario(
  "a VM keeps its value through updates, crashes, moves and a failover, until a user restarts it",
  async (scene) => {
    await setPassword(scene, "create", "first");
    await scene.createVm("web", { secrets });
    await setPassword(scene, "update", "second");
    await scene.vms.updateVm({ vm: "web", spec: { labels: { tier: "front" } } });
    // The leader removes the values that nothing pins.
    await scene.pass(180_000);
    await scene.settle(scene.vms.migrateVm({ vm: "web" }));
    await scene.settle(scene.endGuest("web", "panic"));
    (await scene.machineOf("web")).powerOff();
    await scene.pass(120_000);
    assert.deepEqual(passwordsIn(scene), ["first"]);
    await scene.expectVm("web", { state: "running", pending: { fields: ["secrets"] } });

    await setPassword(scene, "update", "third");
    await scene.change("restart", "web");
    assert.deepEqual(passwordsIn(scene), ["third"]);
    assert.equal((await scene.vm("web")).pending, undefined);

    const remove = () => scene.client(SecretService).deleteSecret({ name: "password" });
    await scene.vms.updateVm({ vm: "web", removedSecrets: ["PASSWORD"] });
    await assert.rejects(remove(), /web/);
    await scene.change("restart", "web");
    await scene.pass(180_000);
    assert.deepEqual(passwordsIn(scene), [""]);
    await remove();
  },
);

scenario("a VM that fails with a new value returns to the earlier one", async (scene) => {
  await setPassword(scene, "create", "right");
  await scene.createVm("web", { secrets });
  await setPassword(scene, "update", "wrong");
  await scene.vms.restartVm({ vm: "web" });
  await scene.until("the new value", () => passwordsIn(scene).includes("wrong"));
  await scene.settle(scene.endGuest("web", "program_failed"));
  assert.deepEqual(passwordsIn(scene), ["right"]);
});

scenario("what a guest could not get, or would leave on a disk, is refused", async (scene) => {
  await assert.rejects(scene.createVm("web", { secrets }), { code: "OBJECT_NOT_FOUND", field: "spec.secrets" });
  await setPassword(scene, "create", "a\0b");
  await assert.rejects(scene.createVm("web", { secrets }), /has a zero byte/);
  await scene.createVm("web", { secrets: { "/run/key": "password" } });
  await assert.rejects(scene.vms.suspendVm({ vm: "web" }), /secrets would be written/);
  await assert.rejects(scene.client(TemplateService).createTemplate({ name: "warm", vm: "web" }), /has secrets/);
  await setPassword(scene, "update", "x".repeat(64 * 1024));
  const many = Object.fromEntries(Array.from({ length: 9 }, (_, index) => [`KEY_${index}`, "password"]));
  await assert.rejects(scene.createVm("large", { secrets: many }), /larger than 512KiB/);
});
