import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import { openConsole } from "./vm-console.ts";

async function readConsole(addsReturns: boolean, ...pieces: readonly string[]): Promise<string> {
  const frames = ReadableStream.from(pieces.map((text) => ({ data: Buffer.from(text) })));
  const client = { openSerial: async () => ({ frames, socket: new Socket() }) } as unknown as GuardianClient;
  const { signal } = new AbortController();
  const { output } = await openConsole({ client, vmId: "vm", instanceId: "1", logDir: "/", addsReturns, signal });
  return Buffer.concat(await Array.fromAsync(output)).toString();
}

test("each line of a container begins at the left edge of a terminal, and other guests move the cursor themselves", async () => {
  assert.equal(await readConsole(true, "kernel\r\nüber\n", "\n"), "kernel\r\nüber\r\n\r\n");
  assert.equal(await readConsole(false, "down\n"), "down\n");
});
