// A folder of requests on disk, in good days and bad ones.
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, stat, writeFile, truncate } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { createBreakingDisk } from "#test/support/breaking-disk.ts";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { systemDisk, type SpoolDisk } from "./spool-disk.ts";
import { createSpoolFolder, type SpoolFolder, type SpoolFolderOptions } from "./spool-folder.ts";

const BLOCK_BYTES = 4_096;
const DAY_MS = 24 * 60 * 60_000;

interface Scene {
  readonly directory: string;
  readonly lost: [items: number, reason: string][];
  readonly problems: unknown[];
  readonly clock: ManualClock;
  folder(overrides?: Partial<SpoolFolderOptions>): SpoolFolder;
}

async function prepare(t: TestContext, disk: SpoolDisk = systemDisk): Promise<Scene> {
  const parent = await mkdtemp(join(tmpdir(), "blixard-spool-"));
  const folders: SpoolFolder[] = [];
  t.after(async () => {
    for (const folder of folders) await folder.close();
    await rm(parent, { recursive: true, force: true });
  });
  const scene: Scene = {
    directory: join(parent, "telemetry-spool", "traces", "somewhere"),
    lost: [],
    problems: [],
    clock: createManualClock(),
    folder(overrides = {}) {
      const folder = createSpoolFolder({
        directory: scene.directory,
        limitBytes: () => 1 << 20,
        disk,
        clock: scene.clock,
        onLost: (items, reason) => scene.lost.push([items, reason]),
        onProblem: (error) => scene.problems.push(error),
        ...overrides,
      });
      folders.push(folder);
      return folder;
    },
  };
  return scene;
}

function request(text: string, items = 1): { readonly bytes: Buffer; readonly items: number } {
  return { bytes: Buffer.from(text), items };
}

async function drain(folder: SpoolFolder): Promise<string[]> {
  const texts: string[] = [];
  for (let next = await folder.next(); next !== undefined; next = await folder.next()) {
    texts.push(Buffer.from(next.bytes).toString());
    await folder.settle();
  }
  return texts;
}

test("stored requests are returned in order, in the same process or the next one, and then use no space", async (t) => {
  const scene = await prepare(t);
  const first = scene.folder();
  for (const text of ["a", "b", "c"]) assert.equal(await first.append(request(text, 2)), true);
  assert.equal(Buffer.from((await first.next())?.bytes ?? []).toString(), "a");
  await first.settle();
  assert.equal(first.usage().items, 4);
  assert.equal(first.usage().oldestMs, scene.clock.now());
  await first.close();
  const second = scene.folder();
  await second.append(request("d"));
  assert.deepEqual(await drain(second), ["b", "c", "d"]);
  assert.deepEqual(second.usage(), { bytes: 0, limitBytes: 1 << 20, items: 0 });
  assert.deepEqual(await readdir(scene.directory), []);
  assert.deepEqual(scene.lost, []);
});

test("a request whose outcome was not recorded is returned again at the next start", async (t) => {
  const scene = await prepare(t);
  const first = scene.folder();
  await first.append(request("a"));
  await first.next();
  await first.close();
  assert.deepEqual(await drain(scene.folder()), ["a"]);
});

test("only the node's user can read the directory", async (t) => {
  const scene = await prepare(t);
  await scene.folder().append(request("a"));
  assert.equal((await stat(scene.directory)).mode & 0o777, 0o700);
  const [name] = await readdir(scene.directory);
  assert.equal((await stat(join(scene.directory, name ?? ""))).mode & 0o777, 0o600);
});

test("above the limit, the oldest requests are deleted and counted", async (t) => {
  const scene = await prepare(t);
  const folder = scene.folder({ limitBytes: () => 5 * BLOCK_BYTES });
  for (let number = 0; number < 20; number++) await folder.append(request(`${number} ${"x".repeat(400)}`, 3));
  assert.equal(folder.usage().bytes, 5 * BLOCK_BYTES);
  const kept = (await drain(folder)).map((text) => Number(text.split(" ")[0]));
  const lost = scene.lost.reduce((sum, [items]) => sum + items, 0);
  assert.equal(kept.length * 3 + lost, 60);
  assert.deepEqual(kept, [15, 16, 17, 18, 19]);
  assert.ok(scene.lost.every(([, reason]) => reason === "spool_full"));
});

test("a request that is being sent while its space is needed does not count as lost", async (t) => {
  const scene = await prepare(t);
  const folder = scene.folder({ limitBytes: () => 3 * BLOCK_BYTES });
  await folder.append(request("under way", 7));
  await folder.next();
  for (let number = 0; number < 10; number++) await folder.append(request("x".repeat(400)));
  await folder.settle();
  const kept = (await drain(folder)).length;
  assert.equal(
    scene.lost.reduce((sum, [items]) => sum + items, 0),
    10 - kept,
  );
});

test("a request that is larger than the limit is not stored", async (t) => {
  const scene = await prepare(t);
  assert.equal(await scene.folder({ limitBytes: () => 1_000 }).append(request("x")), false);
  assert.deepEqual(scene.lost, []);
});

test("requests are deleted after a week", async (t) => {
  const scene = await prepare(t);
  const folder = scene.folder();
  await folder.append(request("old", 5));
  await scene.clock.advance(6 * DAY_MS);
  await folder.append(request("younger"));
  await scene.clock.advance(2 * DAY_MS);
  assert.deepEqual(await drain(folder), ["younger"]);
  assert.deepEqual(scene.lost, [[5, "expired"]]);
});

test("requests outlast a clock that is a month ahead, also in the next process", async (t) => {
  const scene = await prepare(t);
  await scene.folder().append(request("kept"));
  scene.clock.setTime(scene.clock.now() + 30 * DAY_MS);
  assert.deepEqual([await drain(scene.folder()), scene.lost], [["kept"], []]);
});

test("unknown files and invalid ones with our names are ignored", async (t) => {
  const scene = await prepare(t);
  await mkdir(scene.directory, { recursive: true });
  await writeFile(join(scene.directory, "notes.txt"), "mine");
  const rubbish = "0000000000000000-2-1700000000000-500-00000000.request";
  await writeFile(join(scene.directory, rubbish), Buffer.alloc(500, 7));
  const folder = scene.folder();
  assert.equal(await folder.append(request("a")), true);
  assert.deepEqual(await drain(folder), ["a"]);
  assert.deepEqual(await readdir(scene.directory), ["notes.txt"]);
  assert.deepEqual(scene.lost, [[2, "spool_corrupted"]]);
});

test("requests in a file that a power failure left empty are counted as lost", async (t) => {
  const scene = await prepare(t);
  const folder = scene.folder();
  await folder.append(request("a", 1));
  await folder.close();
  const [name = ""] = await readdir(scene.directory);
  await truncate(join(scene.directory, name), 0);
  assert.deepEqual(await drain(scene.folder()), []);
  assert.deepEqual(scene.lost, [[1, "spool_corrupted"]]);
  assert.deepEqual(await readdir(scene.directory), []);
});

test("on a full disk, the oldest requests are deleted, then new ones are not stored until there is space", async (t) => {
  const disk = createBreakingDisk();
  const scene = await prepare(t, disk);
  const folder = scene.folder();
  await folder.append(request("x".repeat(450), 1));
  await folder.append(request("y".repeat(450), 1));
  disk.capacityBytes = 1_000;
  assert.equal(await folder.append(request("z".repeat(450), 1)), true);
  assert.deepEqual(scene.lost, [[1, "spool_full"]]);
  disk.capacityBytes = 10;
  assert.equal(await folder.append(request("w".repeat(450), 1)), false);
  assert.equal(scene.problems.length, 1);
  assert.equal(await folder.append(request("w".repeat(450), 1)), false);
  assert.equal(scene.problems.length, 1, "said once");
  disk.capacityBytes = Number.POSITIVE_INFINITY;
  assert.equal(await folder.append(request("v", 1)), true);
  const texts = (await drain(folder)).map((text) => text[0]);
  const lost = scene.lost.reduce((sum, [items]) => sum + items, 0);
  assert.equal(texts.length + lost, 4, "each of the four that were kept came back or was counted");
  assert.equal(texts.at(-1), "v");
});

test("if the directory is not writable, nothing is stored, and writing is tried again", async (t) => {
  const scene = await prepare(t);
  const parent = join(scene.directory, "..", "..");
  await mkdir(join(parent, ".."), { recursive: true });
  await writeFile(parent, "a file in the way");
  const folder = scene.folder();
  assert.equal(await folder.append(request("a")), false);
  assert.equal(await folder.append(request("a")), false);
  assert.equal(scene.problems.length, 1);
  assert.equal(await folder.next(), undefined);
  await rm(parent);
  assert.equal(await folder.append(request("b")), true);
  assert.deepEqual(await drain(folder), ["b"]);
});

test("a reader that waits is woken by the first request, and released at the end", async (t) => {
  const scene = await prepare(t);
  const folder = scene.folder();
  const filled = folder.filled(AbortSignal.timeout(30_000));
  await folder.append(request("a"));
  await filled;
  await drain(folder);
  const end = new AbortController();
  const waiting = folder.filled(end.signal);
  end.abort(new Error("the end"));
  await assert.rejects(waiting, /the end/);
});

test("a deleted directory is created again, and its requests are counted as lost", async (t) => {
  const scene = await prepare(t);
  const folder = scene.folder();
  for (const text of ["a", "b"]) await folder.append(request(text.repeat(150), 2));
  await rm(scene.directory, { recursive: true });
  assert.equal(await folder.append(request("c")), true);
  assert.deepEqual(await drain(folder), ["c"]);
  assert.equal(
    scene.lost.reduce((sum, [items]) => sum + items, 0),
    4,
  );
});

test("a VM that fills the spool loses its own requests and no other's, also after a restart", async (t) => {
  const scene = await prepare(t);
  const limitBytes = (): number => 6 * BLOCK_BYTES;
  const flood = async (folder: SpoolFolder): Promise<void> => {
    for (let count = 0; count < 10; count++) await folder.append({ bytes: Buffer.from("noisy"), items: 7, owner: "b" });
  };
  const first = scene.folder({ limitBytes });
  await first.append({ bytes: Buffer.from("quiet"), items: 1, owner: "a" });
  await flood(first);
  const second = scene.folder({ limitBytes });
  await flood(second);
  assert.equal(Buffer.from((await second.next())?.bytes ?? []).toString(), "quiet");
  assert.deepEqual(
    scene.lost,
    Array.from({ length: 15 }, () => [7, "spool_full"]),
  );
});
