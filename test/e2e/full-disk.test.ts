/** The data directory of a single node is on a file system that becomes full. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdir, rm, statfs } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("a full disk is named by errors, warnings, node list and /readyz, until it has room again", async (context) => {
  if (!hasRoot(context)) return;
  await using cleanup = new AsyncDisposableStack();
  const node = cleanup.use(await TestNode.prepare({ toml: SIMULATED_NODE }));
  await mkdir(node.dataDirectory);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=320m", "blixard-test", node.dataDirectory]);
  cleanup.defer(async () => {
    await node.endDaemon();
    execFileSync("umount", ["--lazy", node.dataDirectory]);
  });
  node.watch.expectError(/the consensus member ended/);
  await node.startDaemon();
  const readyz = new URL("/readyz", (await node.endpoints()).metrics);

  const filler = join(node.dataDirectory, "filler");
  const { bavail, bsize } = await statfs(node.dataDirectory);
  execFileSync("fallocate", ["--length", String(bavail * bsize), filler]);
  await waitFor("the node to notice", async () => (await fetch(readyz)).status === 503);
  assert.match(await (await fetch(readyz)).text(), /the disk of \S+ is full/);
  assert.match((await node.cli(["node", "list"])).stdout, /ready, disk full/);

  // The store works until it needs another block.
  let count = 0;
  const refusal = await waitFor("a refused change", async () => {
    const { exitCode, stderr } = await node.cli(["secret", "create", `s${count++}`, "--generate"]);
    return exitCode !== 0 && stderr;
  });
  assert.match(refusal, /^error: the disk of \S+ is full: .*next: Free at least/ms);
  const warning = await waitFor("old data", async () => (await node.cli(["vm", "list"])).stderr || undefined);
  assert.match(warning, /^warning: the disk of \S+ is full: its data is \S+ old/);

  await rm(filler);
  await waitFor(
    "a change",
    async () => (await node.cli(["secret", "create", `s${count++}`, "--generate"])).exitCode === 0,
  );
  assert.equal((await fetch(readyz)).status, 200);
  assert.doesNotMatch((await node.cli(["node", "list"])).stdout, /disk full/);
});
