import assert from "node:assert/strict";
import { readFile, stat } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { startBareQemu } from "#test/support/bare-qemu.ts";
import { saveState, settleRunState } from "./state-stream.ts";
import type { Execute } from "./qmp-client.ts";

test("a guest can run again if the daemon ended when the guest was about to leave", async (context) => {
  const { execute, directory } = await startBareQemu(context);
  const receiver = createServer((socket) => socket.on("error", () => undefined).resume()).listen(join(directory, "s"));
  context.after(() => receiver.close());
  await execute("migrate-set-capabilities", { capabilities: [{ capability: "pause-before-switchover", state: true }] });
  await execute("migrate", { uri: "unix:s" });
  const clock = createSystemClock();
  while ((await statusOf(execute, "query-migrate")) !== "pre-switchover") await clock.delay(5);
  await assert.rejects(execute("cont"), /not finalized/);

  await settleRunState({ execute, clock, signal: context.signal });
  await execute("cont");
  assert.equal(await statusOf(execute, "query-status"), "running");
});

async function statusOf(execute: Execute, command: string): Promise<string | undefined> {
  return ((await execute(command)) as { readonly status?: string }).status;
}

test("a hypervisor cannot write more than its limit, and its guest can be saved after such a failure", async (context) => {
  const { execute, directory } = await startBareQemu(context);
  const host = { clock: createSystemClock(), tools: { path: process.env["PATH"] ?? "" }, signal: context.signal };
  const options = { ...host, execute, directory, user: undefined, hasMemoryFile: false, isDurable: true };
  await execute("stop");

  const cut = join(directory, "cut");
  await assert.rejects(saveState({ ...options, path: cut, maximumBytes: 1000 }), /has more than 1000 bytes/);
  assert.equal((await stat(cut)).size, 1001);

  // Callers let the guest run at once.
  assert.notEqual(await statusOf(execute, "query-migrate"), "cancelling");
  await execute("cont");
  assert.equal(await statusOf(execute, "query-status"), "running");
  await execute("stop");
  const whole = join(directory, "whole");
  await saveState({ ...options, path: whole, maximumBytes: 2 ** 30 });
  // QEMU's stream ends with a description of the devices in JSON.
  assert.match(await readFile(whole, "latin1"), /^QEVM.*\]\}$/s);
});
