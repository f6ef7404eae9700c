/** A container image with an ephemeral root disk boots with the image's files. */
import assert from "node:assert/strict";
import { RootDisk } from "#gen/api/blixard/v1/vm_pb.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { scenario, WITH_DISK } from "./scene.ts";

const CONTAINER = { image: "disk", rootDisk: RootDisk.EPHEMERAL };

scenario("each boot has a fresh root disk, and a guest that continues keeps its own", async (scene) => {
  await scene.importImage("disk");
  await scene.createVm("app", { ...CONTAINER, ...WITH_DISK });
  await scene.change("suspend", "app");
  await scene.change("resume", "app");
  assert.notEqual(scene.foundOn("root"), EMPTY);
  await scene.settle(scene.vms.migrateVm({ vm: "app" }));
  assert.notEqual(scene.foundOn("root"), EMPTY);

  await scene.change("restart", "app");
  assert.deepEqual([scene.boots, scene.foundOn("root")], [2, EMPTY]);
  await scene.settle(scene.endGuest("app", "program_failed"));
  assert.deepEqual([scene.boots, scene.foundOn("root")], [3, EMPTY]);
  assert.notEqual(scene.foundOn("own"), EMPTY);
});

scenario(
  "with two copies, the root disk is fresh after a restart and a failover, and the volume is not",
  async (scene) => {
    await scene.importImage("disk");
    await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
    await scene.createVm("app", { ...CONTAINER, volumes: ["data"] });
    await scene.change("restart", "app");
    assert.deepEqual([scene.boots, scene.foundOn("root")], [2, EMPTY]);
    assert.equal((await scene.vm("app")).diskCopy?.state, "complete");

    (await scene.machineOf("app")).powerOff();
    await scene.until("the failover", () => scene.boots === 3);
    assert.equal(scene.foundOn("root"), EMPTY);
    assert.notEqual(scene.foundOn("data"), EMPTY);
  },
);
