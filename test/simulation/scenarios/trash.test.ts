/** VMs come back from the trash after they were deleted or forgotten at an awkward moment. */
import assert from "node:assert/strict";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import type { Request } from "../workload/calls.ts";
import { importRequests } from "../workload/object-operations.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { adoptOrphan, listItems, passDay, restoreFromTrash, saveStore } from "./recovery.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1 };

async function createVmWithVolume(scene: Scene): Promise<void> {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
}

scenario("an orphan that was about to move is restored on the node of its guest", { servers: 1 }, async (scene) => {
  const server = scene.machine("node-1");
  for (const node of ["node-1", "node-2"]) await scene.nodes.cordonNode({ node });
  const recover = await saveStore(scene, [server]);
  await scene.createVm("db", WITH_DISK);
  await scene.nodes.uncordonNode({ node: "node-2" });
  await scene.vms.migrateVm({ vm: "db" });
  await scene.until("the machine for the guest", () => scene.machine("node-2").host.guests.size > 0);
  await recover();
  server.start();
  await scene.pass(80_000);
  await adoptOrphan(scene, "db");
  await scene.expectVm("db", { state: "running", nodeId: "node-3" });
  assert.equal(scene.machine("node-2").host.guests.size, 0);
});

scenario("a stopped orphan is not restored from the disks of a move that has failed", { nodes: 2 }, async (scene) => {
  const recover = await saveStore(scene);
  const first = scene.machine((await scene.createVm("db", WITH_DISK)).nodeId);
  const second = scene.otherThan(first);
  await scene.vms.migrateVm({ vm: "db" });
  await scene.until("the machine for the guest", () => second.host.guests.size > 0);
  second.powerOff();
  await scene.pass(60_000);
  await scene.change("stop", "db");
  await recover();
  second.start();
  await scene.pass(5000);
  first.start();
  await scene.pass(80_000);
  await adoptOrphan(scene, "db");
  await scene.expectVm("db", { nodeId: first.id });
});

scenario("a suspended VM boots after a restore, because its volume has left it meanwhile", ONE, async (scene) => {
  await createVmWithVolume(scene);
  await scene.change("suspend", "db");
  await scene.change("delete", "db");
  await scene.createVm("other", { volumes: ["data"] });
  await scene.change("delete", "other");
  await restoreFromTrash(scene, "db");
  const { boots } = scene;
  await scene.change("start", "db");
  assert.equal(scene.boots, boots + 1);
});

scenario("a VM that is still suspended after a restore keeps its settings, and can resume", ONE, async (scene) => {
  const { spec } = await scene.createVm("db", WITH_DISK);
  await scene.change("suspend", "db");
  await scene.change("delete", "db");
  await restoreFromTrash(scene, "db");
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { memoryBytes: spec.memoryBytes * 2n } }));
  await scene.expectVm("db", { reason: "suspended", spec: { memoryBytes: spec.memoryBytes } });
  await scene.change("resume", "db");
  await scene.expectVm("db", { state: "running" });
});

scenario("a store from the middle of a deletion keeps disks that were restored since", ONE, async (scene) => {
  await createVmWithVolume(scene);
  await scene.vms.deleteVm({ vm: "db" });
  const recover = await saveStore(scene);
  await scene.pass();
  await restoreFromTrash(scene, "db");
  await scene.change("start", "db");
  await scene.change("stop", "db");
  await recover();
  for (const machine of scene.machines) machine.start();
  await passDay(scene);
  assert.partialDeepStrictEqual(await listItems(scene, "found"), [{ name: "db" }]);
});

scenario("a VM that is restored onto a damaged copy does not start from it", async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const { first, second } = await scene.createCopiedVm({ volumes: ["data"], diskCopies: 1 });
  await scene.change("stop", "db");
  await scene.change("delete", "db");
  await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
  first.powerOff();
  await scene.pass(60_000);
  await scene.settle(scene.nodes.removeNode({ node: first.id, force: true }));
  for (const disk of second.host.storedDisks()) if (disk.path.endsWith("/own")) disk.corrupt();
  scene.data.acceptDamage();
  // The node learns of the restore and of the start at once, so the copy is still idle.
  second.killDaemon();
  await scene.client(TrashService).restoreFromTrash({ item: "db" });
  await scene.vms.startVm({ vm: "db" });
  second.start();
  await scene.pass();
  await scene.expectVm("db", { state: "failed", reason: "copy_unusable", nodeId: second.id });
});

scenario("a restored VM starts with the settings that were pending", ONE, async (scene) => {
  await createVmWithVolume(scene);
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { vcpus: 2 } }));
  await scene.change("delete", "db");
  await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
  await restoreFromTrash(scene, "db");
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", spec: { vcpus: 2 } });
});

scenario("a restore does not need a pending image, and says that it drops those settings", ONE, async (scene) => {
  const images = scene.client(ImageService);
  await images.importImage(ReadableStream.from(importRequests("disk", "default")));
  await scene.createVm("db", WITH_DISK);
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { image: "disk" } }));
  await scene.change("delete", "db");
  await images.deleteImage({ name: "disk" });
  const { item } = await scene.settle(scene.client(TrashService).restoreFromTrash({ item: "db" }));
  assert.partialDeepStrictEqual(item, { droppedPendingSettings: true });
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", spec: { image: "small" } });
});

scenario("a file still owns what is restored, unless that gets another name", ONE, async (scene) => {
  const messages: Request<typeof ApplyService.method.apply>[] = [
    { message: { case: "header", value: { name: "shop.toml", set: "shop" } } },
    {
      message: {
        case: "declarations",
        value: {
          items: [
            { name: "db", content: { case: "vm", value: { spec: { image: "small", ...WITH_DISK } } } },
            {
              name: "data",
              content: { case: "object", value: { kind: "volume", spec: { sizeBytes: String(MEBIBYTE) } } },
            },
          ],
        },
      },
    },
  ];
  await scene.settle(scene.client(ApplyService).apply(ReadableStream.from(messages)));
  await scene.createVm("writer", { volumes: ["data"] });
  await scene.purge("writer");
  for (const [suffix, owner] of [
    ["", "set shop"],
    ["-old", ""],
  ]) {
    await scene.change("delete", "db");
    await scene.settle(scene.volumes.deleteVolume({ name: "data" }));
    for (const name of ["db", "data"]) await restoreFromTrash(scene, name, name + suffix);
    const restored = [await scene.vm(`db${suffix}`), await scene.volumes.getVolume({ name: `data${suffix}` })];
    assert.deepEqual(
      restored.map(({ metadata }) => metadata?.appliedFrom),
      [owner, owner],
    );
  }
});
