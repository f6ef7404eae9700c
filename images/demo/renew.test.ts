/** The program that runs while a guest is saved, in a directory that looks like the guest's root. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { hasCapability } from "#test/support/capability.ts";
import { renewProgram } from "../../src/runtime/qemu/seed/renew-program.ts";

test("the disk of a saved guest has no machine ID, and the guest itself keeps its own", async (context) => {
  if (!hasCapability(context, "root", process.getuid?.() === 0)) return;
  const root = await mkdtemp(join(tmpdir(), "blixard-renew-"));
  context.after(() => rm(root, { recursive: true }));
  const [machineId, frozen] = [join(root, "etc/machine-id"), join(root, "programs/cgroup.freeze")];
  for (const name of ["etc", "programs"]) await mkdir(join(root, name));
  await writeFile(machineId, "0123456789abcdef0123456789abcdef\n");
  await writeFile(frozen, "1");
  await writeFile(join(root, "renew"), Buffer.from(renewProgram, "base64"), { mode: 0o755 });

  const renew = spawn("chroot", [root, "/renew", "first", "eth0", "go", "/programs"], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const exited = once(renew, "exit");
  const replies = createInterface({ input: renew.stdout })[Symbol.asyncIterator]();
  assert.match((await replies.next()).value ?? "", /"done","id":"first"/);
  assert.deepEqual([await readFile(machineId, "utf8"), await readFile(frozen, "utf8")], ["", "1"]);
  renew.stdin.write('{"type":"thaw","id":"second"}\n');
  assert.match((await replies.next()).value ?? "", /"done","id":"second"/);
  assert.deepEqual(await exited, [0, null]);
  assert.equal(await readFile(machineId, "utf8"), "0123456789abcdef0123456789abcdef\n");
  assert.equal(await readFile(frozen, "utf8"), "0");
});
