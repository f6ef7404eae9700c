import assert from "node:assert/strict";
import { mkdir, mkdtempDisposable, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { createBundleStep } from "./bundle-step.mjs";
import { createDemoImageStep, createRuntimeStep } from "./guest-steps.mjs";

const builds = [
  [createBundleStep, "dist/chunks/daemon.js", "dist/main.js"],
  [createRuntimeStep, "guest/built/vmlinux", "guest/built/runtime.json"],
  [createDemoImageStep, "images/demo/built/initrd.cpio.gz", "images/demo/built/cmdline"],
] as const;

for (const [createStep, lost, last] of builds) {
  test(`${lost} is built again if a power failure has left it empty`, async () => {
    await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-built-"));
    for (const name of ["src/main.ts", "package-lock.json", "guest/built/runtime.json", lost, last]) {
      await mkdir(dirname(join(folder.path, name)), { recursive: true });
      await writeFile(join(folder.path, name), "content");
    }
    const step = createStep({ repositoryDir: folder.path, cacheDir: folder.path, pinnedNode: process.execPath });
    assert.deepEqual(step.findMissing(), []);
    await truncate(join(folder.path, lost));
    assert.equal(step.findMissing().length, 1);
  });
}
