import assert from "node:assert/strict";
import { appendFile, chmod, copyFile, mkdir, mkdtemp, rename, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { vmDirectoryOf } from "../host/vm-directory.ts";
import { checkCopy, recordCopy } from "./check-copy.ts";

const QCOW2 = Buffer.from("514649fb00000003", "hex");

/** Its disk has grown since it was created. */
async function aCopy(t: TestContext) {
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-copy-"));
  t.after(() => rm(vmsDir, { recursive: true, force: true }));
  const directory = vmDirectoryOf(vmsDir, "vm");
  const path = join(directory.guest, "disk-data.qcow2");
  await mkdir(directory.guest, { recursive: true });
  await writeFile(path, QCOW2, { mode: 0o600 });
  await recordCopy(directory, ["disk-data.qcow2"]);
  await appendFile(path, Buffer.alloc(1000));
  assert.equal(await checkCopy(directory), undefined);
  return { directory, path };
}

const damages: readonly (readonly [string, (path: string) => Promise<void>, RegExp])[] = [
  ["is deleted", (path) => rm(path), /disk-data.qcow2 is missing$/],
  ["is deleted with the VM's directory", (path) => rm(join(path, "../.."), { recursive: true }), /guest is missing$/],
  ["loses its end", (path) => truncate(path, 500), /was truncated$/],
  ["is replaced", (path) => copyFile(path, `${path}.new`).then(() => rename(`${path}.new`, path)), /was replaced$/],
  ["is overwritten", (path) => writeFile(path, Buffer.alloc(2000)), /was overwritten$/],
  ["cannot be read", (path) => chmod(path, 0), /other permissions$|cannot be read/],
];

for (const [what, damage, message] of damages) {
  test(`a copy is damaged if its file ${what}`, async (t) => {
    const { directory, path } = await aCopy(t);
    await damage(path);
    assert.match((await checkCopy(directory)) ?? "", message);
  });
}

test("a copy is good again when its own file is back", async (t) => {
  const { directory, path } = await aCopy(t);
  await rename(path, `${path}.away`);
  assert.notEqual(await checkCopy(directory), undefined);
  await rename(`${path}.away`, path);
  assert.equal(await checkCopy(directory), undefined);
});
