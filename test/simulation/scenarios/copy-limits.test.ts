/** The node of a VM is not trusted, so the node of its copy takes only what the store allows. */
import assert from "node:assert/strict";
import { causeChain } from "#base/errors.ts";
import { openCopySession, type SessionRequest } from "#disks/protocol/copy-session.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { contentsOn, type Scene, scenario } from "./scene.ts";

const TWO = { nodes: 2 };
const SIZE_BYTES = Number(MEBIBYTE);

async function placementOf(scene: Scene) {
  return scene.cluster.view().placements.get((await scene.vm("db")).id)?.value ?? assert.fail("it has no placement");
}

/** Sends a request in the name of the VM's node, and returns the reason for its refusal. */
async function ask(scene: Scene, request: SessionRequest): Promise<string> {
  const { vmId, diskCopy } = await placementOf(scene);
  const { epoch, fromNodeId, toNodeId } = diskCopy ?? assert.fail("it has no copy");
  const { agent } = scene.machine(toNodeId).daemon ?? assert.fail("its daemon is down");
  const route = { epoch, connect: (channel: number) => agent.openChannel(vmId, fromNodeId, channel) };
  using session = openCopySession(route, scene.cluster.clock, new AbortController().signal);
  return await session.ask(request).then(
    () => "accepted",
    (error: unknown) => causeChain(error).join(": "),
  );
}

const take: SessionRequest = { kind: "snapshot", action: "take", tag: "blixard-9-9", disks: ["own"] };

scenario(
  "a copy takes no larger disk, no other disk and no snapshot that no user has asked for",
  TWO,
  async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.vms.createVmSnapshot({ vm: "db", name: "before" });
    const larger = { disk: "own", sizeBytes: SIZE_BYTES + 512 };
    for (const kind of ["resize", "ticket"] as const) {
      assert.match(await ask(scene, { kind, ...larger }), /the cluster has reserved 1 MiB/);
      assert.match(await ask(scene, { kind, ...larger, disk: "other" }), /has no disk other/);
    }
    assert.match(await ask(scene, { kind: "expect", ...larger, attempt: "own" }), /does not expect volume/);
    assert.match(await ask(scene, take), /users have asked the cluster for only 1/);
    await scene.change("stop", "db");
    await scene.expectVm("db", { diskCopy: { state: "complete" } });
    assert.deepEqual(contentsOn(second), contentsOn(first));
  },
);

scenario("a volume that arrives takes no more than its size", TWO, async (scene) => {
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  await scene.createCopiedVm();
  await scene.vms.updateVm({ vm: "db", spec: { volumes: ["data"] } });
  await scene.pass(500);
  const { volume } = (await placementOf(scene)).volumes.find(({ name }) => name === "data") ?? assert.fail();
  const expect = { kind: "expect", disk: "data", attempt: volume.nextSetId, sizeBytes: 2 * SIZE_BYTES } as const;
  assert.match(await ask(scene, expect), /the cluster has reserved 1 MiB/);
});

scenario("a root disk grows on its copy, although that has begun with the earlier settings", TWO, async (scene) => {
  await scene.importImage("disk");
  await scene.createCopiedVm({ image: "disk", diskSizeBytes: 2n * MEBIBYTE });
  const { diskCopy } = await scene.vm("db");
  await scene.change("stop", "db");
  await scene.settle(scene.vms.updateVm({ vm: "db", spec: { diskSizeBytes: 4n * MEBIBYTE } }));
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running", diskCopy });
  assert.equal(await ask(scene, { kind: "resize", disk: "root", sizeBytes: 4 * SIZE_BYTES }), "accepted");
  assert.match(await ask(scene, { kind: "resize", disk: "root", sizeBytes: 5 * SIZE_BYTES }), /has reserved 4 MiB/);
});

scenario("a VM from an earlier release keeps its snapshots in a move, and gets a limit", TWO, async (scene) => {
  const { first } = await scene.createCopiedVm();
  for (const name of ["one", "two"]) await scene.settle(scene.vms.createVmSnapshot({ vm: "db", name }));
  await createPlacementRepository(scene.cluster.store).change((await placementOf(scene)).vmId, (placement) => ({
    placement: { ...placement, requestedSnapshots: undefined },
    timeMs: scene.cluster.clock.now(),
  }));
  await scene.pass(1000);
  await scene.settle(scene.vms.migrateVm({ vm: "db" }));
  await scene.expectVm("db", { diskCopy: { state: "complete", nodeId: first.id }, snapshots: ["one", "two"] });
  assert.match(await ask(scene, take), /users have asked the cluster for only 2/);
});
