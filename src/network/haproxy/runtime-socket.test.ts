import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { mkdtempDisposable, open } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { unlessAborted } from "#base/waiting.ts";
import { askHaproxy } from "./runtime-socket.ts";

test("a proxy does not count as silent while a slow disk holds all of the daemon's threads", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-socket-"));
  const [socketPath, pipePath] = [join(directory.path, "socket"), join(directory.path, "pipe")];
  await using server = createServer((socket) => socket.resume().end("2.6\n")).listen(socketPath);
  await once(server, "listening");
  // To open a pipe waits for its writer.
  execFileSync("mkfifo", [pipePath]);
  const readers = Array.from({ length: 64 }, async () => (await open(pipePath, "r")).close());
  try {
    const late = AbortSignal.timeout(30_000);
    assert.equal(await unlessAborted(askHaproxy(socketPath, "show version", late), late), "2.6");
  } finally {
    const writer = openSync(pipePath, "r+");
    await Promise.all(readers);
    closeSync(writer);
  }
});
