import assert from "node:assert/strict";
import { mkdir, mkdtempDisposable, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { listKeptVmIds, readKeptVm, writeVmDescription } from "./vm-description.ts";
import { vmDirectoryOf } from "#runtime/qemu/host/vm-directory.ts";

test("a VM's files identify it without the store", async () => {
  await using temporary = await mkdtempDisposable(join(tmpdir(), "blixard-kept-"));
  const directory = vmDirectoryOf(temporary.path, "vm-1");
  assert.equal(await readKeptVm(directory), undefined);
  await mkdir(directory.guest, { recursive: true });
  await writeFile(join(directory.guest, "disk-data.qcow2"), Buffer.alloc(8192, "x"));
  const spec = parseVmSpec({
    image: "demo",
    network: { kind: "user", ports: [{ guestPort: 80, hostPort: 8080 }], egress: true },
    disks: [{ name: "data", sizeBytes: 2 ** 20, kind: "persistent" }],
    labels: { tier: "web" },
    guestAgent: false,
  });
  const description = { project: "default", vmName: "web", spec, imageDigest: "sha256:ab" };
  await writeVmDescription(directory.description, description);
  const kept = await readKeptVm(directory);
  assert.deepEqual(kept?.description, description);
  assert.ok((kept?.diskBytes ?? 0) >= 8192);
  assert.deepEqual(await listKeptVmIds(temporary.path), ["vm-1"]);
});

test("disks without a readable description are kept, too", async () => {
  await using temporary = await mkdtempDisposable(join(tmpdir(), "blixard-kept-"));
  const directory = vmDirectoryOf(temporary.path, "vm-1");
  await mkdir(directory.root);
  for (const text of ["", "{", "{}", '{"vmName":"web","imageDigest":"","spec":{"vcpus":-1}}']) {
    await writeFile(directory.description, text);
    assert.deepEqual(await readKeptVm(directory), { description: undefined, diskBytes: 0 });
  }
  await rm(directory.description);
  assert.notEqual(await readKeptVm(directory), undefined);
});
