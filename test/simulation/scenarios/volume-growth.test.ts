/** Volumes that look after themselves: they grow in time, and get a second copy when the cluster has room for one. */
import assert from "node:assert/strict";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { vmDiskCopyMissing, volumeCopyMissing } from "#gen/telemetry/metrics.ts";
import { volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { filesIn, table } from "./apply-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const MEBIBYTE = 2 ** 20;
const FAILOVER_MS = 60_000;

const fileWith = (volume: Readonly<Record<string, unknown>>, kind = "vm"): string =>
  table("volume", "data", { size: "100MiB", ...volume }) +
  table(kind, "db", { image: "disk", volumes: ["data:/data"] });
const volumeOf = async (scene: Scene) => (await scene.volumes.getVolume({ name: "data" })) as VolumeObject;

async function create(scene: Scene, file: string): Promise<void> {
  await scene.importImage("disk");
  await filesIn(scene).apply(file);
  await scene.pass();
}

/** Resolves with the size of the volume in MiB, when the guest has it. */
async function fill(scene: Scene, mebibytes: number, usedInodes = 0): Promise<number> {
  const { id, nodeId } = await scene.vm("db");
  const guest = scene.machine(nodeId).host.guests.get(id) ?? assert.fail();
  guest.diskUse = [{ name: "data", usedBytes: mebibytes * MEBIBYTE, usedInodes }];
  await scene.pass();
  const { spec, status } = await volumeOf(scene);
  assert.partialDeepStrictEqual(status, { state: "attached", hasAllCopies: true });
  assert.equal((await scene.vm("db")).volumes[0]?.sizeBytes, spec.sizeBytes);
  return Number(spec.sizeBytes) / MEBIBYTE;
}

scenario(
  "a volume grows before it is full, up to its maximum, and its file does not shrink it again",
  async (scene) => {
    const file = fileWith({ max_size: "700MiB", copies: 2 });
    await create(scene, file);
    assert.equal(await fill(scene, 60), 100);
    assert.equal(await fill(scene, 75), 200);
    assert.equal(await fill(scene, 1, 10_000), 400);
    assert.equal(await fill(scene, 690), 700);
    assert.equal(scene.boots, 1);
    assert.deepEqual((await filesIn(scene).call("diff", file)).changes, []);
    await assert.rejects(scene.volumes.updateVolume({ name: "data", spec: { sizeBytes: 2n ** 27n } }), /cannot shrink/);
  },
);

scenario("a volume without a maximum keeps its size", { nodes: 1 }, async (scene) => {
  await create(scene, fileWith({}));
  assert.equal(await fill(scene, 99), 100);
});

scenario(
  "a volume grows within the quota, which counts both copies, and goes on when that is raised",
  async (scene) => {
    await create(scene, fileWith({ max_size: "1TiB", copies: 2 }));
    const allow = (mebibytes: number) => {
      const used = Math.floor(scene.cluster.view().usageOf("default").diskBytes / MEBIBYTE);
      const maxDiskBytes = BigInt((used + mebibytes) * MEBIBYTE);
      return scene.client(ProjectService).updateProject({ name: "default", spec: { maxDiskBytes } });
    };
    await allow(41);
    assert.equal(await fill(scene, 95), 120);
    const warnings = scene.telemetry.logs.filter(({ message }) => message.includes("cannot grow"));
    assert.deepEqual(
      warnings.map(({ message }) => message),
      ["volume data is filling, and cannot grow: project default has used up its quota for disk space"],
    );
    // A step leaves half of the room to others.
    await allow(401);
    assert.equal(await fill(scene, 95), 220);
  },
);

const OPTIONAL = { copies: 2, min_copies: 1 };
const ONE_OF_THREE = { servers: 1, started: 1 };

scenario(
  "one machine is content with one copy, and the second follows when others join",
  ONE_OF_THREE,
  async (scene) => {
    await create(scene, fileWith(OPTIONAL));
    assert.deepEqual(volumeKind.warnings?.(await volumeOf(scene)), []);
    assert.match(volumeKind.explain?.(await volumeOf(scene)) ?? "", /does not survive/);
    for (const metric of [volumeCopyMissing, vmDiskCopyMissing])
      assert.ok(scene.telemetry.series(metric).every(({ value }) => value === 0));

    for (const machine of scene.machines.slice(1)) machine.start();
    await scene.pass(FAILOVER_MS);
    const { status } = await volumeOf(scene);
    assert.deepEqual([status?.nodeIds.length, status?.hasAllCopies, scene.boots], [2, true, 1]);
    assert.match(volumeKind.explain?.(await volumeOf(scene)) ?? "", /It survives/);
  },
);

for (const [cluster, options] of Object.entries({ "one machine": { nodes: 1 }, "a full cluster": { nodes: 2 } })) {
  scenario(`in ${cluster}, neither an apply nor a release waits for an optional copy`, options, async (scene) => {
    for (const { id } of scene.machines.slice(1)) await scene.nodes.cordonNode({ node: id });
    const file = `${fileWith(OPTIONAL, "group")}canary = "0s"\n`;
    await create(scene, file);
    assert.deepEqual((await filesIn(scene).call("diff", file)).missingCopies, []);
    // Users of several machines expect a second copy, so they hear that it is missing.
    assert.equal(volumeKind.warnings?.(await volumeOf(scene)).length, options.nodes - 1);
    await filesIn(scene).apply(`${file}memory = "300MiB"\n`);
    assert.equal((await scene.client(GroupService).getGroup({ name: "db" })).assigned?.goodVersion, 2);
  });
}
