/** The simulator's daemons and machines, in real time and with a real etcd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { play, type Scene } from "#test/simulation/scenarios/scene.ts";
import type { Scheduler } from "#test/simulation/world/scheduler.ts";
import { startTestEtcd, type TestEtcd } from "#test/support/etcd.ts";
import { waitFor } from "#test/support/wait-for.ts";

/** Its time stops with the end of its work, as simulated time does. */
function createRealScheduler(): Scheduler {
  let isRunning = true;
  return {
    get nowMs() {
      return performance.now();
    },
    after(delayMs, run) {
      const timer = setTimeout(() => isRunning && run(), delayMs).unref();
      return { cancel: () => clearTimeout(timer) };
    },
    run(work) {
      isRunning = true;
      return work.finally(() => (isRunning = false));
    },
  };
}

function playWith(etcd: TestEtcd, nodes: number, story: (scene: Scene) => Promise<void>): Promise<void> {
  const store = Object.assign(etcd.store(), { restartLeases: () => assert.fail("etcd does this by itself") });
  return play({ nodes, store, scheduler: createRealScheduler() }, story);
}

function waitForRunning(scene: Scene, count: number, among: readonly string[]): Promise<readonly string[]> {
  return waitFor(`${count} running VMs`, async () => {
    const { vms } = await scene.vms.listVms({ filter: { states: [VmState.RUNNING] } });
    const names = vms.map(({ name }) => name).filter((name) => among.includes(name));
    return names.length === count ? names : undefined;
  });
}

test("VMs are created, changed and deleted with a real etcd that is killed meanwhile, and nothing is left", async () => {
  await using etcd = await startTestEtcd();
  await playWith(etcd, 1, async (scene) => {
    const lastingKeys = async () => (await scene.storeKeysWith("")).filter((key) => !/\/operations\//.test(key));
    const before = await lastingKeys();
    const names = Array.from({ length: 20 }, (_, index) => `vm-${index}`);
    await Promise.all(names.map((name) => scene.vms.createVm({ name, spec: { image: "small", vcpus: 2 } })));
    const placedFirst = await waitForRunning(scene, 8, names);
    const waiting = names.filter((name) => !placedFirst.includes(name));
    await scene.expectVm(waiting[0] ?? "", { reason: "insufficient_vcpus" });

    const pid = etcd.supervisor.pid;
    assert.ok(pid !== undefined);
    process.kill(pid, "SIGKILL");
    await waitFor("etcd to be back", () => etcd.supervisor.pid !== undefined && etcd.supervisor.pid !== pid);
    for (const vm of placedFirst)
      await waitFor(`the deletion of ${vm}`, () => succeeds(scene.vms.deleteVm({ vm, operationId: `delete-${vm}` })));
    await waitForRunning(scene, 8, waiting);
    for (const vm of waiting) await scene.vms.deleteVm({ vm });
    await waitFor("all VMs to be gone", async () => (await scene.vmNames()).length === 0);
    assert.deepEqual(await lastingKeys(), before);
    assert.deepEqual(scene.machine("node-1").daemon?.agent.vms, []);
  });
});

test("when the leader stops, another node places waiting VMs and leaves running ones alone", async () => {
  await using etcd = await startTestEtcd();
  await playWith(etcd, 2, async (scene) => {
    const findLeader = () => scene.cluster.view().leader("control")?.nodeId;
    const first = scene.machine(await waitFor("a leader", findLeader));
    const second = scene.otherThan(first);
    await scene.nodes.cordonNode({ node: second.id });
    await scene.vms.createVm({ name: "web", spec: { image: "small" } });
    await waitForRunning(scene, 1, ["web"]);
    await scene.nodes.uncordonNode({ node: second.id });
    await first.stopDaemon();
    await waitFor("the second to lead", () => findLeader() === second.id);
    await scene.vms.createVm({ name: "api", spec: { image: "small" } });
    await waitForRunning(scene, 1, ["api"]);
    await scene.expectVm("api", { nodeId: second.id });
    await scene.expectVm("web", { nodeId: first.id });
  });
});
