/**
 * No data of a volume is gone unless a user has given it up. Users attach, detach, move, delete and restore at random, while
 * daemons, hosts and the network fail, and one machine is destroyed. In the end, an operator does what `volume get` says.
 *
 * - Hosts report two writers, and every guest that gets a volume without its last write.
 * - Only a user's `older-disks restore` or `volume revert` excuses that.
 * - After the destruction, a volume with two copies must still have what it had when it was last called protected.
 *
 * `BLIXARD_TEST_RUNS` sets the number of runs, and `BLIXARD_TEST_SEED` the first seed.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";
import { create } from "@bufbuild/protobuf";
import { VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { statusOfVolume, volumeKind } from "#kinds/volume.ts";
import { revertVolume } from "#kinds/volume-changes.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import { hasArrived, volumeDisksOf } from "#model/vm/vm-volumes.ts";
import { createWatchCache } from "#store/cache/watch-cache.ts";
import { testSeed } from "#test/support/seeded-random.ts";
import type { ClusterMember } from "./support/cluster.ts";
import { change, createVm, request, startCluster } from "./support/copied-vms.ts";
import type { SimulatedNode } from "./support/simulated-node.ts";

const FIRST_SEED = testSeed();
const RUNS = Number(process.env["BLIXARD_TEST_RUNS"] ?? 2);
const STEPS = 120;
const VMS = ["left", "right"];
/** With the number of their copies. */
const VOLUMES = { one: 1, two: 2, also: 2 };
const names = Object.keys(VOLUMES);

type Work = (node: SimulatedNode) => Promise<unknown>;

async function createScene(t: TestContext, seed: number) {
  const cluster = await startCluster(t, { seed, nodes: 4, hasVolumes: true });
  const { store, clock, random, telemetry, writes, ledger } = cluster;
  // No fault delays what this one knows.
  const cache = createWatchCache({
    store,
    clock,
    tasks: telemetry.tasks,
    random: random.next,
    logger: telemetry.logger,
  });
  await cache.start();
  const ids = new Map<string, string>();
  for (const [name, copies] of Object.entries(VOLUMES)) {
    const spec = create(VolumeSpecSchema, { sizeBytes: 2n ** 20n, copies });
    const volume = await request(
      cluster,
      ({ objects }) => objects.create(volumeKind, { name, spec, operationId: name }),
      8000,
    );
    ids.set(name, volume.metadata.id);
  }
  /** By ID: the write that must survive the destruction of a machine. Absent: the volume may be lost. */
  const protectedWrites = new Map<string, number>();

  function statusOf(name: string) {
    const view = cache.snapshot();
    const volume = view.objectById(volumeKind, ids.get(name) ?? "") ?? assert.fail(`volume ${name} is gone`);
    return { ...statusOfVolume(view, volume), id: volume.metadata.id };
  }

  async function pass(durationMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 100) {
      await cluster.pass(100);
      for (const { id, hasAllCopies, nodeIds } of names.map(statusOf)) {
        const isSafe = hasAllCopies && nodeIds.length > 1 && !ledger.accepted.has(id);
        if (isSafe) protectedWrites.set(id, writes.get(id) ?? 0);
      }
    }
  }

  /** @param oldestOf the write that each volume of the VM must have afterwards */
  function goBack(vm: string, index: number, oldestOf: (id: string) => number): Work {
    return async ({ olderDisks }) => {
      const { intent, placement } = cache.snapshot().findVm(vm) ?? {};
      const { nodeId: node, epoch = 0 } = olderDisksOf(placement).at(index) ?? {};
      if (intent === undefined || node === undefined) return;
      const before = [ledger.accepted, protectedWrites].map((map) => [map, new Map(map)] as const);
      const changed = volumeDisksOf(intent.spec)
        .filter(hasArrived)
        .map(({ volume }) => volume.id);
      for (const id of changed) {
        const oldest = Math.min(oldestOf(id), ledger.accepted.get(id) ?? Infinity);
        ledger.accepted.set(id, oldest);
        if (protectedWrites.has(id)) protectedWrites.set(id, Math.min(oldest, protectedWrites.get(id) ?? 0));
      }
      await olderDisks.restore({ vm, node, epoch }).catch((error: unknown) => {
        if (!(error instanceof BlixardError) || error.fault !== "user") throw error;
        for (const [map, earlier] of before) {
          for (const id of changed)
            if (earlier.has(id)) map.set(id, earlier.get(id) ?? 0);
            else map.delete(id);
        }
        throw error;
      });
    };
  }

  return { cluster, view: () => cache.snapshot(), protectedWrites, statusOf, pass, goBack };
}

type Scene = Awaited<ReturnType<typeof createScene>>;

const detach =
  (vm: string, volume: string): Work =>
  ({ admission }) =>
    admission.updateVm({ vm, spec: {}, removedLabels: [], removedVolumes: [volume] });

/** Mostly requests that are possible now. */
function chooseWork({ cluster, view, statusOf, goBack }: Scene, destroyed: ClusterMember | undefined): Work {
  const { random, members, ledger, clock } = cluster;
  const [name, { id: node }] = [random.pick(names), random.pick(members)];
  const { state, vm: user } = statusOf(name);
  const vm = user || random.pick(VMS);
  const { intent, placement } = view().findVm(vm) ?? {};
  if (destroyed !== undefined && view().node(destroyed.id)?.removed === false && random.chance(0.2))
    return ({ admission }) => admission.removeNode({ node: destroyed.id, force: true });
  if (intent === undefined)
    return ({ admission }) => admission.createVm({ name: vm, spec: { image: "demo", restartPolicy: "always" } });
  if (view().object(volumeKind, "default", name) === undefined) return ({ trash }) => trash.restore({ item: name });
  // An empty volume would be deleted for good.
  if (state === "detached" && random.chance(0.1)) return ({ objects }) => objects.delete(volumeKind, { name });
  if (user === "") return ({ admission }) => admission.updateVm({ vm, spec: { volumes: [name] }, removedLabels: [] });
  const isStopped = intent.desiredState === "stopped";
  if (isStopped && olderDisksOf(placement).length > 0 && random.chance(0.5))
    return goBack(vm, random.pick([0, -1]), (id) => ledger.taken.get(id) ?? 0);
  const ask =
    (kind: "start" | "stop" | "restart" | "delete"): Work =>
    ({ admission }) =>
      admission.changeVm(kind, { vm });
  if (isStopped) return random.pick([ask("start"), ask("start"), detach(vm, name)]);
  const grown = create(VolumeSpecSchema, {
    sizeBytes: 2n ** 20n * BigInt(1 + Math.floor(clock.monotonicMs() / 10_000)),
  });
  return random.pick<Work>([
    ...[detach(vm, name), detach(vm, name), detach(vm, name), ask("stop"), ask("stop"), ask("restart"), ask("delete")],
    ({ migrations }) => migrations.migrate({ vm, node: "" }),
    ({ admission }) =>
      view().node(node)?.cordoned || random.chance(0.6)
        ? admission.setNodeCordoned({ node, cordoned: false })
        : admission.drainNode({ node }),
    ({ objects }) => objects.update(volumeKind, { name, spec: grown }),
  ]);
}

/** Returns the names of the volumes that it may take along, because they had no second copy. */
function destroy({ view, statusOf, protectedWrites }: Scene, member: ClusterMember): readonly string[] {
  member.crash();
  return names.filter((name) => {
    const { id, vm, nodeIds } = statusOf(name);
    const isElsewhere = nodeIds.length > 0 && !nodeIds.includes(member.id);
    if (name === "one") protectedWrites.delete(id);
    return !protectedWrites.has(id) && (!isElsewhere || currentMigration(view().findVm(vm)?.placement) !== undefined);
  });
}

/** Does what the status of each lost volume says, and what a refusal says. */
async function recover({ cluster, statusOf, goBack, protectedWrites }: Scene): Promise<void> {
  const oldestOf = (id: string): number => protectedWrites.get(id) ?? 0;
  for (const name of [...names, ...names, ...names]) {
    const { id, state, vm, message, earlierVersion } = statusOf(name);
    if (state !== "lost") continue;
    if (message.includes("older-disks restore")) {
      await request(cluster, goBack(vm, -1, oldestOf)).catch((error: unknown) => {
        const [, lacked] = /from before volume (\w+) was attached/.exec(String(error)) ?? assert.fail(String(error));
        return request(cluster, detach(vm, lacked ?? ""));
      });
    } else if (message.includes("volume detach")) {
      await request(cluster, detach(vm, name));
    } else if (message.includes("volume revert")) {
      cluster.ledger.accepted.set(id, oldestOf(id));
      await request(cluster, ({ objects }) =>
        objects.act(volumeKind, {
          name,
          operationId: `revert-${name}`,
          action: "revert",
          plan: (view, volume) => revertVolume(view, volume, earlierVersion),
        }),
      );
    }
  }
}

async function run(t: TestContext, seed: number): Promise<void> {
  const scene = await createScene(t, seed);
  const { cluster, view, statusOf, pass } = scene;
  const { random, members } = cluster;
  for (const name of VMS) await createVm(cluster, name, { disks: [] });
  const destructionStep = random.between(STEPS / 3, STEPS);
  let destroyed: ClusterMember | undefined;
  let mayBeLost: readonly string[] = [];
  for (let step = 0; step < STEPS; step++) {
    // A request may be refused, and a daemon may die before it answers.
    const node = cluster.serving();
    void (node && chooseWork(scene, destroyed)(node))?.catch((error: unknown) => {
      assert.ok(error instanceof BlixardError, String(error));
    });
    await pass(random.pick([100, 100, 500, 2000, 6000]));
    // The worst moment is when a volume with data has only one of its two copies.
    const exposed = ["two", "also"]
      .map(statusOf)
      .find(({ hasAllCopies, id }) => !hasAllCopies && scene.protectedWrites.has(id));
    if (destroyed === undefined && step >= destructionStep && exposed !== undefined) {
      destroyed = members.find(({ id }) => id === exposed.nodeIds[0]) ?? random.pick(members);
      mayBeLost = destroy(scene, destroyed);
    }
    const member = random.pick(members.filter((each) => each !== destroyed));
    if (random.chance(0.06)) random.pick([member.kill, member.crash, () => member.cutOff(25_000)])();
    if (random.chance(0.7)) member.start();
  }

  const left = members.filter((each) => each !== destroyed);
  for (const member of left) member.start();
  await pass(70_000);
  for (const { id: node } of left.filter(({ id }) => view().node(id)?.cordoned))
    await request(cluster, ({ admission }) => admission.setNodeCordoned({ node, cordoned: false }), 8000);
  if (destroyed !== undefined && view().node(destroyed.id)?.removed === false) {
    const node = destroyed.id;
    await request(cluster, ({ admission }) => admission.removeNode({ node, force: true, operationId: "remove" }));
  }
  for (const name of names.filter((each) => view().object(volumeKind, "default", each) === undefined)) {
    await request(cluster, ({ trash }) => trash.restore({ item: name, operationId: `restore-${name}` }), 8000);
  }
  await recover(scene);
  for (const vm of VMS) if (view().findVm(vm) !== undefined) await change(cluster, "delete", vm);
  await recover(scene);
  const volumes = names.filter((name) => statusOf(name).state !== "lost" || !mayBeLost.includes(name));
  const last = await createVm(cluster, "last", { disks: [], volumes });
  await pass(20_000);
  assert.equal(view().vm(last.intent.id)?.status.state, "running", inspect(names.map(statusOf)));
  // The VMs' own data may go back with their older disks.
  assert.deepEqual(
    cluster.violations.filter((violation) => !violation.includes("starts without its last data")),
    [],
  );
  t.diagnostic(
    `${destroyed?.id ?? "no machine"} was destroyed; writes: ${names.map((name) => cluster.writes.get(statusOf(name).id)).join(" ")}`,
  );
}

/** It restores a copy by an epoch that its node has never had. */
const SEED_OF_MISSING_EPOCH = 265108742;

for (const seed of new Set([
  SEED_OF_MISSING_EPOCH,
  ...Array.from({ length: RUNS }, (_, index) => FIRST_SEED + index),
])) {
  test(`through faults, no data of a volume is gone unless a user has given it up (seed ${seed})`, (t) => run(t, seed));
}
