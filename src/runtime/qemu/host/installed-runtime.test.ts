import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { mkdir, mkdtempDisposable, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { type InstalledRuntime, openInstalledRuntime, UPDATED_KERNEL_FOLDER } from "./installed-runtime.ts";

async function putKernel(folder: string, version: string, drivers = ["net"]): Promise<void> {
  const [vmlinux, modules] = [`kernel ${version}`, `+modules ${version}`];
  const sums = { vmlinuxSha256: hash("sha256", vmlinux), modulesSha256: hash("sha256", modules) };
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, "vmlinux"), vmlinux);
  await writeFile(join(folder, "modules.cpio.gz"), modules);
  await writeFile(join(folder, "kernel.json"), JSON.stringify({ version, options: "quiet", drivers, ...sums }));
}

async function createNode() {
  const cleanup = new AsyncDisposableStack();
  const { path: dataDir } = cleanup.use(await mkdtempDisposable(join(tmpdir(), "blixard-runtime-")));
  const builtDir = join(dataDir, "built");
  /** Replaces all files, as the setup and dpkg do. */
  async function install(release: string, kernel: string): Promise<void> {
    await rm(builtDir, { recursive: true, force: true });
    await putKernel(builtDir, kernel);
    await writeFile(join(builtDir, "runtime.cpio.gz"), release);
    await writeFile(join(builtDir, "runtime.json"), JSON.stringify({ release, sha256: hash("sha256", release) }));
  }
  const start = async () => cleanup.adopt(await openInstalledRuntime(builtDir, dataDir), (each) => each.stop());
  return Object.assign(cleanup, { builtDir, updatedDir: join(dataDir, UPDATED_KERNEL_FOLDER), install, start });
}

async function boot(installed: InstalledRuntime): Promise<readonly string[]> {
  const { kernelPath, initrdPath } = await installed.provide();
  return Promise.all([kernelPath, initrdPath].map((path) => readFile(path, "utf8")));
}

test("a daemon keeps its own runtime through an upgrade, and the next one removes the old copies", async () => {
  await using node = await createNode();
  await node.install("0.3.0", "6.1.9");
  const first = await node.start();
  await node.install("0.4.0", "6.1.10");
  assert.deepEqual(await boot(first), ["kernel 6.1.10", "0.3.0+modules 6.1.10"]);
  const second = await node.start();
  assert.deepEqual(await boot(second), ["kernel 6.1.10", "0.4.0+modules 6.1.10"]);
  assert.equal((await readdir(dirname((await second.provide()).kernelPath))).length, 2);
});

test("a fetched kernel is booted at once, while it is the newer one and has all drivers", async () => {
  await using node = await createNode();
  await node.install("0.3.0", "6.1.10");
  const installed = await node.start();
  await putKernel(node.updatedDir, "6.1.11");
  assert.deepEqual(await boot(installed), ["kernel 6.1.11", "0.3.0+modules 6.1.11"]);
  for (const spoil of [
    () => putKernel(node.updatedDir, "6.1.9"),
    () => putKernel(node.updatedDir, "6.1.11", []),
    () => writeFile(join(node.updatedDir, "kernel.json"), ""),
    () => rm(node.updatedDir, { recursive: true }),
  ]) {
    await spoil();
    assert.equal((await installed.version())?.kernel, "6.1.10");
  }
});

test("a changed copy is made again, and a damaged or missing installation is never booted", async () => {
  await using node = await createNode();
  const withoutFiles = await node.start();
  assert.equal(await withoutFiles.version(), undefined);
  await assert.rejects(withoutFiles.provide(), { code: "TOOL_MISSING" });
  await node.install("0.3.0", "6.1.9");
  const installed = await node.start();
  const { kernelPath } = await installed.provide();
  await rm(kernelPath);
  await writeFile(kernelPath, "damaged");
  assert.equal((await boot(installed))[0], "kernel 6.1.9");
  await rm(kernelPath);
  await writeFile(join(node.builtDir, "vmlinux"), "damaged");
  await assert.rejects(installed.provide(), { code: "TOOL_MISSING", message: /damaged/ });
});
