import assert from "node:assert/strict";
import { createDecipheriv, createHmac, hash, hkdfSync } from "node:crypto";
import { chmod, cp, link, mkdir, readFile, rename, rm, stat, truncate, utimes, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { zstdDecompressSync } from "node:zlib";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { archive, prepareScene, testArchiveContract } from "#test/support/archive-contract.ts";
import {
  aDescription,
  aRequest,
  call,
  chunksOf,
  filesIn,
  folderTarget,
  holdAt,
  interceptedArchive,
  KEY_TEXT,
  keyOf,
  readPart,
  temporaryFolder,
} from "#test/support/archive-scene.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createDirectArchive } from "./direct-archive.ts";
import { createCodec } from "./format/codec.ts";
import { CHUNK_BYTES } from "./format/manifest.ts";
import { chunkKey } from "./format/repository.ts";

const newTarget = async (context: TestContext) => folderTarget(join(await temporaryFolder(context), "target"));
const codec = createCodec(keyOf(KEY_TEXT));
const lost = (): Promise<never> =>
  Promise.reject(new BlixardError("BACKUP_TARGET_UNAVAILABLE", "the request was lost"));

async function aScene(context: TestContext) {
  const root = join(await temporaryFolder(context), "target");
  return {
    ...(await prepareScene(context, async () => folderTarget(root))),
    root,
    pathOf: (word: string) => join(root, chunkKey(codec.idOf(chunksOf(word)))),
    async ageLocks() {
      const past = new Date(Date.now() - 16 * 60_000);
      for (const path of await filesIn(join(root, "locks"))) await utimes(path, past, past);
    },
  };
}

/** Pauses before repeated requests take no time. */
function hurried(): Clock {
  const clock = createSystemClock({ keepsAlive: true });
  return { ...clock, delay: (delayMs, signal) => clock.delay(delayMs <= 8_000 ? 1 : delayMs, signal) };
}

describe("a target in a folder", () => {
  testArchiveContract(newTarget);

  it("stores equal data once, compressed, and no zeros", async (context) => {
    const { root, write } = await aScene(context);
    const first = await write("one", "a 0 a b");
    assert.equal((await filesIn(join(root, "chunks"))).length, 3, "two chunks and their list");
    assert.equal(first.dataBytes, 3 * CHUNK_BYTES);
    assert.ok(first.addedBytes < 10_000 + 3 * 1024, "each has up to 1 KiB of padding");
    assert.equal((await write("two", "a 0 a b")).addedBytes, 0);
  });

  it("reveals neither content, nor its hashes, nor names of VMs", async (context) => {
    const { root, write } = await aScene(context);
    await write("one", "a");
    for (const path of await filesIn(root)) {
      assert.notEqual(basename(path), hash("sha256", chunksOf("a")));
      const object = await readFile(path);
      assert.ok(!object.includes(chunksOf("a").subarray(0, 32)) && !object.includes(KEY_TEXT), path);
      assert.throws(() => zstdDecompressSync(object), path);
    }
  });

  it("can be read by the documentation alone", async (context) => {
    const { root, write } = await aScene(context);
    await write("one", "a 0 b");
    const keyFor = (info: string) => Buffer.from(hkdfSync("sha256", KEY_TEXT, "blixard-backup-1", info, 32));
    async function readObject(name: string): Promise<Buffer> {
      const object = await readFile(join(root, name));
      const decipher = createDecipheriv("aes-256-gcm", keyFor("encryption"), object.subarray(0, 12));
      decipher.setAAD(Buffer.from(name)).setAuthTag(object.subarray(-16));
      return zstdDecompressSync(Buffer.concat([decipher.update(object.subarray(12, -16)), decipher.final()]));
    }
    async function readChunk(id: string): Promise<Buffer> {
      if (/^0+$/.test(id)) return Buffer.alloc(2 ** 21);
      const content = await readObject(`chunks/${id.slice(0, 2)}/${id}`);
      assert.equal(createHmac("sha256", keyFor("names")).update(content).digest("hex"), id);
      return content;
    }
    assert.deepEqual(JSON.parse(await readFile(join(root, "blixard-backup.json"), "utf8")), {
      format: "blixard-backup",
      version: 1,
      encryption: "aes-256-gcm",
      keyCheck: keyFor("check").toString("hex"),
      project: "default",
    });
    const { parts } = JSON.parse(String(await readObject("backups/one"))) as { parts: [{ pages: [string] }] };
    const ids = (await readChunk(parts[0].pages[0])).toString("hex").match(/.{64}/g) ?? [];
    assert.ok(Buffer.concat(await Promise.all(ids.map(readChunk))).equals(chunksOf("a 0 b")));
  });

  it("works without encryption, and then refuses a key", async (context) => {
    const encrypted = await newTarget(context);
    const { write, assertContent } = await prepareScene(context, async () => ({ ...encrypted, key: undefined }));
    await write("one", "a 0 b");
    await assertContent("one", "a 0 b");
    assert.equal((await write("two", "a 0 b")).addedBytes, 0);
    await assert.rejects(archive.list(encrypted, call), /is not encrypted, but a key was given/);
  });

  it("refuses a short key, and accepts the right one with a line break", async (context) => {
    const { target } = await aScene(context);
    await assert.rejects(archive.prepare({ ...target, key: keyOf("secret") }, call), { code: "INVALID_ARGUMENT" });
    assert.deepEqual(await archive.prepare({ ...target, key: keyOf(`${KEY_TEXT}\r\n`) }, call), { isNew: false });
  });

  it("gets its own file back only with the key of its backups", async (context) => {
    const { root, target, write, assertContent } = await aScene(context);
    await write("one", "a");
    await rm(join(root, "blixard-backup.json"));
    await assert.rejects(archive.prepare({ ...target, key: keyOf("x".repeat(32)) }, call), {
      code: "BACKUP_KEY_WRONG",
    });
    await archive.prepare(target, call);
    await assertContent("one", "a");
  });

  it("returns the backup that an earlier attempt has completed", async (context) => {
    const { write, assertContent } = await aScene(context);
    assert.deepEqual(await write("one", "a"), await write("one", "b"));
    await assertContent("one", "a");
  });

  it("keeps a large disk that has only zeros without any chunk", async (context) => {
    const { root, target } = await aScene(context);
    const parts = [{ name: "data", kind: "disk", sizeBytes: 2 ** 35, from: { kind: "zeros" } }] as const;
    const { dataBytes } = await archive.write(
      target,
      { description: aDescription("one"), settings: "{}", parts },
      call,
    );
    assert.deepEqual([dataBytes, await filesIn(join(root, "chunks"))], [0, []]);
  });

  it("refuses IDs that are paths", async (context) => {
    const { target } = await aScene(context);
    await assert.rejects(archive.delete(target, ["../blixard-backup.json"], call), { code: "INVALID_ARGUMENT" });
  });

  it("prunes a large target in rounds, and leaves the files of others alone", async (context) => {
    const { root, target, write, leaveChunks, assertContent } = await aScene(context);
    await write("one", "a b");
    await leaveChunks("a c d e");
    const foreign = [join(root, "notes"), join(root, "temporary", "notes"), join(root, "chunks", "00", "notes")];
    await mkdir(join(root, "chunks", "00"), { recursive: true });
    const left = join(root, "temporary", crypto.randomUUID());
    for (const path of [...foreign, left]) await writeFile(path, "").then(() => utimes(path, 0, 0));
    const pruned = await createDirectArchive({
      clock: createSystemClock(),
      tasks: strictTasks(),
      chunksInRound: 1,
    }).prune(target, call);
    assert.equal(pruned.removedChunks, 4);
    const files = await filesIn(root);
    assert.ok(foreign.every((path) => files.includes(path)) && !files.includes(left));
    await assertContent("one", "a b");
  });
});

describe("a damaged target", () => {
  const damages: Record<string, (path: string, other: string) => Promise<void>> = {
    missing: (path) => rm(path),
    truncated: (path) => truncate(path, 100),
    "replaced by another one": (path, other) => cp(other, path),
    async changed(path) {
      const object = await readFile(path);
      await writeFile(path, object.fill(object.readUInt8(1000) ^ 1, 1000, 1001));
    },
  };
  for (const [name, damage] of Object.entries(damages)) {
    it(`restores nothing from a chunk that is ${name}, and the next backup repairs it`, async (context) => {
      const { folder, root, target, write, pathOf, assertContent } = await aScene(context);
      await write("one", "a b");
      await damage(pathOf("b"), pathOf("a"));
      await assert.rejects(readPart(archive, target, folder, "one"), { code: "BACKUP_DAMAGED", message: /chunks\// });
      assert.deepEqual(
        (await filesIn(folder)).filter((path) => path.includes("restored")),
        [],
      );
      await write("two", "b");
      await assertContent("one", "a b");
      assert.deepEqual(await filesIn(join(root, "damaged")), []);
    });
  }

  it("is repaired by one check and one backup, however many chunks and parts are damaged", async (context) => {
    const { folder, target, write, pathOf } = await aScene(context);
    const [many, last] = ["a b c d e f g h i j", "k"];
    const request = await aRequest(folder, "one", chunksOf(many));
    const more = (await aRequest(folder, "more", chunksOf(last))).parts.map((part) => ({ ...part, name: "data/more" }));
    const { parts } = await archive.write(target, { ...request, parts: [...request.parts, ...more] }, call);
    const verify = () =>
      archive.restore(target, { id: "one", parts: parts.map(({ name }) => ({ name, to: { kind: "nowhere" } })) }, call);
    for (const word of [...many.split(" "), last]) await writeFile(pathOf(word), "damage", { flag: "r+" });
    await assert.rejects(verify, { code: "BACKUP_DAMAGED" });
    await write("two", `${many} ${last}`);
    await verify();
  });

  it("notices a wrong chunk without encryption too", async (context) => {
    const root = await temporaryFolder(context);
    const { write, assertContent } = await prepareScene(context, async () => ({
      ...folderTarget(root),
      key: undefined,
    }));
    await write("one", "a b");
    const [one = "", other = ""] = ["a", "b"].map((word) => join(root, chunkKey(hash("sha256", chunksOf(word)))));
    await cp(one, other);
    await assert.rejects(assertContent("one", "a b"), { code: "BACKUP_DAMAGED" });
  });

  it("lists the other backups beside a damaged or newer one, and prunes only when that is deleted", async (context) => {
    const { root, target, write, leaveChunks } = await aScene(context);
    await write("good", "a");
    await leaveChunks("b");
    await cp(join(root, "backups/good"), join(root, "backups/moved"));
    await writeFile(join(root, "backups/newer"), await codec.encode("backups/newer", Buffer.from('{"version":2}')));
    const { backups, unreadable } = await archive.list(target, call);
    assert.deepEqual(
      [backups, unreadable].map((list) => list.map(({ id }) => id)),
      [["good"], ["moved", "newer"]],
    );
    await assert.rejects(archive.get(target, "newer", call), { code: "BACKUP_TOO_NEW" });
    await archive.delete(target, ["moved"], call);
    await assert.rejects(archive.prune(target, call), { code: "BACKUP_TOO_NEW" });
    await rename(join(root, "backups/newer"), join(root, "backups/moved"));
    await assert.rejects(archive.prune(target, call), { code: "BACKUP_DAMAGED" });
    await archive.delete(target, ["moved"], call);
    assert.equal((await archive.prune(target, call)).removedChunks, 2);
  });

  it("lists the other backups beside one that the node may not read", async (context) => {
    const { root, target, write } = await aScene(context);
    for (const id of ["good", "refused"]) await write(id, "a");
    // Root may read every file, but not a hard link in a folder that others can write.
    await chmod(join(root, "backups"), 0o777);
    await link(join(root, "backups/refused"), join(root, "other-name"));
    const { backups, unreadable } = await archive.list(target, call);
    assert.deepEqual([backups.map(({ id }) => id), unreadable.map(({ id }) => id)], [["good"], ["refused"]]);
    await assert.rejects(archive.prune(target, call), { code: "BACKUP_TARGET_REFUSED" });
    await archive.delete(target, ["good"], call);
    await assert.rejects(archive.list(target, call), { code: "BACKUP_TARGET_REFUSED" });
  });

  it("lists and makes other backups beside a manifest with a read error, and keeps its chunks", async (context) => {
    const { folder, target, write, assertContent } = await aScene(context);
    await write("broken", "a");
    const failing = interceptedArchive(({ method, key }, proceed) =>
      method === "get" && key === "backups/broken" ? lost() : proceed(),
    );
    const listed = async () => {
      const { backups, unreadable } = await failing.list(target, call);
      return [backups, unreadable].map((list) => list.map(({ id }) => id));
    };
    assert.deepEqual(await listed(), [[], ["broken"]]);
    const hint = { mark: "next", since: { backupId: "broken", mark: "broken" } };
    await failing.write(target, { ...(await aRequest(folder, "next", chunksOf("b"))), hint }, call);
    assert.deepEqual(await listed(), [["next"], ["broken"]]);
    await assert.rejects(failing.prune(target, call), /the chunks of backup broken are unknown/);
    await assertContent("broken", "a");
  });

  it("has all chunks with read errors marked by one check", async (context) => {
    const { root, target, write, pathOf } = await aScene(context);
    const words = "a b c d e f g h i j k l";
    await write("one", words);
    const broken = words.split(" ").map((word) => basename(pathOf(word)));
    const failing = interceptedArchive(({ method, key }, proceed) =>
      method === "get" && broken.includes(basename(key)) ? lost() : proceed(),
    );
    const parts = [{ name: "data/file", to: { kind: "nowhere" } }] as const;
    await assert.rejects(failing.restore(target, { id: "one", parts }, call), { code: "BACKUP_TARGET_UNAVAILABLE" });
    assert.deepEqual(
      (await filesIn(join(root, "damaged"))).map((path) => basename(path)),
      broken.toSorted(),
    );
  });

  it("is not touched if a newer release has created it", async (context) => {
    const { root, target, write } = await aScene(context);
    await writeFile(join(root, "blixard-backup.json"), '{"version":2}');
    for (const work of [
      () => archive.prepare(target, call),
      () => archive.prune(target, call),
      () => write("one", "a"),
    ]) {
      await assert.rejects(work, { code: "BACKUP_TOO_NEW" });
    }
    assert.equal((await filesIn(root)).length, 1);
  });
});

describe("a target that misbehaves", () => {
  for (const prefix of ["chunks/", "backups/", "locks/"]) {
    it(`fails a backup if it accepts ${prefix} but keeps nothing`, async (context) => {
      const { write, listed } = await aScene(context);
      const lying = interceptedArchive(async ({ method, key }, proceed) =>
        method === "put" && key.startsWith(prefix) ? undefined : proceed(),
      );
      await assert.rejects(write("one", "a", lying), /did not keep it|lost its lock/);
      assert.deepEqual(await listed(), []);
    });
  }

  it("is neither written to nor pruned if its lists lag behind", async (context) => {
    const { target, write, leaveChunks } = await aScene(context);
    await leaveChunks("a");
    const lagging = interceptedArchive(async ({ key }, proceed) => (key === "locks" ? { objects: [] } : proceed()));
    await assert.rejects(write("one", "a", lagging), /does not list an object/);
    await assert.rejects(lagging.prune(target, call), /does not list an object/);
  });

  it("fails a backup if it is unmounted halfway, and does not fill the mount point", async (context) => {
    const { root, write } = await aScene(context);
    const hold = holdAt("stat", "chunks/");
    const writing = write("one", "a", interceptedArchive(hold.intercept));
    await hold.reached;
    await rename(root, `${root}-away`);
    await mkdir(root);
    hold.release();
    await assert.rejects(writing, { code: "BACKUP_TARGET_UNAVAILABLE" });
    assert.deepEqual(await filesIn(root), []);
  });

  it("does not look empty to a prune while it is away", async (context) => {
    const { root, target, write, assertContent } = await aScene(context);
    await write("one", "a");
    const flickering = interceptedArchive(async ({ key }, proceed) => {
      if (key === "backups") await rename(root, `${root}-away`);
      return proceed();
    });
    await assert.rejects(flickering.prune(target, call), { code: "BACKUP_TARGET_UNAVAILABLE" });
    await rename(`${root}-away`, root);
    await assertContent("one", "a");
  });

  it("gets requests again that were lost", async (context) => {
    const { write, assertContent } = await aScene(context);
    const seen = new Set<string>();
    const lossy = interceptedArchive(
      ({ method, key }, proceed) => (seen.has(method + key) || !seen.add(method + key) ? proceed() : lost()),
      { clock: hurried(), isRemote: true },
    );
    await write("one", "a b", lossy);
    await assertContent("one", "a b");
  });

  it("stays locked while a manifest may still arrive", async (context) => {
    const { target, write, assertContent } = await aScene(context);
    const late: (() => Promise<unknown>)[] = [];
    const delaying = interceptedArchive(
      ({ method, key }, proceed) =>
        method === "put" && key.startsWith("backups/") && late.push(proceed) > 0 ? lost() : proceed(),
      { clock: hurried(), isRemote: true },
    );
    await assert.rejects(write("one", "a", delaying), /the request was lost/);
    assert.equal((await archive.prune(target, call)).isComplete, false);
    await late[0]?.();
    await assertContent("one", "a");
  });

  it("lets a lock from a clock that was ahead age from now on", async (context) => {
    const { root, target, leaveChunks } = await aScene(context);
    await leaveChunks("a");
    const lock = join(root, "locks", `backup-${"1".repeat(16)}-1-1-${"2".repeat(16)}`);
    const nextMonth = new Date(Date.now() + 30 * 86_400_000);
    await writeFile(lock, "");
    await utimes(lock, nextMonth, nextMonth);
    assert.equal((await archive.prune(target, call)).isComplete, false, "its holder may still work");
    const older = new Date((await stat(lock)).mtimeMs - 16 * 60_000);
    await utimes(lock, older, older);
    assert.equal((await archive.prune(target, call)).isComplete, true);
  });

  it("fails a backup if it stops answering", async (context) => {
    const { write, listed } = await aScene(context);
    const clock = createManualClock();
    const hold = holdAt("put", "chunks/");
    const failing = assert.rejects(
      write("one", "a", interceptedArchive(hold.intercept, { clock })),
      /did not answer within 60 s/,
    );
    await hold.reached;
    await clock.advance(60_000);
    await failing;
    assert.deepEqual(await listed(), []);
  });

  it("is left without a lock by a backup that is cancelled", async (context) => {
    const { folder, root, target } = await aScene(context);
    const hold = holdAt("put", "chunks/");
    const cancelling = new AbortController();
    const writing = interceptedArchive(hold.intercept).write(
      target,
      await aRequest(folder, "one", chunksOf("a")),
      cancelling,
    );
    await hold.reached;
    cancelling.abort(new Error("not needed"));
    await assert.rejects(writing, /not needed/);
    assert.deepEqual(await filesIn(join(root, "locks")), []);
  });
});

describe("a job whose machine stood still", () => {
  it("lists no backup whose chunks a prune has removed meanwhile", async (context) => {
    const { target, write, listed, ageLocks } = await aScene(context);
    const hold = holdAt("put", "backups/");
    const writing = write("one", "a", interceptedArchive(hold.intercept));
    await hold.reached;
    await ageLocks();
    assert.equal((await archive.prune(target, call)).removedChunks, 2);
    hold.release();
    await assert.rejects(writing, { code: "BACKUP_INTERRUPTED" });
    assert.deepEqual(await listed(), []);
  });

  it("prunes no chunk that a backup has taken up meanwhile", async (context) => {
    const { target, write, leaveChunks, ageLocks, assertContent } = await aScene(context);
    await leaveChunks("a");
    const clock = createManualClock();
    let looks = 0;
    const sleeping = interceptedArchive(
      async ({ key }, proceed) => {
        const answer = await proceed();
        if (key !== "locks" || ++looks < 2) return answer;
        await ageLocks();
        await write("one", "a");
        clock.setTime(clock.now() + 16 * 60_000);
        return answer;
      },
      { clock },
    );
    await assert.rejects(sleeping.prune(target, call), /lost its lock/);
    await assertContent("one", "a");
  });
});
