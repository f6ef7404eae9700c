import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { access, mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { crc32 } from "node:zlib";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { hasRoot } from "#test/support/capability.ts";
import type { LaunchHost } from "../machine/launch-host.ts";
import type { QemuMachine } from "../machine/qemu-machine.ts";
import { findMemoryDamage, forgetSuspension, readSuspension, suspendGuest } from "./suspended-guest.ts";
import { type VmDirectory, vmDirectoryOf } from "../host/vm-directory.ts";

async function savedMemory(context: TestContext): Promise<Pick<VmDirectory, "suspension" | "memory">> {
  const folder = await mkdtemp(join(tmpdir(), "blixard-suspended-"));
  context.after(() => rm(folder, { recursive: true }));
  const directory = { suspension: join(folder, "suspended.json"), memory: join(folder, "memory") };
  assert.equal(await readSuspension(directory), undefined);
  await forgetSuspension(directory);
  await writeFile(directory.memory, "saved");
  return directory;
}

test("the saved memory of a guest is kept while nobody can read whether it is valid", async (context) => {
  const directory = await savedMemory(context);
  await mkdir(directory.suspension);
  await assert.rejects(readSuspension(directory), { code: "SAVED_STATE_UNUSABLE" });
  await assert.rejects(forgetSuspension(directory));
  await access(directory.memory);
});

test("a VM whose saved memory has a damaged record can be restarted without it", async (context) => {
  const directory = await savedMemory(context);
  await writeFile(directory.suspension, '{"machine":');
  await assert.rejects(readSuspension(directory), { code: "SAVED_STATE_UNUSABLE", hint: /vm restart/ });
  await access(directory.memory);
  await forgetSuspension(directory);
  assert.deepEqual(await readdir(join(directory.memory, "..")), []);
});

test("saved memory is refused if one bit has changed, and accepted by its size if it has no checksum", async (context) => {
  const { memory } = await savedMemory(context);
  const content = randomBytes(3 * 2 ** 20);
  const recorded = { sizeBytes: content.length, crc32: crc32(content) };
  await writeFile(memory, content);
  assert.equal(await findMemoryDamage(memory, recorded, context.signal), undefined);
  await writeFile(memory, content.with(2 ** 20 + 5, content.readUInt8(2 ** 20 + 5) ^ 1));
  assert.equal(await findMemoryDamage(memory, recorded, context.signal), "damaged");
  assert.equal(await findMemoryDamage(memory, { sizeBytes: content.length }, context.signal), undefined);
  assert.equal(await findMemoryDamage(memory, { sizeBytes: 1 }, context.signal), "missing or incomplete");
});

test("a guest is not halted if there is no room for its memory", async (context) => {
  if (!hasRoot(context)) return;
  const vmsDir = await mkdtemp(join(tmpdir(), "blixard-suspended-"));
  const run = (command: string, ...args: string[]) => runCommandOrThrow({ command, args, timeoutMs: 10_000 });
  await run("/bin/mount", "-t", "tmpfs", "-o", "size=1m", "none", vmsDir);
  context.after(async () => {
    await run("/bin/umount", vmsDir);
    await rm(vmsDir, { recursive: true });
  });
  const directory = vmDirectoryOf(vmsDir, "vm-1");
  await mkdir(directory.root);
  await writeFile(directory.memory, "a part of it");
  const note = { vmName: "web", memoryBytes: 2 ** 30, machine: { plan: {} } };
  // This process uses as much memory as a small guest.
  const machine = { note, pid: process.pid, halt: () => assert.fail("it was halted") } as unknown as QemuMachine;
  await assert.rejects(suspendGuest(machine, directory, {} as LaunchHost), { code: "DISK_FULL" });
  assert.deepEqual(await readdir(directory.root), []);
});
