/** A group keeps its members, whatever happens to them. */
import assert from "node:assert/strict";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { createOwnerWrites } from "#control/owner/owner-writes.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { Secret } from "#base/secret.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { createWatchCache } from "#store/cache/watch-cache.ts";
import { leadershipKey } from "#store/kv/keys.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { createMemoryKeyring } from "#test/support/memory-keyring.ts";
import { createTrace } from "#test/support/agent-fixtures.ts";
import { randomUuid } from "../world/daemon.ts";
import { loseQuorum } from "../world/cluster.ts";
import { startWeb } from "./release-steps.ts";
import { scenario, TRACED } from "./scene.ts";

scenario("members come back after any exit, and end with their group", async (scene) => {
  const web = await startWeb(scene);
  for (const cause of ["shutdown", "program_failed", "boot_panic"] as const) {
    const { boots } = scene;
    await scene.settle(scene.endGuest(web.member(1).name, cause));
    assert.equal(scene.boots, boots + 1, cause);
    await web.untilOnly(1);
  }
  const vm = web.member(1).name;
  await assert.rejects(scene.vms.stopVm({ vm }), /it belongs to group web/);
  await assert.rejects(scene.vms.updateVm({ vm, spec: { vcpus: 2 } }), /it belongs to group web/);
  await scene.vms.deleteVm({ vm });
  await web.untilOnly(1);
  assert.deepEqual(web.spread(), [1, 1, 1]);
  await scene.settle(web.groups.deleteGroup({ name: "web" }));
  assert.deepEqual([await scene.vmNames(), scene.holders()], [[], []]);
});

scenario("a group grows at once, and stays spread although one node is much fuller", async (scene) => {
  await scene.createVm("large", { vcpus: 8 });
  const web = await startWeb(scene, { count: 2, canary: {} });
  await web.update({ count: 9 });
  await scene.pass(500);
  assert.deepEqual(web.spread(), [3, 3, 3]);
  await web.untilOnly(1);
  await web.update({ count: 3 });
  await web.untilOnly(1);
  assert.deepEqual(web.spread(), [1, 1, 1]);
  await web.release("good");
  await web.expectSuccess();
  assert.deepEqual(web.spread(), [1, 1, 1]);
});

scenario("a member is in the trace of the command that has added it, and one that heals has its own", async (scene) => {
  const web = await startWeb(scene, { count: 0 });
  const traceOfMember = () => web.members()[0]?.intent.origin?.traceId;
  await web.groups.scaleGroup({ name: "web", count: 1 }, TRACED);
  await web.untilOnly(1, 1);
  assert.equal(traceOfMember(), createTrace.traceId);
  await scene.pass(60_000);
  await scene.settle(scene.vms.deleteVm({ vm: web.member(1).name }));
  await web.untilOnly(1);
  const root = scene.telemetry.spans.find(({ traceId, parentSpanId }) => traceId === traceOfMember() && !parentSpanId);
  assert.equal(root?.name, "group.adjust");
});

scenario("the members of a lost node serve elsewhere, and an outage of the store replaces none", async (scene) => {
  const web = await startWeb(scene);
  const regain = loseQuorum(scene.cluster);
  await scene.pass(60_000);
  regain();
  await scene.pass();
  web.leader.powerOff();
  await scene.pass(60_000);
  await web.untilOnly(1);
  assert.equal(web.reachOf(1), 4);
});

scenario("a group says that a quota holds it back, and grows when the quota does", async (scene) => {
  const web = await startWeb(scene);
  const allow = (maxVms: number) => scene.client(ProjectService).updateProject({ name: "default", spec: { maxVms } });
  await allow(4);
  await scene.settle(web.update({ count: 6 }));
  assert.equal(web.members().length, 4);
  assert.match(web.assigned.problem, /a new member/);
  await scene.settle(allow(6));
  assert.deepEqual([web.members().length, web.assigned.problem], [6, ""]);
});

scenario("members get a new label and a new limit while they run", async (scene) => {
  const web = await startWeb(scene);
  const { boots } = scene;
  await scene.settle(
    web.groups.updateGroup({ name: "web", labels: { tier: "front" }, spec: { vm: { cpuLimit: 0.5 } } }),
  );
  const settings = web
    .members()
    .map(({ intent: { spec, pending, updateCount } }) => [spec.labels["tier"], spec.cpuLimit, pending, updateCount]);
  assert.deepEqual(
    settings,
    Array.from({ length: 3 }, () => ["front", 0.5, undefined, 1]),
  );
  assert.equal(scene.boots, boots);
});

scenario("a write of an earlier pass, for a changed group, or of a deposed leader has no effect", async (scene) => {
  const web = await startWeb(scene);
  const { cluster, telemetry } = scene;
  const { clock } = cluster;
  const { keyFile } = await scene.client(ClusterService).saveClusterKey({});
  const store = createSealingStore(
    cluster.store,
    createMemoryKeyring(() => [new Secret(keyFile)]),
  );
  const cache = createWatchCache({ ...telemetry, store, clock, random: () => 0 });
  await cache.start();
  const writes = createOwnerWrites({
    store,
    cache,
    clock,
    telemetry,
    newOperationId: () => randomUuid(cluster.random),
  });
  const leader = cluster.view().leader(CONTROL_ROLE) ?? assert.fail();
  const term = { ...leader, key: leadershipKey(CONTROL_ROLE), signal: new AbortController().signal };
  const cases: readonly (readonly [string, () => Promise<unknown>])[] = [
    ["STORE_CONFLICT", () => writes.begin(term, "test")],
    ["STORE_CONFLICT", () => web.update({ surge: 2 })],
    ["NOT_LEADER", () => web.leader.stopDaemon()],
  ];
  for (const [code, overtake] of cases) {
    const writerOf = await writes.begin(term, "test");
    const { vms } = writerOf(groupKind, cache.snapshot().object(groupKind, "default", "web") ?? assert.fail());
    await overtake();
    await assert.rejects(vms.createVm({ name: "late", spec: { image: "small" } }), { code });
    await assert.rejects(vms.changeVm("delete", { vm: web.member(1).name }), { code });
  }
});
