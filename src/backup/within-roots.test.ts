import assert from "node:assert/strict";
import { mkdir, readdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { archive } from "#test/support/archive-contract.ts";
import { aRequest, call, chunksOf, folderTarget, folders, temporaryFolder } from "#test/support/archive-scene.ts";
import { outcomesOf } from "#test/support/outcomes.ts";
import { withinRoots } from "./within-roots.ts";

test("a folder target lies below a root, and never in the node's data directory", async (context) => {
  const base = await temporaryFolder(context);
  const root = join(base, "mnt");
  const dataDirectory = join(base, "data");
  await Promise.all([mkdir(root), mkdir(dataDirectory)]);
  await symlink(dataDirectory, join(root, "link"));
  const prepare = (path: string, ...roots: string[]) =>
    withinRoots(archive, { roots, dataDirectory }, folders).prepare(folderTarget(path), call);
  await assert.rejects(prepare(`${root}-2`, root), /is not below a root/);
  await assert.rejects(prepare(join(root, "a")), /is not below a root/);
  await assert.rejects(prepare(join(root, "link", "a"), root), /is a symbolic link/);
  for (const wide of ["/", base, dataDirectory, join(dataDirectory, "trust")])
    await assert.rejects(prepare(join(dataDirectory, "trust", "a"), root, wide), /overlaps the node's data directory/);
  assert.deepEqual([(await readdir(base)).toSorted(), await readdir(dataDirectory)], [["data", "mnt"], []]);
  assert.deepEqual(await prepare(join(root, "a"), base, root), { isNew: true });
});

test("a target is not used any more when its root is taken away", async (context) => {
  const target = folderTarget(await temporaryFolder(context));
  await archive.prepare(target, call);
  const limited = withinRoots(archive, { roots: ["/mnt"], dataDirectory: "/var/lib/blixard" }, folders);
  for (const work of [() => limited.list(target, call), () => limited.prune(target, call)])
    await assert.rejects(work, { code: "BACKUP_TARGET_REFUSED", hint: /^Use a folder below \/mnt\./ });
});

test("of two targets that are created in each other at the same time, at most one succeeds", async (context) => {
  const root = await temporaryFolder(context);
  const { prepare } = withinRoots(archive, { roots: [root], dataDirectory: "/var/lib/blixard" }, folders);
  const outcomes = await outcomesOf(["a", "a/b"].map((path) => prepare(folderTarget(join(root, path)), call)));
  assert.match(outcomes.join("\n"), /(lies in|contains) another backup target/);
});

test("a cleared target loses its folder, unless that has backups or other files, or is a root", async (context) => {
  const [root, source] = [await temporaryFolder(context), await temporaryFolder(context)];
  const limited = withinRoots(archive, { roots: [root], dataDirectory: "/var/lib/blixard" }, folders);
  const clear = async (path: string) => (await limited.removeIfEmpty(folderTarget(path), call)).isRemoved;
  const [used, shared] = [join(root, "used"), join(root, "shared")];
  await archive.prepare(folderTarget(used), call);
  await archive.write(folderTarget(used), await aRequest(source, "one", chunksOf("a b")), call);
  assert.equal(await clear(used), false);
  await archive.delete(folderTarget(used), ["one"], call);
  assert.deepEqual([await clear(used), await clear(used), await readdir(root)], [true, true, []]);

  await archive.prepare(folderTarget(shared), call);
  await writeFile(join(shared, "notes"), "mine");
  assert.deepEqual([await clear(shared), (await readdir(shared)).includes("notes")], [true, true]);

  const wide = withinRoots(archive, { roots: [used], dataDirectory: "/var/lib/blixard" }, folders);
  await archive.prepare(folderTarget(used), call);
  assert.deepEqual(await wide.removeIfEmpty(folderTarget(used), call), { isRemoved: true });
  assert.ok((await readdir(root)).includes("used"));
});
