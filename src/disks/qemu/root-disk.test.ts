import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { launchRequest } from "#test/support/qemu-scene.ts";
import { vmFilesIn } from "#test/support/vm-files.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { deletePreviousRoots, replaceRootDisk } from "./root-disk.ts";
import { descriptionOf, writeVmDescription } from "./vm-description.ts";
import { exists } from "./vm-disks.ts";

async function createVm(t: TestContext) {
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-root-"));
  t.after(() => rm(vmsDir, { recursive: true }));
  const directory = vmDirectoryOf(vmsDir, "vm");
  const root = join(directory.guest, "root.qcow2");
  await mkdir(directory.guest, { recursive: true });
  let made = 0;

  /** As a launch does it. Returns the content of the root disk. */
  async function start(digest: string, rootResetTimeMs: number, { crashes = false } = {}): Promise<string> {
    const files = { kernelPath: undefined, initrdPath: undefined, disk: undefined };
    const request = { ...launchRequest({ ...files, digest, commandLine: "", guestAgent: true }), rootResetTimeMs };
    await replaceRootDisk(vmFilesIn(vmsDir), request, async () => {});
    if (!(await exists(root))) await writeFile(root, `disk ${++made} of ${digest}`);
    if (!crashes) await writeVmDescription(directory.description, descriptionOf(request));
    return readFile(root, "utf8");
  }

  await start("v1", 0);
  return { directory, start };
}

test("a VM gets its old root disk back if the new image was never ready", async (t) => {
  const { start } = await createVm(t);
  assert.equal(await start("v2", 1), "disk 2 of v2");
  assert.equal(await start("v2", 1), "disk 2 of v2");
  assert.equal(await start("v1", 2), "disk 1 of v1");
});

test("the old root disk is gone once the guest was ready with the new one", async (t) => {
  const { directory, start } = await createVm(t);
  await start("v2", 1);
  await deletePreviousRoots(directory);
  assert.equal(await start("v1", 2), "disk 3 of v1");
});

test("a deletion of old root disks also removes what an interrupted one has left", async (t) => {
  const { directory, start } = await createVm(t);
  await start("v2", 1);
  await rename(directory.previousRoots, directory.deletedRoots);
  assert.equal(await start("v1", 2), "disk 3 of v1");
  await deletePreviousRoots(directory);
  assert.deepEqual([await exists(directory.previousRoots), await exists(directory.deletedRoots)], [false, false]);
});

test("a VM keeps its root disk if it got another image and the old one again before it started", async (t) => {
  const { start } = await createVm(t);
  assert.equal(await start("v1", 2), "disk 1 of v1");
});

test("a crash during the replacement loses nothing, and leaves no disk of the wrong image", async (t) => {
  const { start } = await createVm(t);
  await start("v2", 1, { crashes: true });
  await start("v2", 1, { crashes: true });
  assert.equal(await start("v1", 2, { crashes: true }), "disk 1 of v1");
  assert.match(await start("v3", 3), /of v3/);
  assert.equal(await start("v1", 4), "disk 1 of v1");
});

test("many images that never become ready leave few disks, and the last good one", async (t) => {
  const { directory, start } = await createVm(t);
  for (let version = 2; version < 12; version++) await start(`v${version}`, version);
  assert.equal((await readdir(directory.previousRoots)).length, 3);
  assert.equal(await start("v1", 12), "disk 1 of v1");
});

test("a restored store that has forgotten the new image does not cost the root disk", async (t) => {
  const { directory, start } = await createVm(t);
  await start("v2", 5);
  await deletePreviousRoots(directory);
  await assert.rejects(start("v1", 0), { code: "VM_STATE_CONFLICT", message: /was made from image .*\(v2\)/ });
  assert.equal(await start("v2", 9), "disk 2 of v2");
});
