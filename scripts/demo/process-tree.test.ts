import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { killMentioning, pidsMentioning } from "#test/support/test-node.ts";
import { killNode } from "./process-tree.ts";

/** Keeps starting processes that outlive it, as the guardian outlives the daemon. Each waits for a pipe's writer. */
const DAEMON = 'mkfifo "$0"; for i in $(seq 300); do true <"$0" & echo started; sleep 0.002; done; wait';

test("a power failure also ends the processes that a node starts at that moment", async (context) => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-demo-"));
  context.after(() => killMentioning(directory.path));
  const daemon = spawn("sh", ["-c", DAEMON, join(directory.path, "pipe")]);
  await once(daemon.stdout, "data");

  await killNode(daemon.pid ?? assert.fail("it runs"), [directory.path]);
  assert.deepEqual(await pidsMentioning(directory.path), []);
});
