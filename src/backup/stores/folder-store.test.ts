import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdir, readdir, rename, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { archive, prepareScene } from "#test/support/archive-contract.ts";
import { call, folderTarget, temporaryFolder } from "#test/support/archive-scene.ts";

/** Images of a node have names like this, too. */
const CHUNK = "ab".repeat(32);

async function aScene(context: TestContext) {
  const base = await temporaryFolder(context);
  const root = join(base, "share", "target");
  const outside = join(base, "outside");
  await mkdir(join(outside, "ab"), { recursive: true });
  await writeFile(join(outside, "ab", CHUNK), "an image");
  const scene = await prepareScene(context, async () => folderTarget(root));
  const assertUntouched = async () =>
    assert.deepEqual((await readdir(outside, { recursive: true })).toSorted(), ["ab", `ab/${CHUNK}`]);
  return { ...scene, base, root, outside, assertUntouched };
}

const refused = { code: "BACKUP_TARGET_REFUSED", message: /is a symbolic link/ };

for (const [link, to] of [
  ["chunks", ""],
  ["chunks/ab", "ab"],
] as const) {
  test(`a prune deletes nothing through a link at ${link}`, async (context) => {
    const { root, outside, target, assertUntouched } = await aScene(context);
    await mkdir(join(root, link, ".."), { recursive: true });
    await symlink(join(outside, to), join(root, link));
    await assert.rejects(archive.prune(target, call), refused);
    await assertUntouched();
  });
}

for (const link of ["temporary", "locks", "backups", "chunks"]) {
  test(`a backup writes nothing through a link at ${link}`, async (context) => {
    const { root, outside, write, assertUntouched } = await aScene(context);
    await rm(join(root, link), { recursive: true, force: true });
    await symlink(outside, join(root, link));
    await assert.rejects(write("one", "a"), refused);
    await assertUntouched();
  });
}

test("a target is not reached through a link above it", async (context) => {
  const { base, outside, target, assertUntouched } = await aScene(context);
  await rename(join(base, "share"), join(base, "moved"));
  await symlink(outside, join(base, "share"));
  await assert.rejects(archive.prepare(target, call), refused);
  await assertUntouched();
});

test("a link or a pipe in the place of a backup is not read, and hides no other backup", async (context) => {
  const { root, outside, target, write, listed } = await aScene(context);
  await write("one", "a");
  await symlink(join(outside, "ab", CHUNK), join(root, "backups", "link"));
  spawnSync("mkfifo", [join(root, "backups", "pipe")]);
  await assert.rejects(archive.get(target, "link", call), refused);
  await assert.rejects(archive.get(target, "pipe", call), /is not a plain file/);
  assert.deepEqual(await listed(), ["one"]);
});
