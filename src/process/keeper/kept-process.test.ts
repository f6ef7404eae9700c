import assert from "node:assert/strict";
import { cpSync, existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import * as z from "zod/mini";
import { hasRoot } from "#test/support/capability.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isAlive } from "../identity.ts";
import { jailProgram } from "../jail/jail.ts";
import { fixedUser } from "../jail/user-ids.ts";
import { readOrEmptySync } from "../read-file.ts";
import { spawnProcess } from "../spawn.ts";
import { findKeptProcess, removeKeptProcess, startKeptProcess } from "./kept-process.ts";

const isNamedByProcess = (text: string): boolean =>
  readdirSync("/proc").some((pid) => readOrEmptySync(`/proc/${pid}/cmdline`).includes(text));

describe("a kept process", () => {
  it("runs nothing if its record cannot be written", async () => {
    const dir = await createTestFolder("kept-");
    const command = { command: "/bin/sh", args: ["-c", `: >${dir}/ran`] };
    await assert.rejects(startKeptProcess(join(dir, "missing", "record"), command));
    await waitFor("its end", () => !isNamedByProcess(dir));
    assert.equal(existsSync(join(dir, "ran")), false);
  });

  it("does not belong to a copy of its folder", async () => {
    const [dir, copy] = [await createTestFolder("kept-"), await createTestFolder("kept-")];
    const { identity } = await startKeptProcess(join(dir, "record"), { command: "/bin/sleep", args: ["600"] }, 7);
    cpSync(dir, copy, { recursive: true });
    await removeKeptProcess(join(copy, "record"), { graceMs: 0 });
    assert.ok(isAlive(identity));
    assert.deepEqual(findKeptProcess(join(dir, "record"), z.int()), { identity, isLauncher: false, note: 7 });
    await removeKeptProcess(join(dir, "record"), { graceMs: 0 });
    assert.equal(isAlive(identity), false);
  });

  it("is forgotten after a power failure, and after the restart of a container", async () => {
    const path = join(await createTestFolder("kept-"), "record");
    const { identity, ended } = await startKeptProcess(
      path,
      { command: "/bin/true", args: [], parentDeathSignal: "KILL" },
      7,
    );
    await ended;
    const record = readOrEmptySync(path);
    assert.ok(findKeptProcess(path, z.int()));
    for (const earlier of [record.replace(identity.bootId, "other"), record.replace(/(?<="startTicks":)\d+/, "0")]) {
      writeFileSync(path, earlier);
      assert.equal(findKeptProcess(path, z.int()), undefined);
    }
  });

  for (const [moment, kill] of [
    ["before the record", "kill()"],
    ["while the jail starts", "setImmediate(kill)"],
    ["after the start", "starting.then(kill)"],
  ]) {
    it(`is not left behind by a daemon that is killed ${moment}`, async (context) => {
      if (!hasRoot(context)) return;
      const record = join(await createTestFolder("kept-"), "record");
      const jailed = jailProgram("/bin/sh", { user: fixedUser("probes") }, { path: process.env["PATH"] ?? "" });
      const command = { ...jailed, args: ["-c", "while sleep 1; do :; done", record], stderr: "ignore" };
      const script = `import { startKeptProcess } from "${import.meta.resolve("./kept-process.ts")}";
        const kill = () => process.kill(process.pid, "SIGKILL");
        const starting = startKeptProcess(...${JSON.stringify([record, command])});
        ${kill}`;
      const daemon = await spawnProcess({ command: process.execPath, args: ["--input-type=module", "-e", script] });
      assert.equal((await daemon.exited).signal, "SIGKILL", daemon.stderrTail());
      await removeKeptProcess(record, { graceMs: 0 });
      await waitFor("the end of all its processes", () => !isNamedByProcess(record));
    });
  }
});
