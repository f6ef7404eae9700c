/** A VM with a fixed address comes back from the trash and from a backup. */
import assert from "node:assert/strict";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { addTarget } from "./backup-steps.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const ADDRESS = "10.9.0.5";
const FIXED = {
  ...WITH_DISK,
  network: { kind: { case: "private", value: { network: "shop", address: ADDRESS } } },
} as const;

async function createDatabase(scene: Scene): Promise<void> {
  await scene.client(NetworkService).createNetwork({ name: "shop", spec: { range: "10.9.0.0/16" } });
  await scene.createVm("db", FIXED);
}

const addressOf = async (scene: Scene, vm: string) => (await scene.vm(vm)).address;

scenario(
  "a VM from the trash has its fixed address, or says that its successor has it",
  { nodes: 1 },
  async (scene) => {
    const restore = async () => (await scene.settle(scene.client(TrashService).restoreFromTrash({ item: "db" }))).item;
    await createDatabase(scene);
    await scene.change("delete", "db");
    assert.equal((await restore())?.droppedAddress, "");
    assert.equal(await addressOf(scene, "db"), ADDRESS);
    await scene.change("delete", "db");
    await scene.createVm("next", FIXED);
    assert.equal((await restore())?.droppedAddress, ADDRESS);
    assert.notEqual(await addressOf(scene, "db"), ADDRESS);
  },
);

scenario(
  "a backup is restored with its fixed address, but never with that of another VM",
  { nodes: 1 },
  async (scene) => {
    const backups = await addTarget(scene);
    const restore = async (name: string) => scene.settle(backups.result(await backups.restore("db", name)));
    await createDatabase(scene);
    await backups.make("db");
    assert.equal(await restore("beside"), "succeeded");
    assert.notEqual(await addressOf(scene, "beside"), ADDRESS);
    await scene.change("delete", "db");
    assert.equal(await restore("again"), "succeeded");
    assert.equal(await addressOf(scene, "again"), ADDRESS);
    await assert.rejects(restore("twice"), /already used by VM again/);
  },
);
