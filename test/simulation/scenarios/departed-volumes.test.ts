/** A volume that has left a VM, or has never arrived, has no effect on that VM any more. */
import { MEBIBYTE } from "../workload/operation.ts";
import { addTarget } from "./backup-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const FAILOVER_MS = 90_000;

const createVolume = (scene: Scene) =>
  scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
const detach = (scene: Scene) => scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["data"] }));

scenario("a stopped VM can be backed up after it has failed over and given a volume up", async (scene) => {
  const backups = await addTarget(scene);
  await createVolume(scene);
  const { first } = await scene.createCopiedVm({ volumes: ["data"] });
  await scene.change("stop", "db");
  first.powerOff();
  await scene.pass(FAILOVER_MS);
  await detach(scene);
  await backups.make("db");
});
