/** Fetches the real kernel of this machine's distribution, with apt. */
import assert from "node:assert/strict";
import { cp, mkdtempDisposable, readdir, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { GUEST_RUNTIME_DIR, packagePath } from "#config/paths.ts";
import { updateKernel } from "#daemon/update-kernel.ts";
import { openInstalledRuntime } from "#runtime/qemu/host/installed-runtime.ts";

test("a running node gets the distribution's kernel if that is newer than its own, and keeps it if apt fails", async (context) => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-kernel-"));
  const [dataDir, builtDir] = [folder.path, join(folder.path, "built")];
  await cp(packagePath(GUEST_RUNTIME_DIR), builtDir, { recursive: true });
  const description = join(builtDir, "kernel.json");
  await writeFile(description, (await readFile(description, "utf8")).replace(/"version": ".*"/, '"version": "5.10.0"'));
  const installed = await openInstalledRuntime(builtDir, dataDir);
  context.after(() => installed.stop());

  const options = { dataDir, builtDir, environment: process.env, signal: context.signal };
  const { before, fetched, isNewer } = await updateKernel(options);
  assert.deepEqual([before, isNewer], ["5.10.0", true]);
  const { runtime, kernelPath } = await installed.provide();
  assert.equal(runtime.kernel, fetched);
  assert.ok((await readFile(kernelPath)).includes(`Linux version ${fetched.split(" ")[0]} `));

  await assert.rejects(updateKernel({ ...options, environment: { PATH: builtDir } }), { code: "DOWNLOAD_FAILED" });
  assert.equal((await installed.version())?.kernel, fetched);
  assert.deepEqual((await readdir(dataDir)).toSorted(), ["built", "guest-boot", "guest-kernel"]);
});
