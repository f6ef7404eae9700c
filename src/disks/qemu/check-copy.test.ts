import assert from "node:assert/strict";
import { appendFile, chmod, copyFile, mkdir, mkdtemp, open, rename, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { createConfinement } from "#runtime/qemu/host/confinement.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";
import { checkCopy, checkTables, recordCopy } from "./check-copy.ts";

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

async function zero(path: string, position: number, length: number): Promise<void> {
  await using file = await open(path, "r+");
  await file.write(Buffer.alloc(length), 0, length, position);
}

const hiddenDamages: typeof damages = [
  ["has lost what it got since the last check", (path) => truncate(path, 2 ** 19), /is corrupt$/],
  ["is zeroed after its header", (path) => zero(path, 2 ** 16, 2 ** 20), /is corrupt$/],
  ["has a damaged header", (path) => zero(path, 4, 100), /cannot be opened as a disk$/],
];

for (const [what, damage, message] of hiddenDamages) {
  test(`no guest starts from a copy whose file ${what}`, async (t) => {
    const { directory, path } = await aCopy(t);
    const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };
    const confinement = createConfinement({ tools, directories: undefined });
    const files = { vmId: "vm", directory, host: { tools, confinement } };
    await writeFile(`${path}.raw`, Buffer.alloc(2 ** 20, 1));
    const args = ["convert", "-f", "raw", "-O", "qcow2", `${path}.raw`, path];
    await runCommandOrThrow({ command: findTool("qemu-img", tools), args, timeoutMs: 30_000 });
    assert.equal(await checkTables(files), undefined);
    await damage(path);
    assert.deepEqual(await checkCopy(directory), undefined, "the quick check cannot see it");
    assert.match((await checkTables(files)) ?? "", message);
  });
}
