import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { SnapshotPartSchema } from "#gen/store/blixard/store/v1/snapshot_pb.ts";
import { createCacheScene } from "#test/support/cache-scene.ts";
import { aCreateVm, anImage } from "#test/support/store-fixtures.ts";
import { clusterCodec } from "../records/cluster-codec.ts";
import { createClusterRepository } from "../repositories/cluster-repository.ts";
import { createImageRepository } from "../repositories/image-repository.ts";
import { createVmRepository } from "../repositories/vm-repository.ts";
import { checkSnapshot } from "../snapshot-file.ts";
import { clusterKey, STORE_PREFIX } from "./keys.ts";
import { STORE_FORMAT } from "./store-format.ts";

const cluster = { id: "one", name: "lab", createTimeMs: 1 };

test("a store from before there were formats gets the current one, but only from its own cluster", async () => {
  await using scene = createCacheScene();
  await scene.put(clusterKey, clusterCodec.encode({ ...cluster, storeFormat: 0 }));
  const clusters = createClusterRepository(scene.store);
  assert.equal((await clusters.ensure({ ...cluster, id: "other" })).storeFormat, 0);
  await clusters.ensure({ ...cluster, name: "renamed", createTimeMs: 2 });
  assert.deepEqual(await clusters.get(), { ...cluster, storeFormat: STORE_FORMAT });
});

test("a store of a newer format is refused and not changed", async () => {
  await using scene = createCacheScene();
  const revision = await scene.put(clusterKey, clusterCodec.encode({ ...cluster, storeFormat: STORE_FORMAT + 1 }));
  await assert.rejects(createClusterRepository(scene.store).ensure(cluster), {
    code: "VERSION_UNSUPPORTED",
    hint: /newer release/,
  });
  assert.equal((await scene.store.get(clusterKey))?.modRevision, revision);
});

test("a snapshot of an older format is accepted, and one of a newer format is refused", async () => {
  const framed = (message: Uint8Array) => Buffer.concat([Uint8Array.of(0, 0, 0, message.length), message]);
  const check = (storeFormat: number) => {
    const header = create(SnapshotPartSchema, { part: { case: "header", value: { storeFormat } } });
    const start = Buffer.concat([Buffer.from("BLXSNAP1"), framed(toBinary(SnapshotPartSchema, header))]);
    const sha256 = createHash("sha256").update(start).digest();
    const end = create(SnapshotPartSchema, { part: { case: "end", value: { sha256 } } });
    return checkSnapshot(Readable.from([start, framed(toBinary(SnapshotPartSchema, end))]));
  };
  await check(0);
  await assert.rejects(check(STORE_FORMAT + 1), { code: "VERSION_UNSUPPORTED" });
});

test("the VMs and operation IDs of the default project have the keys of format 1", async () => {
  await using scene = createCacheScene();
  await createImageRepository(scene.store).create(anImage());
  await createVmRepository(scene.store).create(aCreateVm({ name: "web", operationId: "first" }));
  for (const key of ["vm-names/web", "images/demo", "operations/first"]) {
    assert.ok(await scene.store.get(`${STORE_PREFIX}${key}`), key);
  }
});
