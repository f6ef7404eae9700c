import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { zstdCompressSync } from "node:zlib";
import { findCacheDir, toolFolders } from "../../scripts/setup/cache-dir.mjs";
import { findExecutable } from "../../scripts/setup/host.mjs";
import { collectModules, formatModulesDep, parseDependencies } from "./kernel-modules.ts";

/** An ELF file whose .modinfo holds `depends=virtio-ring,virtio`, compressed by xz. */
const TINY_MODULE_XZ =
  "/Td6WFoAAAFpIt42AgAhARYAAAB0L+Wj4AFEAGRdAD+RRYRoM0keLtdJSUhdPSLbMRZQ9aUoSIuk7Pwwp8xh8Osrsw3AX4CtUFnT" +
  "LtILK9B6chv44MoIWjFaZpLCJ9pRSCEYCmBI9Bp7dceEGQ4fNTzK+lxUD5lrUd9mRkbL6qLtn2AAApAKlwABfMUCAAAAR7ZJND4w" +
  "DYsCAAAAAAFZWg==";

const cacheDir = findCacheDir(process.env);
const busybox = findExecutable("busybox", toolFolders(cacheDir)) ?? "busybox";
const xz = [busybox, "xz"] as const;
const modulesDir = join(cacheDir, "kernel", "modules");

test("the dependencies of a module are included", () => {
  const names = collectModules(modulesDir, ["pvpanic_pci"], xz).map((module) => module.name);
  assert.deepEqual(names, ["pvpanic", "pvpanic_pci"]);
});

test("a kernel like Ubuntu's works: some drivers are built in, and modules are compressed with zstd", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "blixard-modules-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  mkdirSync(join(dir, "kernel"));
  const [module = assert.fail("there is a module")] = collectModules(modulesDir, ["pvpanic"], xz);
  writeFileSync(join(dir, "kernel", "pvpanic.ko.zst"), zstdCompressSync(module.content));
  writeFileSync(join(dir, "modules.builtin"), "kernel/drivers/char/hw_random/virtio-rng.ko\n");
  assert.deepEqual(collectModules(dir, ["virtio_rng", "pvpanic"], xz), [module]);
});

test("modules have no signature, which the guest would check at each start", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "blixard-modules-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  mkdirSync(join(dir, "kernel"));
  const [{ content } = assert.fail("there is a module")] = collectModules(modulesDir, ["pvpanic"], xz);
  assert.ok(!content.includes("Module signature"));
  // The signature, its fields with its length, and the mark.
  const signed = [content, "signature", Buffer.alloc(8), Buffer.of(0, 0, 0, 9), "~Module signature appended~\n"];
  writeFileSync(join(dir, "kernel", "signed.ko"), Buffer.concat(signed.map((part) => Buffer.from(part))));
  assert.deepEqual(collectModules(dir, ["signed"], xz)[0]?.content, content);
});

test("modules.dep lists the module to load first at the end", () => {
  const module = (name: string, ...dependencies: string[]) => ({ name, dependencies, content: Buffer.alloc(0) });
  const text = formatModulesDep([module("net", "virtio", "failover"), module("virtio", "ring"), module("ring")]);
  assert.equal(text, "net.ko: failover.ko virtio.ko ring.ko\nvirtio.ko: ring.ko\nring.ko:\n");
});

test("an unknown module is named in the error", () => {
  assert.throws(() => collectModules(modulesDir, ["no_such_module"], xz), /no module no_such_module/);
});

test("a file that is not a kernel module is refused", () => {
  assert.throws(() => parseDependencies(Buffer.from("text")), /not an ELF file/);
});

test("compressed modules are unpacked, and both spellings of a name are equal", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "blixard-modules-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  mkdirSync(join(dir, "kernel", "drivers"), { recursive: true });
  writeFileSync(join(dir, "kernel", "drivers", "virtio-tiny.ko.xz"), Buffer.from(TINY_MODULE_XZ, "base64"));
  assert.throws(() => collectModules(dir, ["virtio_tiny"], xz), /no module virtio/);
  for (const needed of ["virtio", "virtio-ring"]) {
    const [any] = collectModules(modulesDir, ["pvpanic"], xz);
    writeFileSync(join(dir, "kernel", "drivers", `${needed}.ko`), any?.content ?? "");
  }
  const modules = collectModules(dir, ["virtio_tiny"], xz);
  assert.deepEqual(
    modules.map((module) => module.name),
    ["virtio", "virtio_ring", "virtio_tiny"],
  );
});
