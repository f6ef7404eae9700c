/** Restores and tests that a new leader or a recovered store finds half done. */
import assert from "node:assert/strict";
import { MEBIBYTE } from "../workload/operation.ts";
import { addTarget } from "./backup-steps.ts";
import { scenario, type Scene, WITH_DISK } from "./scene.ts";

/** The VM `db` has an own disk, the volume `data`, and a backup. */
async function withBackup(scene: Scene) {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { ...WITH_DISK, volumes: ["data"] });
  await backups.make("db");
  return backups;
}

scenario("the restore of a volume that is cancelled between two leaders leaves no file", async (scene) => {
  const backups = await withBackup(scene);
  scene.cluster.targets.durationOf = (work) => (work === "transfer" ? 100_000 : 100);
  const job = await backups.api.restoreBackup({ backup: { name: "db" }, volume: "data", name: "copy" });
  await backups.halfDone(job);
  const writer = scene.machine((await backups.job(job)).restore?.nodeId);
  const others = scene.machines.filter((machine) => machine !== writer);
  for (const machine of others) machine.killDaemon();
  await backups.api.cancelBackupJob({ name: job.id });
  for (const machine of others) machine.start();
  assert.equal(await backups.result(job), "CANCELLED");
  await scene.pass(120_000);
  assert.deepEqual(writer.host.storedDisks(), []);
});
