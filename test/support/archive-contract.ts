/** What every kind of target must do. */
import assert from "node:assert/strict";
import { tmpdir } from "node:os";
import { it, type TestContext } from "node:test";
import { createDirectArchive, openTargetStore } from "#backup/direct-archive.ts";
import { createCodec } from "#backup/format/codec.ts";
import { chunkKey } from "#backup/format/repository.ts";
import { withinRoots } from "#backup/within-roots.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import {
  aRequest,
  call,
  chunksOf,
  holdAt,
  interceptedArchive,
  folders,
  keyOf,
  noise,
  readPart,
  temporaryFolder,
} from "./archive-scene.ts";
import { strictTasks } from "./strict-tasks.ts";

/** Returns an empty place with a key. */
export type NewTarget = (context: TestContext) => Promise<TargetAccess>;

export const archive = createDirectArchive({ clock: createSystemClock(), tasks: strictTasks() });

export async function prepareScene(context: TestContext, newTarget: NewTarget) {
  const [folder, target] = [await temporaryFolder(context), await newTarget(context)];
  assert.deepEqual(await archive.prepare(target, call), { isNew: true });
  return {
    folder,
    target,
    write: async (id: string, words: string, writer = archive) =>
      writer.write(target, await aRequest(folder, id, chunksOf(words)), call),
    listed: async () => (await archive.list(target, call)).backups.map(({ id }) => id).toSorted(),
    async assertContent(id: string, words: string) {
      assert.ok((await readPart(archive, target, folder, id)).equals(chunksOf(words)), `backup ${id} has "${words}"`);
    },
    /** Leaves chunks that no backup needs. */
    async leaveChunks(words: string) {
      await archive.write(target, await aRequest(folder, "gone", chunksOf(words)), call);
      await archive.delete(target, ["gone"], call);
    },
  };
}

export function testArchiveContract(newTarget: NewTarget): void {
  it("gives back a backup with its settings to somebody who has only the target and the key", async (context) => {
    const { folder, target } = await prepareScene(context, newTarget);
    const content = Buffer.concat([noise("full", 2 ** 21), chunksOf("0 a"), Buffer.from("a short end")]);
    const written = await archive.write(target, await aRequest(folder, "one", content), call);
    assert.deepEqual(await archive.prepare(target, call), { isNew: false });
    assert.deepEqual(await archive.list(target, call), { backups: [written], unreadable: [] });
    assert.deepEqual(await archive.get(target, "one", call), { ...written, settings: '{"of":"one"}' });
    assert.ok((await readPart(archive, target, folder, "one")).equals(content));
    await assert.rejects(archive.get(target, "two", call), { code: "BACKUP_NOT_FOUND" });
  });

  it("writes truncated chunks again, although nobody has read them", async (context) => {
    const { target, write, assertContent } = await prepareScene(context, newTarget);
    await write("one", "a b c d");
    using store = await openTargetStore(target.location);
    for (const [word, end] of Object.entries({ a: 0, b: 100, c: 4096, d: -1 })) {
      const key = chunkKey(createCodec(target.key).idOf(chunksOf(word)));
      const object = (await store.get(key, call.signal)) ?? assert.fail();
      await store.put(key, object.subarray(0, end), call.signal);
    }
    await write("two", "a b c d");
    await assertContent("two", "a b c d");
  });

  it("refuses another key, and no key", async (context) => {
    const { target } = await prepareScene(context, newTarget);
    for (const key of [keyOf("another key, which is also long enough"), undefined]) {
      await assert.rejects(archive.prepare({ ...target, key }, call), { code: "BACKUP_KEY_WRONG" });
      await assert.rejects(archive.list({ ...target, key }, call), { code: "BACKUP_KEY_WRONG" });
    }
  });

  it("belongs to one project, also with the right key, and also after it has lost its own file", async (context) => {
    const { target, write, listed } = await prepareScene(context, newTarget);
    await write("one", "a");
    const [other, taken] = [{ ...target, project: "other" }, { code: "BACKUP_TARGET_TAKEN" }];
    await assert.rejects(archive.prepare(other, call), taken);
    await assert.rejects(archive.get(other, "one", call), taken);
    await assert.rejects(archive.delete(other, ["one"], call), taken);
    using store = await openTargetStore(target.location);
    await store.delete("blixard-backup.json", call.signal);
    await assert.rejects(archive.prepare(other, call), taken);
    await archive.prepare(target, call);
    assert.deepEqual(await listed(), ["one"]);
  });

  it("neither contains another target, nor lies in one", async (context) => {
    const outer = await newTarget(context);
    const { location } = outer;
    const below = (path: string): TargetAccess => ({
      ...outer,
      location:
        location.kind === "folder"
          ? { ...location, path: `${location.path}/${path}` }
          : { ...location, prefix: `${location.prefix}/${path}` },
    });
    const { prepare } = withinRoots(archive, { roots: [tmpdir()], dataDirectory: "/var/lib/blixard" }, folders);
    await prepare(below("team/shop"), call);
    await assert.rejects(prepare(outer, call), /contains another backup target/);
    await assert.rejects(prepare(below("team/shop/chunks/x"), call), /lies in another backup target/);
    await prepare(below("team/shop-2"), call);
  });

  it("is not created by anything but a user's request", async (context) => {
    const request = await aRequest(await temporaryFolder(context), "one", chunksOf("a"));
    await assert.rejects(archive.write(await newTarget(context), request, call), /is not a backup target/);
  });

  it("frees the chunks of a deleted backup, except those that another one needs", async (context) => {
    const { target, write, listed, assertContent } = await prepareScene(context, newTarget);
    await write("one", "a b");
    await write("two", "b c");
    await archive.delete(target, ["one", "never"], call);
    const { removedChunks, isComplete } = await archive.prune(target, call);
    assert.deepEqual([removedChunks, isComplete], [2, true], "one chunk, and the list of chunks");
    assert.deepEqual(await listed(), ["two"]);
    await assertContent("two", "b c");
  });

  it("does not prune chunks that a running backup has found there", async (context) => {
    const { target, write, leaveChunks, listed, assertContent } = await prepareScene(context, newTarget);
    await leaveChunks("a b");
    const hold = holdAt("put", "backups/");
    const writing = write("one", "a b", interceptedArchive(hold.intercept));
    await hold.reached;
    assert.deepEqual(await listed(), [], "half a backup is not listed");
    assert.deepEqual(await archive.prune(target, call), { removedChunks: 0, freedBytes: 0, isComplete: false });
    hold.release();
    await writing;
    await assertContent("one", "a b");
  });

  it("does not prune chunks that a backup took up after the prune had chosen them", async (context) => {
    const { target, write, leaveChunks, assertContent } = await prepareScene(context, newTarget);
    await leaveChunks("a b");
    const hold = holdAt("put", "locks/");
    const pruning = interceptedArchive(hold.intercept).prune(target, call);
    await hold.reached;
    await write("one", "a");
    hold.release();
    assert.equal((await pruning).removedChunks, 2);
    await assertContent("one", "a");
  });

  it("lets a backup wait for deletions that have begun", async (context) => {
    const { target, write, leaveChunks, assertContent } = await prepareScene(context, newTarget);
    await leaveChunks("a");
    const released = Promise.withResolvers<void>();
    const reached = Promise.withResolvers<void>();
    const pruning = interceptedArchive(async ({ method }, proceed) => {
      if (method !== "delete") return proceed();
      reached.resolve();
      await released.promise;
      return proceed();
    }).prune(target, call);
    await reached.promise;
    let looks = 0;
    const waiting = interceptedArchive(async ({ key }, proceed) => {
      if (key === "locks" && ++looks === 2) released.resolve();
      return proceed();
    });
    await write("one", "a", waiting).finally(released.resolve);
    await pruning;
    await assertContent("one", "a");
  });
}
