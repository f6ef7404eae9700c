import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { SnapshotPartSchema } from "#gen/store/blixard/store/v1/snapshot_pb.ts";
import { createCacheScene } from "#test/support/cache-scene.ts";
import { clusterCodec } from "../records/codecs.ts";
import { ensureCluster } from "../repositories/cluster-repository.ts";
import { checkSnapshot } from "../snapshot-file.ts";
import { clusterKey } from "./keys.ts";
import { STORE_FORMAT } from "./store-format.ts";

const cluster = { id: "one", name: "lab", createTimeMs: 1 };

test("a store of a newer format is refused and not changed", async () => {
  await using scene = createCacheScene();
  const revision = await scene.put(clusterKey, clusterCodec.encode({ ...cluster, storeFormat: STORE_FORMAT + 1 }));
  await assert.rejects(ensureCluster(scene.store, cluster), {
    code: "VERSION_UNSUPPORTED",
    hint: /newer release/,
  });
  assert.equal((await scene.store.get(clusterKey))?.modRevision, revision);
});

test("a snapshot of this format is accepted, and one of a newer format is refused", async () => {
  const framed = (message: Uint8Array) => Buffer.concat([Uint8Array.of(0, 0, 0, message.length), message]);
  const check = (storeFormat: number) => {
    const header = create(SnapshotPartSchema, { part: { case: "header", value: { storeFormat } } });
    const start = Buffer.concat([Buffer.from("BLXSNAP1"), framed(toBinary(SnapshotPartSchema, header))]);
    const sha256 = createHash("sha256").update(start).digest();
    const end = create(SnapshotPartSchema, { part: { case: "end", value: { sha256 } } });
    return checkSnapshot(Readable.from([start, framed(toBinary(SnapshotPartSchema, end))]));
  };
  await check(STORE_FORMAT);
  await assert.rejects(check(STORE_FORMAT + 1), { code: "VERSION_UNSUPPORTED" });
});
