/** A store that is lost or restored, over an agent whose machines go on running. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { describe, test } from "node:test";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { placementKey, STORE_PREFIX } from "#store/kv/keys.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { restoreSnapshot, writeSnapshot } from "#store/snapshot-file.ts";
import { placementCodec } from "#store/records/placement-codec.ts";
import { createFakeHost, type FakeHost } from "#test/simulation/support/fake-host.ts";
import { createLife } from "#test/simulation/support/life.ts";
import { createSimulatedNode, type SimulatedNode } from "#test/simulation/support/simulated-node.ts";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { explainVm } from "../explain/explain-vm.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createSeededRandom } from "#test/support/seeded-random.ts";
import { anImage } from "#test/support/store-fixtures.ts";

interface Scene {
  readonly clock: ManualClock;
  readonly host: FakeHost;
  /** A daemon on this host, with this store. */
  start(store: KeyValueStore, nodeId?: string): Promise<SimulatedNode>;
  stop(node: SimulatedNode): Promise<void>;
  newStore(): Promise<KeyValueStore>;
}

function createScene(clock = createManualClock()): Scene {
  const random = createSeededRandom(1);
  const faults = { launchFailure: 0, hangingBoot: 0, ignoredStop: 0, deafHypervisor: 0 };
  const host = createFakeHost({ clock, random, faults });
  let starts = 0;
  return {
    clock,
    host,
    async start(store, nodeId = "node-1") {
      const life = createLife();
      const node = createSimulatedNode({
        nodeId,
        instanceId: `daemon-${starts++}`,
        store,
        runtime: host.runtimeFor(life),
        clock,
        random: () => 0.5,
        telemetry: createMemoryTelemetry({ now: () => clock.now() }),
      });
      const started = node.start();
      await clock.advance(20_000);
      await started;
      return node;
    },
    async stop(node) {
      const stopped = node.stop();
      await clock.advance(5000);
      await stopped;
    },
    async newStore() {
      const store = createMemoryKeyValueStore({ clock });
      await createImageRepository(store).create(anImage());
      return store;
    },
  };
}

async function keysWith(store: KeyValueStore, text: string): Promise<readonly string[]> {
  const { entries } = await store.range(STORE_PREFIX);
  return entries.map((entry) => entry.key).filter((key) => key.includes(text));
}

test("a VM that was moved is removed from its first node, even if that node returns after the VM was deleted", async () => {
  const clock = createManualClock();
  const [one, other] = [createScene(clock), createScene(clock)];
  const store = await one.newStore();
  const first = await one.start(store, "node-1");
  const { intent } = await first.admission.createVm({ name: "web", spec: { image: "demo" } });
  await clock.advance(5000);
  await one.stop(first);
  const second = await other.start(store, "node-2");
  const placement = {
    vmId: intent.id,
    nodeId: "node-2",
    refusals: [],
    timeMs: 0,
    attempts: 2,
    epoch: 1,
    move: undefined,
    history: [],
    exits: [],
  };
  const value = placementCodec.encode(placement);
  await store.transact({ compare: [], success: [{ kind: "put", key: placementKey(intent.id), value }] });
  await clock.advance(30_000);
  assert.deepEqual([...other.host.runningVmIds], [intent.id]);
  await second.admission.changeVm("delete", { vm: "web" });
  await clock.advance(30_000);
  assert.equal(second.cache.snapshot().findVm("web"), undefined);
  assert.deepEqual([...one.host.keptVmIds], [intent.id], "its node is away");

  const back = await one.start(store, "node-1");
  await clock.advance(30_000);
  assert.deepEqual([one.host.keptVmIds.size, one.host.runningVmIds.size], [0, 0]);
  assert.deepEqual(await keysWith(store, intent.id), []);
  await one.stop(back);
  await other.stop(second);
});

describe("a store without records of the VMs on its node", () => {
  test("deletes none of them: they keep running, are listed, and can be adopted with their settings", async () => {
    const { clock, host, start, stop, newStore } = createScene();
    const first = await start(await newStore());
    const web = await first.admission.createVm({ name: "web", spec: { image: "demo", vcpus: 2 } });
    const idle = await first.admission.createVm({ name: "idle", spec: { image: "demo" } });
    await clock.advance(5000);
    await first.admission.changeVm("stop", { vm: "idle" });
    await clock.advance(30_000);
    await stop(first);

    const node = await start(await newStore());
    await clock.advance(60_000);
    assert.deepEqual([...host.keptVmIds].toSorted(), [web.intent.id, idle.intent.id].toSorted());
    assert.deepEqual([...host.runningVmIds], [web.intent.id]);
    const listed = node.orphans.list().map(({ state, orphan }) => `${orphan.description?.vmName} ${state}`);
    assert.deepEqual(listed.toSorted(), ["idle stopped", "web running"]);

    await node.orphans.adopt({ vm: "web" });
    await node.orphans.adopt({ vm: idle.intent.id, newName: "lazy" });
    await clock.advance(5000);
    const view = node.cache.snapshot();
    assert.deepEqual([view.findVm("web")?.status.state, view.findVm("lazy")?.status.state], ["running", "stopped"]);
    assert.equal(view.findVm("web")?.intent.spec.vcpus, 2);
    assert.equal(host.launches, 2, "its guest is the same one");
    const story = JSON.stringify(explainVm(view, view.findVm("web") ?? assert.fail()));
    assert.match(story, /"adopted web"/);
    assert.doesNotMatch(story, /created/);
    assert.deepEqual(node.orphans.list(), []);
    await node.admission.changeVm("start", { vm: "lazy" });
    await node.admission.changeVm("delete", { vm: "web" });
    await clock.advance(30_000);
    assert.deepEqual([...host.runningVmIds], [idle.intent.id]);
    assert.deepEqual([...host.keptVmIds], [idle.intent.id]);
    await stop(node);
  });

  test("lets a user delete one completely", async () => {
    const { clock, host, start, stop, newStore } = createScene();
    const first = await start(await newStore());
    await first.admission.createVm({ name: "web", spec: { image: "demo" } });
    await clock.advance(5000);
    await stop(first);
    const store = await newStore();
    const node = await start(store);
    const [orphan] = node.orphans.list();
    assert.ok(orphan !== undefined);
    await node.orphans.delete({ vm: "web" });
    assert.deepEqual(node.orphans.list(), []);
    await clock.advance(30_000);
    assert.equal(host.keptVmIds.size, 0);
    assert.deepEqual(await keysWith(store, orphan.vmId), []);
    await stop(node);
  });

  test("says why a VM cannot be adopted", async () => {
    const { clock, start, stop, newStore } = createScene();
    const first = await start(await newStore());
    await first.admission.createVm({ name: "web", spec: { image: "demo" } });
    await clock.advance(5000);
    await stop(first);
    const node = await start(await newStore());
    await node.admission.createVm({ name: "web", spec: { image: "demo" } });
    await assert.rejects(node.orphans.adopt({ vm: "web" }), { code: "VM_NAME_TAKEN" });
    await assert.rejects(node.orphans.adopt({ vm: "nobody" }), { code: "VM_NOT_FOUND" });
    const { vm } = await node.orphans.adopt({ vm: "web", newName: "old-web" });
    await stop(node);
    const bare = await start(createMemoryKeyValueStore({ clock }));
    await assert.rejects(bare.orphans.adopt({ vm: vm.id }), { code: "IMAGE_NOT_FOUND" });
    await stop(bare);
  });
});

test("after the store was restored, a VM starts elsewhere only when its guest must have ended", async () => {
  const clock = createManualClock();
  const [one, other] = [createScene(clock), createScene(clock)];
  const store = await one.newStore();
  const second = await other.start(store, "node-2");
  const { intent } = await second.admission.createVm({ name: "web", spec: { image: "demo" } });
  await clock.advance(5000);
  const first = await one.start(store, "node-1");
  const file = await save(store);
  // The guest runs on for a minute, because a daemon usually returns.
  await one.stop(first);
  await other.stop(second);
  const restored = await one.newStore();
  await restoreSnapshot(restored, Readable.from(file));
  const alone = await one.start(restored, "node-1");
  for (let second = 0; second < 120; second++) {
    await clock.advance(1000);
    assert.equal(one.host.runningVmIds.size + other.host.runningVmIds.size <= 1, true, `after ${second} s`);
  }
  assert.deepEqual([...one.host.runningVmIds], [intent.id]);
  await one.stop(alone);
});

function save(store: KeyValueStore): Promise<readonly Uint8Array[]> {
  const cluster = { id: "627cc493-f310-47de-96bd-71410b7dec09", name: "blixard" };
  const info = { version: "0.1.0", createTimeMs: 0 };
  return Array.fromAsync(writeSnapshot(store, cluster, info, new AbortController().signal));
}

describe("a store that was restored from before a VM moved", () => {
  /** The VM is on node-1 when the snapshot is made, then moves to node-2. Both nodes start with the restored store. */
  async function restoreAfterMove(disks: VmSpecInput["disks"]) {
    const clock = createManualClock();
    const [one, other] = [createScene(clock), createScene(clock)];
    const store = await one.newStore();
    const first = await one.start(store, "node-1");
    const { intent } = await first.admission.createVm({
      name: "web",
      spec: { image: "demo", disks, onNodeLoss: "restart", acceptDiskLoss: true },
    });
    await clock.advance(5000);
    const file = await save(store);
    const second = await other.start(store, "node-2");
    await first.admission.drainNode({ node: "node-1" });
    await clock.advance(60_000);
    assert.deepEqual([one.host.keptVmIds.size, other.host.runningVmIds.size], [0, 1]);
    await one.stop(first);
    await other.stop(second);

    const restored = await one.newStore();
    await restoreSnapshot(restored, Readable.from(file));
    const nodes = [await one.start(restored, "node-1"), await other.start(restored, "node-2")] as const;
    await clock.advance(60_000);
    return { clock, hosts: [one.host, other.host] as const, nodes, vmId: intent.id };
  }

  test("does not let it run twice", async () => {
    const { hosts, nodes, vmId } = await restoreAfterMove([]);
    assert.deepEqual(
      hosts.flatMap((host) => [...host.runningVmIds]),
      [vmId],
    );
    assert.deepEqual(nodes[0].orphans.list(), []);
  });

  test("keeps its latest persistent disks, and says how to continue with them", async () => {
    const disk = { name: "data", sizeBytes: 2 ** 20, kind: "persistent" } as const;
    const { clock, hosts, nodes, vmId } = await restoreAfterMove([disk]);
    const [node] = nodes;
    assert.deepEqual(
      node.orphans.list().map(({ nodeId, orphan }) => [nodeId, orphan.description?.vmName]),
      [["node-2", "web"]],
    );
    const hint = /`blixard vm stop web --wait`, then `blixard vm older-disks restore web`/;
    await assert.rejects(node.orphans.adopt({ vm: "web" }), { hint });
    await node.admission.changeVm("stop", { vm: "web" });
    await clock.advance(30_000);
    const [older = assert.fail("they are shown")] = node.cache.snapshot().findVm("web")?.placement?.olderDisks ?? [];
    await node.olderDisks.restore({ vm: "web", node: older.nodeId, epoch: older.epoch });
    await clock.advance(30_000);
    const [newest] = hosts[1].disksOf(vmId);
    await node.admission.changeVm("start", { vm: "web" });
    await clock.advance(10_000);
    assert.equal(hosts[1].disksOf(vmId)[0], newest);
    const { status } = node.cache.snapshot().findVm("web") ?? assert.fail("it was adopted");
    assert.deepEqual([status.nodeId, status.state], ["node-2", "running"]);
    assert.deepEqual([...hosts[1].keptVmIds], [vmId]);
  });
});
