import assert from "node:assert/strict";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { archive, prepareScene } from "#test/support/archive-contract.ts";
import {
  aRequest,
  call,
  chunksOf,
  filesIn,
  folderTarget,
  holdAt,
  type Intercept,
  interceptedArchive,
  KEY_TEXT,
  keyOf,
  temporaryFolder,
} from "#test/support/archive-scene.ts";
import { createCodec } from "../format/codec.ts";
import { chunkKey } from "../format/repository.ts";

const ALL = { index: 0, count: 1 };
const keyOfChunk = (word: string): string => chunkKey(createCodec(keyOf(KEY_TEXT)).idOf(chunksOf(word)));

async function aScene(context: TestContext) {
  const root = join(await temporaryFolder(context), "target");
  const scene = await prepareScene(context, async () => folderTarget(root));
  return {
    ...scene,
    root,
    /** The chunk keeps its size, so only its content shows the damage. */
    rot: (word: string) => writeFile(join(root, keyOfChunk(word)), "damage", { flag: "r+" }),
    marks: () => filesIn(join(root, "damaged")),
    async scrub(share: typeof ALL | undefined, suspectIds: readonly string[] = [], reader = archive) {
      const { damaged, intactIds } = await reader.scrub(scene.target, { share, suspectIds }, call);
      return { damaged: damaged.map(({ id }) => id).toSorted(), intact: intactIds.toSorted() };
    },
  };
}

test("all shares together read each chunk once, however many backups have it", async (context) => {
  const { write, scrub } = await aScene(context);
  await write("one", "a b c 0 a");
  await write("two", "a b d e");
  const keys = ["a", "b", "c", "d", "e"].map(keyOfChunk);
  const read: string[] = [];
  const reader = interceptedArchive(({ method, key }, proceed) => {
    if (method === "get" && keys.includes(key)) read.push(key);
    return proceed();
  });
  for (const index of [0, 1, 2])
    assert.deepEqual(await scrub({ index, count: 3 }, [], reader), { damaged: [], intact: [] });
  assert.deepEqual(read.toSorted(), keys.toSorted());
});

test("a scrub names the backups with a rotten or missing chunk, until a backup of unchanged data heals them", async (context) => {
  const { folder, root, target, write, rot, scrub, marks, assertContent } = await aScene(context);
  async function writeUnchanged(id: string, earlier?: string) {
    const request = await aRequest(folder, id, chunksOf("a b c"));
    const parts = request.parts.map((part) => ({ ...part, from: { ...part.from, sha256: "same" } }));
    const hint = { mark: id, since: earlier === undefined ? undefined : { backupId: earlier, mark: earlier } };
    return (await archive.write(target, { ...request, parts, hint }, call)).readBytes / chunksOf("a").length;
  }
  await writeUnchanged("one");
  await write("two", "b x");
  await write("whole", "c");
  await Promise.all([rot("a"), rot("x"), rm(join(root, keyOfChunk("b")))]);
  assert.deepEqual(await scrub(undefined), { damaged: [], intact: [] });
  assert.deepEqual(await scrub(ALL), { damaged: ["one", "two"], intact: [] });
  assert.deepEqual(await scrub(undefined), { damaged: ["one", "two"], intact: [] }, "the target remembers it");

  assert.equal(await writeUnchanged("three", "one"), 2, "it reads only the chunks that it repairs");
  assert.deepEqual(await scrub(undefined, ["one", "two"]), { damaged: ["two"], intact: ["one"] });
  await assertContent("one", "a b c");

  await archive.delete(target, ["two"], call);
  await archive.prune(target, call);
  await scrub(undefined);
  assert.deepEqual(await marks(), []);
});

test("a damaged backup stays damaged if the target has not taken the mark", async (context) => {
  const { write, rot, scrub, marks } = await aScene(context);
  await write("one", "a b");
  await rot("b");
  const refuseWrites: Intercept = ({ method }, proceed) =>
    method === "put" ? Promise.reject(new BlixardError("BACKUP_TARGET_FULL", "it is full")) : proceed();
  assert.deepEqual((await scrub(ALL, [], interceptedArchive(refuseWrites))).damaged, ["one"]);
  assert.deepEqual(await marks(), []);
  assert.deepEqual(await scrub(undefined, ["one"]), { damaged: ["one"], intact: [] });
  assert.equal((await marks()).length, 1);
});

test("a bad sector is damage, and a target that has gone away is not", async (context) => {
  const { write, scrub } = await aScene(context);
  await write("one", "a");
  await write("two", "b");
  function failingFrom(word: string, { staysAway }: { readonly staysAway: boolean }) {
    let isAway = false;
    return interceptedArchive(({ key }, proceed) => {
      if (key !== keyOfChunk(word) && !isAway) return proceed();
      isAway = staysAway;
      return Promise.reject(new BlixardError("BACKUP_TARGET_UNAVAILABLE", "the read has failed"));
    });
  }
  await assert.rejects(scrub(ALL, [], failingFrom("a", { staysAway: true })), { code: "BACKUP_TARGET_UNAVAILABLE" });
  assert.deepEqual((await scrub(ALL, [], failingFrom("b", { staysAway: false }))).damaged, ["two"]);
});

test("a backup that is pruned during a scrub is not damaged", async (context) => {
  const { target, write, scrub } = await aScene(context);
  await write("one", "a");
  const hold = holdAt("get", keyOfChunk("a"));
  const scrubbing = scrub(ALL, [], interceptedArchive(hold.intercept));
  await hold.reached;
  await archive.delete(target, ["one"], call);
  await archive.prune(target, call);
  hold.release();
  assert.deepEqual(await scrubbing, { damaged: [], intact: [] });
});

test("a backup repairs a chunk that it has already reused when a scrub finds the damage", async (context) => {
  const { write, rot, scrub, marks, assertContent } = await aScene(context);
  await write("one", "a");
  await rot("a");
  const hold = holdAt("put", keyOfChunk("b"));
  const writing = write("two", "a b", interceptedArchive(hold.intercept));
  await hold.reached;
  assert.deepEqual((await scrub(ALL)).damaged, ["one"]);
  hold.release();
  await writing;
  await assertContent("two", "a b");
  assert.deepEqual(await marks(), []);
});

test("a large target is read in rounds, which together read each chunk once and find all damage", async (context) => {
  const { root, write, rot, scrub } = await aScene(context);
  await write("one", "a b c d");
  await write("two", "a b e f");
  await write("whole", "a c");
  await Promise.all([rot("d"), rot("e")]);
  // The size of a target is estimated from this folder.
  await mkdir(join(root, "chunks/00"), { recursive: true });
  await writeFile(join(root, chunkKey("0".repeat(63) + "1")), "");
  const read: string[] = [];
  const record: Intercept = ({ method, key }, proceed) => {
    if (method === "get") read.push(key);
    return proceed();
  };
  const reader = interceptedArchive(record, { chunksInRound: 64 });
  const countOf = (key: string): number => read.filter((each) => each === key).length;
  assert.deepEqual(await scrub(ALL, [], reader), { damaged: ["one", "two"], intact: [] });
  assert.deepEqual(["a", "b", "c", "d", "e", "f"].map(keyOfChunk).map(countOf), [1, 1, 1, 1, 1, 1]);
  assert.equal(countOf("backups/one"), 4);
  assert.deepEqual(await scrub(undefined, ["one", "whole"], reader), { damaged: ["one", "two"], intact: ["whole"] });
});

test("a scrub marks neither an archived chunk, nor one that has its mark", async (context) => {
  const { write, rot, scrub } = await aScene(context);
  await write("archived", "a");
  await write("rotten", "b");
  await rot("b");
  const written: string[] = [];
  const reader = interceptedArchive(({ method, key }, proceed) => {
    if (method === "put") written.push(key);
    return key === keyOfChunk("a") ? Promise.reject(new BlixardError("BACKUP_ARCHIVED", "it is archived")) : proceed();
  });
  for (const suspectIds of [[], ["rotten"]])
    assert.deepEqual(await scrub(ALL, suspectIds, reader), { damaged: ["rotten"], intact: [] });
  assert.equal(written.length, 1);
});
