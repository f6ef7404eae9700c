/** The worker of backups, with kills and a target that goes away. */
import assert from "node:assert/strict";
import { cp, mkdir, readdir, readFile, readlink, rm, stat, symlink, writeFile } from "node:fs/promises";
import { getPriority } from "node:os";
import { join } from "node:path";
import { it, type TestContext } from "node:test";
import type { ArchiveProgress } from "#backup/archive.ts";
import { createFolderAccess } from "#backup/folder-access.ts";
import { withinRoots } from "#backup/within-roots.ts";
import { MAXIMUM_SHORT_CALLS } from "#backup/worker-archive.ts";
import { succeeds } from "#base/waiting.ts";
import { fixedUser } from "#process/jail/user-ids.ts";
import { runFaults } from "#test/support/archive-faults.ts";
import {
  aRequest,
  call,
  chunksOf,
  filesIn,
  folderTarget,
  readPart,
  temporaryFolder,
  workerArchive,
} from "#test/support/archive-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { mountHanging } from "#test/support/hanging-mount.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { hasRoot } from "#test/support/capability.ts";

const newTarget = async (context: TestContext) => folderTarget(await temporaryFolder(context));

it("loses no listed backup through faults during backups, prunes and restores", (context) =>
  runFaults(context, newTarget));

it("reports the progress of a worker, and lets it remove its lock when it is cancelled", async (context) => {
  const root = await temporaryFolder(context);
  const [folder, target, archive] = [await temporaryFolder(context), folderTarget(root), workerArchive()];
  await archive.prepare(target, call);
  const listed = async () => (await archive.list(target, call)).backups.map(({ id }) => id);
  const reports: ArchiveProgress[] = [];
  const onProgress = (progress: ArchiveProgress): void => void reports.push(progress);
  const { addedBytes } = await archive.write(target, await aRequest(folder, "one", chunksOf("a 0")), {
    ...call,
    onProgress,
  });
  assert.deepEqual(reports.at(-1), { totalBytes: 2 ** 22, doneBytes: 2 ** 22, transferredBytes: addedBytes });

  // A prune on another machine, for which the backup waits.
  const foreign = join(root, "locks", `prune-${"0".repeat(16)}-1-1-${"0".repeat(16)}`);
  await writeFile(foreign, "");
  const cancelling = new AbortController();
  const writing = archive.write(target, await aRequest(folder, "two", chunksOf("b")), cancelling);
  await waitFor("the backup's lock", async () => (await filesIn(join(root, "locks"))).length === 2);
  cancelling.abort(new Error("not needed"));
  await assert.rejects(writing, /not needed/);
  assert.deepEqual([await filesIn(join(root, "locks")), await listed()], [[foreign], ["one"]]);
});

it("reports a worker that ends without an answer", async (context) => {
  const entry = join(await temporaryFolder(context), "worker.js");
  await writeFile(entry, "process.exit(3);", { mode: 0o644 });
  const listing = workerArchive({ entry }).list(await newTarget(context), call);
  await assert.rejects(listing, { code: "BACKUP_INTERRUPTED", message: /exit code 3/ });
});

it("leaves workers to other projects while those of one project hang", async (context) => {
  const entry = join(await temporaryFolder(context), "worker.js");
  const hangForShop = `process.stdin.once("data", (line) => line.includes("shop") ? setInterval(() => {}, 1000) : process.exit(3));`;
  await writeFile(entry, hangForShop, { mode: 0o644 });
  const archive = workerArchive({ entry });
  const [target, end] = [await newTarget(context), new AbortController()];
  let endedCount = 0;
  const hanging = Array.from({ length: MAXIMUM_SHORT_CALLS }, () =>
    succeeds(archive.list({ ...target, project: "shop" }, { signal: end.signal })).then(() => endedCount++),
  );
  await assert.rejects(archive.list({ ...target, project: "blog" }, call), /exit code 3/);
  assert.equal(endedCount, 0);
  end.abort();
  await Promise.all(hanging);
});

it("keeps a worker in the jail with only its target, and knows when its lock is left over", async (context) => {
  if (!hasRoot(context)) return;
  const base = await temporaryFolder(context);
  const [root, archive] = [join(base, "target"), workerArchive()];
  const target = folderTarget(root);
  await archive.prepare(target, call);
  await archive.write(target, await aRequest(base, "one", chunksOf("a")), call);
  assert.ok((await readPart(archive, target, base, "one")).equals(chunksOf("a")));

  // The backup waits for this prune of another machine.
  const locks = join(root, "locks");
  await writeFile(join(locks, `prune-${"0".repeat(16)}-1-1-${"0".repeat(16)}`), "");
  const writing = succeeds(archive.write(target, await aRequest(base, "two", chunksOf("b")), call));
  const findLock = async () => (await readdir(locks)).find((name) => name.startsWith("backup-"));
  await waitFor("the backup's lock", async () => (await findLock()) !== undefined);
  const pid = Number((await findLock())?.split("-")[2]);
  const status = await readFile(`/proc/${pid}/status`, "utf8");
  assert.match(status, new RegExp(`^Uid:\\t${fixedUser("backups").uid}\\t[^]*^CapEff:\\t0+$`, "m"));
  assert.deepEqual(await readdir(`/proc/${pid}/root${base}`), ["target"]);
  assert.notEqual(await readlink(`/proc/${pid}/ns/net`), await readlink("/proc/self/ns/net"));
  assert.equal((await stat(`/proc/${pid}/fd/4`).catch(() => undefined))?.isDirectory() ?? false, false);

  await archive.delete(target, ["one"], call);
  assert.equal((await archive.prune(target, call)).isComplete, false);
  process.kill(pid, "SIGKILL");
  assert.equal(await writing, false);
  assert.equal((await archive.prune(target, call)).isComplete, true);
});

it("gives the worker no folder behind a link, and none that has the files of others", async (context) => {
  if (!hasRoot(context)) return;
  const [base, archive] = [await temporaryFolder(context), workerArchive()];
  await mkdir(join(base, "empty"));
  await symlink("empty", join(base, "link"));
  await assert.rejects(archive.prepare(folderTarget(join(base, "link")), call), /is a symbolic link/);
  const hint = new RegExp(`chown -R ${fixedUser("backups").uid} `);
  await assert.rejects(archive.prepare(folderTarget(base), call), { code: "BACKUP_TARGET_REFUSED", hint });
  for (const path of [base, join(base, "empty")]) assert.equal((await stat(path)).uid, 0);
});

it("takes over a target that root has copied, but only for an admin, and nothing behind a link", async (context) => {
  if (!hasRoot(context)) return;
  const [base, archive] = [await temporaryFolder(context), workerArchive()];
  const [original, copy, other] = [join(base, "original"), join(base, "copy"), join(base, "other")];
  await archive.prepare(folderTarget(original), call);
  await archive.write(folderTarget(original), await aRequest(base, "one", chunksOf("a")), call);
  await cp(original, copy, { recursive: true });
  for (const path of [other, join(copy, "notes")]) await writeFile(path, "");
  for (const link of ["damaged", "chunks/link"]) await symlink(other, join(copy, link));
  const claimant = { clusterId: "new", projectId: "id", mayAdopt: true };
  await assert.rejects(archive.prepare({ ...folderTarget(copy), claimant }, call), { hint: /chown -R/ });
  await archive.prepare({ ...folderTarget(copy), claimant: { ...claimant, mayTakeOver: true } }, call);
  for (const path of [other, join(copy, "notes")]) assert.equal((await stat(path)).uid, 0);
  await rm(join(copy, "damaged"));
  assert.equal(
    (await archive.write(folderTarget(copy), await aRequest(base, "two", chunksOf("a")), call)).addedBytes,
    0,
  );
  assert.ok((await readPart(archive, folderTarget(copy), base, "one")).equals(chunksOf("a")));
});

for (const from of ["at once", "when it makes a folder"] as const) {
  it(`uses a folder while the mount of each other target hangs ${from}`, async (context) => {
    if (!hasRoot(context)) return;
    const [base, end] = [await temporaryFolder(context), new AbortController()];
    // Its time stands still, so no call that hangs ends and makes room.
    const folders = createFolderAccess(createManualClock());
    const archive = withinRoots(
      workerArchive({ folders }),
      { roots: [base], dataDirectory: "/var/lib/blixard" },
      folders,
    );
    await using mounts = new AsyncDisposableStack();
    const hanging: Promise<boolean>[] = [];
    let endedCount = 0;
    for (const [index, project] of ["default", "shop", "blog", "wiki", "default"].entries()) {
      const path = join(base, `mount-${index}`);
      const mount = mounts.use(await mountHanging(path, from));
      const target = { ...folderTarget(join(path, "target")), project };
      const begin = (method: "prepare" | "list") =>
        hanging.push(succeeds(archive[method](target, end)).finally(() => endedCount++));
      begin("prepare");
      await waitFor(`mount ${index} to hang`, mount.hangs);
      begin("list");
    }
    assert.deepEqual(await archive.prepare(folderTarget(join(base, "good")), call), { isNew: true });
    assert.equal(endedCount, 0);
    end.abort();
    assert.ok(!(await Promise.all(hanging)).includes(true));
  });
}

it("gives way to guests only with bulk data, and not while a user waits for a check", async (context) => {
  const entry = join(await temporaryFolder(context), "worker.js");
  await writeFile(entry, `process.exit(100 + require("node:os").getPriority());`, { mode: 0o644 });
  const [archive, target] = [workerArchive({ entry }), await newTarget(context)];
  await assert.rejects(archive.prepare(target, call), new RegExp(`exit code ${100 + getPriority()}$`));
  await assert.rejects(archive.prune(target, call), new RegExp(`exit code ${100 + Math.min(19, getPriority() + 10)}$`));
});

it("refuses an answer of a worker that has the wrong form", async (context) => {
  const entry = join(await temporaryFolder(context), "worker.js");
  await writeFile(entry, `console.log('{"kind":"result","result":{"backups":1}}');`, { mode: 0o644 });
  await assert.rejects(workerArchive({ entry }).list(await newTarget(context), call), /"backups" is not a list/);
});

it("removes the folder of a target that a worker in the jail has cleared", async (context) => {
  const [root, source] = [await temporaryFolder(context), await temporaryFolder(context)];
  const folders = createFolderAccess(createManualClock());
  const archive = withinRoots(workerArchive(), { roots: [root], dataDirectory: "/var/lib/blixard" }, folders);
  const target = folderTarget(join(root, "test"));
  await archive.prepare(target, call);
  await archive.write(target, await aRequest(source, "one", chunksOf("a b")), call);
  await archive.delete(target, ["one"], call);
  assert.deepEqual([await archive.removeIfEmpty(target, call), await readdir(root)], [{ isRemoved: true }, []]);
});
