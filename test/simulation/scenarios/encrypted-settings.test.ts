/** The store encrypts the variables, commands and user data of VMs, and a recovery deals with that. */
import assert from "node:assert/strict";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { findLoss, recordsWithSecrets } from "#store/secret/change-key.ts";
import { parseKeys } from "#store/secret/keyring.ts";
import { Secret } from "#base/secret.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { saveStore } from "./recovery.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1, servers: 1 };
const MARKER = "swordfish";
const userData = `#cloud-config\npassword: ${MARKER}\n`;
const checks = { readyCommand: `true ${MARKER}`, liveCommand: `true ${MARKER}`, renewCommand: `true ${MARKER}` };
const ofContainer = {
  image: "disk",
  environment: [`PASSWORD=${MARKER}`, `URL=db://${MARKER}`],
  entrypoint: [MARKER],
  command: ["--password", MARKER],
};

async function keysWithMarker(scene: Scene): Promise<readonly string[]> {
  const { entries } = await scene.cluster.store.range(STORE_PREFIX);
  const pieces = await Array.fromAsync(scene.client(ClusterService).saveSnapshot({}), ({ data }) => data);
  const all = [...entries, { key: "the snapshot", value: Buffer.concat(pieces) }];
  return all.filter(({ value }) => Buffer.from(value).includes(MARKER)).map(({ key }) => key);
}

const assignedSpecs = ({ cluster }: Scene) =>
  [...cluster.view().assignmentsOf("node-1").values()].map(({ value }) => value.spec);

scenario("no record and no snapshot has them, and a new key covers them", ONE, async (scene) => {
  await scene.importImage("disk");
  const recover = await saveStore(scene);
  const web = await startWeb(scene, { count: 1 }, { userData, ...checks });
  await web.update({ vm: { commandLine: `program=good ${MARKER}` } });
  await scene.client(JobService).createJob({ name: "report", spec: { vm: ofContainer } });
  await scene.createVm("db", { ...ofContainer, ...WITH_DISK });
  await scene.vms.updateVm({ vm: "db", spec: { environment: [`PENDING=${MARKER}`] } });
  await scene.createVm("base", { userData, commandLine: MARKER, ...checks });
  await scene.client(TemplateService).createTemplate({ name: "warm", vm: "base" });
  await scene.createVm("old", { ...ofContainer, ...WITH_DISK });
  await scene.change("delete", "old");
  assert.deepEqual(await keysWithMarker(scene), []);

  const cluster = scene.client(ClusterService);
  const oldKeys = parseKeys(new Secret((await cluster.saveClusterKey({})).keyFile));
  const { keyId } = await cluster.replaceClusterKey({});
  const allKeys = parseKeys(new Secret((await cluster.saveClusterKey({})).keyFile));
  const lossWith = (keys: typeof oldKeys) => findLoss(recordsWithSecrets(scene.cluster.store), keys);
  assert.deepEqual((await lossWith(new Map([...allKeys].filter(([id]) => id === keyId)))).missingKeyIds, []);
  const { objects } = await lossWith(oldKeys);
  assert.deepEqual(objects.toSorted(), ["VM base", "VM db", "VM old", "group web", "job report", "template warm"]);

  // The node describes its orphans with their settings.
  await recover();
  scene.machine("node-1").start();
  await scene.pass(80_000);
  assert.deepEqual(await keysWithMarker(scene), []);
});

scenario("a recovery with the key keeps them", ONE, async (scene) => {
  await scene.importImage("disk");
  await scene.createVm("db", { ...ofContainer, ...WITH_DISK, userData });
  const before = assignedSpecs(scene);
  await (
    await saveStore(scene)
  )();
  scene.machine("node-1").start();
  await scene.pass(80_000);
  assert.deepEqual(assignedSpecs(scene), before);
  assert.deepEqual(await keysWithMarker(scene), []);
});

scenario("without the key, a guest runs on, and the next one waits for every value", ONE, async (scene) => {
  await scene.importImage("disk");
  const given = { ...ofContainer, userData, liveCommand: "true" };
  const { id } = await scene.createVm("db", { ...given, ...WITH_DISK });
  await scene.createVm("plain");
  const [before] = assignedSpecs(scene).filter(({ image }) => image === "disk");
  await (
    await saveStore(scene)
  )(new Map());
  scene.machine("node-1").start();
  await scene.pass(200_000);
  await scene.expectVm("db", { state: "running" });
  await assert.rejects(scene.vms.restartVm({ vm: "db" }), /has lost the variable PASSWORD, .*the user data/);
  await scene.change("restart", "plain");
  assert.equal(scene.boots, 3);

  await scene.endGuest("db", "crash");
  await scene.pass();
  await scene.expectVm("db", { state: "preparing", reason: "waiting_for_secrets" });
  const [password = "", url = ""] = given.environment;
  await scene.vms.updateVm({ vm: "db", spec: { ...given, environment: [password] } });
  await assert.rejects(scene.vms.restartVm({ vm: "db" }), /has lost the variable URL of VM db/);
  assert.equal(scene.boots, 3);
  await scene.vms.updateVm({ vm: "db", spec: { environment: [url] } });
  await scene.change("restart", "db");
  await scene.expectVm("db", { state: "running" });
  assert.deepEqual(
    assignedSpecs(scene).filter(({ image }) => image === "disk"),
    [before],
  );
  assert.equal(scene.cluster.view().vm(id)?.intent.rootResetTimeMs, undefined, "it keeps its root disk");
});

scenario("without the key, a group keeps its members, and a release brings the values back", ONE, async (scene) => {
  const web = await startWeb(scene, { count: 2 });
  await (
    await saveStore(scene)
  )(new Map());
  scene.machine("node-1").start();
  await scene.pass(200_000);
  await scene.settle(web.update({ count: 3 }));
  assert.deepEqual([scene.boots, scene.machine("node-1").host.guests.size], [2, 2]);
  await web.release("good");
  await web.untilOnly(2);
});
