/** An image gets new versions under its name. What has an earlier one keeps it, and the leader deletes the others. */
import assert from "node:assert/strict";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { importRequests } from "../workload/object-operations.ts";
import { allowNewRoot } from "../workload/permits.ts";
import { startWeb } from "./release-steps.ts";
import { scenario, type Scene } from "./scene.ts";

/** The leader needs two sweeps. */
const COLLECTION_MS = 120_000;

/** Returns its digest. */
async function importVersion(scene: Scene, name: string, version: number): Promise<string> {
  const requests = ReadableStream.from(importRequests(name, "default", version));
  return (await scene.client(ImageService).importImage(requests)).image?.digest ?? "";
}

const earlierOf = (scene: Scene): string[] =>
  [...scene.cluster.view().earlierImages.values()].map(({ value }) => value.digest);

scenario("a VM keeps its version until it gets the image again, and can return to it", { nodes: 1 }, async (scene) => {
  const first = await importVersion(scene, "disk", 1);
  const { id } = await scene.createVm("db", { image: "disk" });
  const digestOfVm = () => scene.cluster.view().vm(id)?.intent.imageDigest;
  await importVersion(scene, "disk", 2);
  const third = await importVersion(scene, "disk", 3);
  await scene.vms.updateVm({ vm: "db", spec: { vcpus: 2 } });
  await scene.change("restart", "db");
  await scene.pass(COLLECTION_MS);
  assert.deepEqual([digestOfVm(), earlierOf(scene)], [first, [first]]);

  await assert.rejects(scene.vms.updateVm({ vm: "db", spec: { image: "disk" } }), { code: "DISK_WOULD_BE_LOST" });
  allowNewRoot(scene.ledger.ownDisksOf(id));
  await scene.vms.updateVm({ vm: "db", spec: { image: "disk" }, replaceRootDisk: true });
  await scene.expectVm("db", { pending: { fields: ["image"], newRootDisk: true } });
  await scene.vms.restartVm({ vm: "db" });
  await scene.pass(13_000);
  assert.equal(digestOfVm(), third);
  await scene.settle(scene.endGuest("db", "program_failed"));
  await scene.expectVm("db", { state: "running", pending: { fields: ["image"] } });
  assert.equal(digestOfVm(), first);

  await scene.change("restart", "db");
  await scene.pass(COLLECTION_MS);
  assert.deepEqual([digestOfVm(), earlierOf(scene)], [third, []]);
});

scenario("a VM in the trash keeps its version", { nodes: 1 }, async (scene) => {
  const first = await importVersion(scene, "disk", 1);
  const { id } = await scene.createVm("db", { image: "disk" });
  await scene.change("delete", "db");
  await importVersion(scene, "disk", 2);
  await scene.pass(COLLECTION_MS);
  await scene.settle(scene.client(TrashService).restoreFromTrash({ item: id }));
  await scene.change("start", "db");
  await scene.expectVm("db", { state: "running" });
  assert.equal(scene.cluster.view().vm(id)?.intent.imageDigest, first);
});

scenario(
  "an archive of mounted files stays while it is used, and for an hour without a use",
  { nodes: 1 },
  async (scene) => {
    const send = async (sizeBytes: bigint) => {
      const value = { files: [{ role: ImageFileRole.FILES, sizeBytes }] };
      const header = { case: "header", value } as const;
      const { image } = await scene.client(ImageService).importImage(ReadableStream.from([{ message: header }]));
      return { digest: image?.digest ?? "", sizeBytes };
    };
    await importVersion(scene, "app", 1);
    const [used, unused] = [await send(4096n), await send(8192n)];
    await scene.pass(COLLECTION_MS);
    assert.deepEqual(earlierOf(scene), [used.digest, unused.digest]);
    const files = [{ path: "/srv", entries: [{ kind: "folder", mode: 0o755 }], archive: used }];
    await scene.createVm("web", { image: "app", files });
    await scene.expectVm("web", { state: "running" });
    await scene.pass(60 * 60_000);
    assert.deepEqual(earlierOf(scene), [used.digest]);
  },
);

scenario("a group grows with its version, releases the newest, and can undo that later", async (scene) => {
  const web = await startWeb(scene, { count: 2, canary: { seconds: 0n } });
  const digests = () => [...new Set(web.members().map(({ intent }) => intent.imageDigest))];
  const first = digests();
  const second = await importVersion(scene, "small", 2);
  await web.update({ count: 3 });
  await web.untilOnly(1);
  assert.deepEqual(digests(), first);
  await web.update({ vm: { image: "small" } });
  await web.untilOnly(2);
  assert.deepEqual(digests(), [second]);
  await scene.pass(COLLECTION_MS);
  await web.groups.undoGroup({ name: "web" });
  await web.untilOnly(3);
  assert.deepEqual(digests(), first);
});
