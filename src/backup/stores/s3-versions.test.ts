import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { archive, prepareScene } from "#test/support/archive-contract.ts";
import { call } from "#test/support/archive-scene.ts";
import { removeVersion, startS3Double, targetIn } from "#test/support/s3-double.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createDirectArchive, openTargetStore } from "../direct-archive.ts";

const MONTH_MS = 31 * 24 * 3_600_000;

/** The bucket keeps versions, and has the backups `one` and `two`, which share a chunk. */
async function aScene(context: TestContext) {
  const bucket = await startS3Double(context);
  bucket.versions = [];
  const scene = await prepareScene(context, async () => targetIn(bucket, { prefix: "own" }));
  await scene.write("one", "a b");
  await scene.write("two", "b c");
  const versionsOf = (prefix: string) => bucket.versions?.filter(({ key }) => key.startsWith(`own/${prefix}`)) ?? [];
  return {
    ...scene,
    bucket,
    versionsOf,
    storedBytes: () => versionsOf("chunks/").reduce((sum, { body }) => sum + (body?.length ?? 0), 0),
    /** These keys have versions, although they are deleted. */
    hidden: () => versionsOf("").flatMap(({ key }) => (bucket.objects.has(key) ? [] : key)),
    prune(aheadMs = 0) {
      const clock = { ...createSystemClock(), now: () => Date.now() + aheadMs };
      return createDirectArchive({ clock, tasks: strictTasks() }).prune(scene.target, call);
    },
    async deleteByName(key: string) {
      using store = await openTargetStore(scene.target.location);
      await store.delete(key, call.signal);
    },
    /** The owner of the bucket does this to recover. */
    removeMarkers() {
      for (const version of versionsOf("")) if (version.body === undefined) removeVersion(bucket, version);
    },
  };
}

test("a backup leaves no version of its lock, and a prune frees all that is deleted", async (context) => {
  const { target, versionsOf, storedBytes, hidden, prune, assertContent } = await aScene(context);
  assert.deepEqual(versionsOf("locks/"), []);
  const beforeBytes = storedBytes();
  await archive.delete(target, ["one"], call);
  const pruned = await prune();
  assert.deepEqual(pruned, { removedChunks: 2, freedBytes: beforeBytes - storedBytes(), isComplete: true });
  assert.ok(pruned.freedBytes > 0);
  assert.deepEqual(hidden(), []);
  await assertContent("two", "b c");
});

test("a locked manifest keeps its chunks, whose own locks are over, until it can be removed", async (context) => {
  const scene = await aScene(context);
  const { bucket, target, prune } = scene;
  const [manifest = assert.fail()] = scene.versionsOf("backups/one");
  manifest.isLocked = true;
  const beforeBytes = scene.storedBytes();
  await archive.delete(target, ["one"], call);
  bucket.aheadMs = 0.5 * MONTH_MS;
  const { freedBytes, keptBytes = 0 } = await prune();
  bucket.aheadMs = MONTH_MS;
  assert.equal((await prune(MONTH_MS)).freedBytes, 0);
  assert.deepEqual(
    [freedBytes, keptBytes > 0, scene.storedBytes(), await scene.listed()],
    [0, true, beforeBytes, ["two"]],
  );
  manifest.isLocked = false;
  assert.deepEqual(await prune(MONTH_MS), { removedChunks: 0, freedBytes: keptBytes, isComplete: true });
  assert.deepEqual(scene.hidden(), []);
});

for (const mayRead of [true, false]) {
  const effect = mayRead ? "only its own chunks" : "all later deletions if its versions cannot be read";
  test(`a locked manifest holds back ${effect}`, async (context) => {
    const { bucket, target, write, prune, versionsOf, storedBytes, removeMarkers, assertContent } =
      await aScene(context);
    const [manifest = assert.fail()] = versionsOf("backups/one");
    manifest.isLocked = true;
    bucket.refuse = ({ method, url }) =>
      !mayRead && method === "GET" && url?.includes("versionId=") ? [403, "AccessDenied"] : undefined;
    const beforeBytes = storedBytes();
    await write("three", "d e");
    const laterBytes = storedBytes() - beforeBytes;
    await archive.delete(target, ["one", "three"], call);
    assert.equal((await prune()).freedBytes, mayRead ? laterBytes : 0);
    // The locked backup also needs a chunk of this one.
    await archive.delete(target, ["two"], call);
    assert.equal((await prune()).freedBytes > 0, mayRead);
    removeMarkers();
    await assertContent("one", "a b");
  });
}

for (const [right, query] of Object.entries({ list: "versions", delete: "versionId" })) {
  test(`credentials that may not ${right} versions still prune, and the owner can bring a backup back`, async (context) => {
    const { bucket, target, prune, removeMarkers, listed, assertContent } = await aScene(context);
    bucket.refuse = ({ url }) => (url?.includes(query) ? [403, "AccessDenied"] : undefined);
    await archive.delete(target, ["one"], call);
    const { keptBytes = 0, ...pruned } = await prune();
    assert.deepEqual([pruned, keptBytes > 0], [{ removedChunks: 2, freedBytes: 0, isComplete: true }, true]);
    assert.deepEqual(await listed(), ["two"]);
    removeMarkers();
    await assertContent("one", "a b");
  });
}

test("a backup that another program has deleted can be brought back for a month, also if one clock is ahead", async (context) => {
  const { bucket, prune, deleteByName, removeMarkers, hidden, assertContent } = await aScene(context);
  await deleteByName("backups/one");
  await prune(MONTH_MS);
  bucket.aheadMs = MONTH_MS;
  await prune();
  removeMarkers();
  await assertContent("one", "a b");
  await deleteByName("backups/one");
  bucket.aheadMs = 2 * MONTH_MS;
  await prune(2 * MONTH_MS);
  assert.deepEqual(hidden(), []);
  await assertContent("two", "b c");
});

test("a chunk that a backup needs keeps its versions, although another program has deleted it", async (context) => {
  const { versionsOf, prune, deleteByName, removeMarkers, assertContent } = await aScene(context);
  const { key } = versionsOf("chunks/").find(({ body }) => (body?.length ?? 0) > 4096) ?? assert.fail();
  await deleteByName(key.slice("own/".length));
  assert.equal((await prune()).freedBytes, 0);
  removeMarkers();
  await assertContent("one", "a b");
});

test("a target is removed with all its versions, but only when it has no backups", async (context) => {
  const { target, versionsOf, assertContent } = await aScene(context);
  await archive.tryWriting(target, call);
  await archive.delete(target, ["one"], call);
  assert.deepEqual(await archive.removeIfEmpty(target, call), { isRemoved: false });
  await assertContent("two", "b c");
  await archive.delete(target, ["two"], call);
  for (const attempt of ["first", "repeated"])
    assert.deepEqual([await archive.removeIfEmpty(target, call), versionsOf("")], [{ isRemoved: true }, []], attempt);
});

test("an empty target stays if another cluster has used it", async (context) => {
  const { target, listed } = await aScene(context);
  await archive.delete(target, ["one", "two"], call);
  for (const clusterId of ["ours", "theirs"])
    await archive.prepare({ ...target, claimant: { clusterId, projectId: "id", mayAdopt: true } }, call);
  assert.deepEqual([await archive.removeIfEmpty(target, call), await listed()], [{ isRemoved: false }, []]);
});

test("the versions of other data in the target's folders stay", async (context) => {
  const { bucket, prune, deleteByName, hidden } = await aScene(context);
  const keys = ["backups/2020.tar", "backups/old/one", "chunks/00/notes", "locks/door", "temporary/draft"];
  for (const key of keys) await deleteByName(key);
  bucket.aheadMs = MONTH_MS;
  await prune(MONTH_MS);
  assert.deepEqual(
    hidden(),
    keys.map((key) => `own/${key}`),
  );
});
