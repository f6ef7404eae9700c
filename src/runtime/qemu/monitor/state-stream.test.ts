import assert from "node:assert/strict";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { startBareQemu } from "#test/support/bare-qemu.ts";
import { settleRunState } from "./state-stream.ts";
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
