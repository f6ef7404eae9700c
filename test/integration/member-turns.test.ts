/** When a member of a service may be stopped, and how. The tests give the nodes' reports and the leader's verdicts. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { planAssignments } from "#model/vm/vm-assignments.ts";
import { GUEST_SENT } from "#model/vm/vm-migration.ts";
import { vmKey } from "#store/kv/keys.ts";
import { vmIntentCodec } from "#store/records/codecs.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { vmTable } from "#test/support/apply-scene.ts";
import { prepare, prepareShop } from "#test/support/network-api.ts";
import { aPlacement, primaryAssignment } from "#test/support/placement-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";

async function prepareService(context: TestContext) {
  const scene = await prepare(context);
  const { api, succeed, vmOf, run } = scene;
  await succeed("network create shop");
  await succeed("service create web --network shop --select app=web --port 80 --check tcp");
  const serviceId = api.cache.snapshot().object(serviceKind, "default", "web")?.metadata.id ?? assert.fail();
  const path = join(api.directory, "shop.toml");
  const common = ['image = "demo"', 'network = "shop"', 'labels = { app = "web" }'];
  const declare = (memory: string, ...names: readonly string[]) =>
    writeFile(path, names.map((name) => vmTable(name, ...common, `memory = "${memory}"`)).join(""));
  function report(name: string, isPassing: boolean): Promise<void> {
    const { generation: observedGeneration, restartGeneration: observedRestartGeneration } = vmOf(name).intent;
    const checks = [{ serviceId, serviceName: "web", isPassing, message: isPassing ? "" : "status 503", timeMs: 1 }];
    return run(name, "node-1", { observedGeneration, observedRestartGeneration, checks });
  }
  await declare("128MiB", "a", "b");
  await succeed(`apply -f ${path}`);
  for (const name of ["a", "b"]) await report(name, true);
  return { ...scene, declare, report, apply: `apply -f ${path}` };
}

test("apply --restart stops at a VM that fails its check, also in a second run", async (context) => {
  const { api, succeed, fail, vmOf, declare, report, apply } = await prepareService(context);
  async function endRelease(name: string): Promise<void> {
    const intent = { ...vmOf(name).intent, release: undefined };
    await api.store.transact({ compare: [], success: [putRecord(vmKey(intent.id), vmIntentCodec, intent)] });
    await waitFor(`the end of the release of ${name}`, () => vmOf(name).intent.release === undefined);
  }
  async function restarts(name: string, isPassing: boolean): Promise<void> {
    await waitFor(`the restart of ${name}`, () => vmOf(name).intent.restartGeneration === 1);
    await report(name, isPassing);
  }
  await declare("160MiB", "a", "b");
  const line = `${apply} --restart --timeout 5s`;
  await Promise.all([fail(line), restarts("a", false)]);
  assert.match(await fail(line), /a is not serving after 5s: the check of service web fails: status 503/);
  await endRelease("a");
  assert.match(await fail(line), /service web does not use a, because its check fails: status 503/);
  assert.equal(vmOf("b").intent.restartGeneration, 0);
  await report("a", true);
  await Promise.all([succeed(`${apply} --restart`), restarts("b", true).then(() => endRelease("b"))]);
});

test("apply --prune keeps the old VMs while their successor fails its check", async (context) => {
  const { succeed, fail, vmOf, declare, report, apply } = await prepareService(context);
  await declare("128MiB", "c");
  await succeed(apply);
  await report("c", false);
  assert.match(await fail(`${apply} --prune --wait --timeout 5s`), /service web does not use c/);
  assert.equal(vmOf("a").intent.desiredState, "running");
});

test("a member stays in its service while its guest is between two nodes", async (context) => {
  const { succeed, run } = await prepareShop(context);
  await succeed("service create web --network shop --select app=web --port 80");
  await run("web-1", "node-1", { state: "paused", reason: GUEST_SENT });
  assert.match(await succeed("service list"), /1 of 1/);
  await run("web-1", "node-1", { state: "paused", reason: "disk_full" });
  assert.match(await succeed("service list"), /0 of 1/);
});

test("apply --prune keeps a service until the new VMs of the next one pass their checks", async (context) => {
  const { api, succeed, fail, vmOf, run } = await prepare(context);
  const path = join(api.directory, "shop.toml");
  function declare(name: string): Promise<void> {
    const service = `[[service]]\nname = "${name}"\nnetwork = "shop"\nselect = "app=${name}"\nport = 80\ncheck = "tcp"\n`;
    return writeFile(
      path,
      service + vmTable(`${name}-vm`, 'image = "demo"', 'network = "shop"', `labels = { app = "${name}" }`),
    );
  }
  await succeed("network create shop");
  await declare("blue");
  await succeed(`apply -f ${path}`);
  const serviceId = api.cache.snapshot().object(serviceKind, "default", "blue")?.metadata.id ?? assert.fail();
  const checks = [{ serviceId, serviceName: "blue", isPassing: true, message: "", timeMs: 1 }];
  await run("blue-vm", "node-1", { observedGeneration: 1, checks });
  await declare("green");
  await succeed(`apply -f ${path}`);
  await run("green-vm", "node-1", { observedGeneration: 1 });
  assert.match(await fail(`apply -f ${path} --prune --wait --timeout 5s`), /service green does not use green-vm/);
  assert.equal(vmOf("blue-vm").intent.desiredState, "running");
});

test("a VM that leaves a drained node is not killed because its last restart was forced", async (context) => {
  const { succeed, vmOf } = await prepareShop(context);
  async function isKilledAfter(verb: string) {
    await succeed(`vm ${verb} db --force`);
    const { intent } = vmOf("db");
    const placement = aPlacement({ vmId: intent.id, nodeId: "node-2", isLeaving: true });
    return planAssignments(intent, placement, new Map([["node-2", primaryAssignment(intent)]])).get("node-2")?.force;
  }
  assert.equal(await isKilledAfter("restart"), false);
  assert.equal(await isKilledAfter("delete"), true);
});
