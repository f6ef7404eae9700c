/** The slow tests of `blixard apply`. test/e2e/apply.test.ts and test/integration/apply.test.ts have the others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { applyAt, vmTable, vmTables } from "#test/support/apply-scene.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("a template in a file is saved from a real guest, and an export names its settings", async () => {
  await using node = await TestNode.start();
  const text = `[[image]]\nname = "demo"\n\n[[template]]\nname = "ready"\nimage = "demo"\nmemory = "128MiB"\n\n${vmTable("job", 'template = "ready"')}`;
  const { apply } = applyAt(node);
  const { stdout, stderr } = await apply(text, "--wait");
  assert.match(stdout, /^\+ template ready\n\+ image demo\n\+ vm job\n/, stderr);
  assert.equal((await node.cli(["export"])).stdout, text);
  assert.match((await apply(text)).stdout, /3 unchanged/);
  assert.match(
    (await apply(text.replace("128MiB", "256MiB"))).stderr,
    /shop\.toml:7:1: template ready: memory: .*cannot change/,
  );
});

test("an apply goes on by itself after its server was killed halfway", async () => {
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  await node.importDisk("app");
  const { apply, list } = applyAt(node);
  const text = vmTables("web", 500, "stopped = true");
  const first = apply(text);
  await waitFor("the first VMs exist", async () => (await list()).length > 0);
  await node.endDaemon("SIGKILL");
  const { exitCode, stderr } = await first;
  // On a fast machine, it may have finished.
  if (exitCode !== 0) assert.match(stderr, /Run the same command again/);
  await node.startDaemon();
  await waitFor("all VMs exist", async () => (await list()).length === 500);
});
