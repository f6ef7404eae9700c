import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { anImage, aRegistration } from "#test/support/store-fixtures.ts";
import { ensureCluster } from "./repositories/cluster-repository.ts";
import { createImageRepository } from "./repositories/image-repository.ts";
import type { KeyValueStore } from "./kv/key-value-store.ts";
import { parseKey, recordKinds, STORE_PREFIX, vmKey } from "./kv/keys.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createNodeRepository } from "./repositories/node-repository.ts";
import { checkSnapshot, restoreSnapshot, writeSnapshot } from "./snapshot-file.ts";

const clock = createManualClock();
const cluster = { id: "627cc493-f310-47de-96bd-71410b7dec09", name: "blixard", createTimeMs: 5 };
const info = { version: "0.1.0", createTimeMs: 1_700_000_000_000 };

async function aStore(): Promise<KeyValueStore> {
  const store = createMemoryKeyValueStore({ clock });
  await ensureCluster(store, cluster);
  await createImageRepository(store).create(anImage());
  await createNodeRepository(store).register({ registration: aRegistration(), instanceId: "1", leaseTtlMs: 10_000 });
  // More than one part: many small records, and one that is large.
  for (let index = 0; index < 250; index++) {
    const value = new Uint8Array(index === 7 ? 1_200_000 : index);
    await store.transact({ compare: [], success: [{ kind: "put", key: vmKey(`vm-${index}`), value }] });
  }
  return store;
}

async function save(store: KeyValueStore): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(writeSnapshot(store, cluster, info, new AbortController().signal)));
}

/** As a file may be read: in pieces that end anywhere. */
async function* inPieces(file: Buffer, bytes = 70_001): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < file.length; at += bytes) yield file.subarray(at, at + bytes);
}

test("a snapshot restores every record, without leases", async () => {
  const store = await aStore();
  const file = await save(store);
  const summary = await checkSnapshot(inPieces(file));
  // The VMs, the cluster, the node, the image and the operation that imported it.
  assert.deepEqual([summary.clusterId, summary.clusterName, summary.entryCount], [cluster.id, "blixard", 254]);

  const restored = createMemoryKeyValueStore({ clock });
  await restoreSnapshot(restored, inPieces(file));
  const content = async (from: KeyValueStore) =>
    (await from.range(STORE_PREFIX)).entries.map(({ key, value }) => [key, Buffer.from(value).toString("base64")]);
  const lasting = (await content(store)).filter(([key]) => key?.includes("/live/") === false);
  assert.deepEqual(await content(restored), lasting);
});

test("a snapshot contains records of every kind that outlives its members, also the certificate authorities", async () => {
  const store = createMemoryKeyValueStore({ clock });
  for (const kind of recordKinds) {
    const forms = [0, 1, 2, 3, 4].map((parts) => `${STORE_PREFIX}${kind}${"/a".repeat(parts)}`);
    const key = forms.find((form) => parseKey(form) !== undefined) ?? assert.fail(kind);
    await store.transact({ compare: [], success: [{ kind: "put", key, value: new Uint8Array(1) }] });
  }
  const restored = createMemoryKeyValueStore({ clock });
  await restoreSnapshot(restored, inPieces(await save(store)));
  const kinds = (await restored.range(STORE_PREFIX)).entries.map(({ key }) => parseKey(key)?.kind);
  const missing = recordKinds.filter((kind) => !kinds.includes(kind));
  assert.deepEqual(missing.toSorted(), ["leadership", "live", "members", "servers", "verdicts"]);
});

test("an incomplete, changed or unrelated file is refused before anything is restored", async () => {
  const file = await save(await aStore());
  const flipped = Buffer.from(file);
  flipped.writeUInt8(flipped.readUInt8(file.length >> 1) ^ 1, file.length >> 1);
  const damaged = {
    empty: Buffer.alloc(0),
    cut: file.subarray(0, -1),
    halved: file.subarray(0, file.length >> 1),
    flipped,
    other: Buffer.alloc(500, "x"),
  };
  for (const [what, content] of Object.entries(damaged)) {
    await assert.rejects(
      checkSnapshot(inPieces(content)),
      (error) => error instanceof BlixardError && error.code === "SNAPSHOT_INVALID",
      what,
    );
  }
});
