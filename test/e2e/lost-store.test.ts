/**
 * Guests, disks and images after the store was lost, the data directory was copied, or the run directory was emptied.
 */
import assert from "node:assert/strict";
import { cp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { testTools } from "#test/support/qemu-scene.ts";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface VmJson {
  readonly id: string;
  readonly name: string;
  readonly status: { readonly state: string; readonly startTime?: string };
}

let node: TestNode;
let snapshot: string;
before(async () => {
  node = await TestNode.start();
  await importDemoImage(node);
  await node.json(["vm", "create", "web", "--image", "demo", "--wait"]);
  snapshot = join(node.directory, "blixard.snapshot");
  await node.cli(["cluster", "snapshot", snapshot]);
  const disk = ["--disk", "name=data,size=1MiB,persistent"];
  // Without an agent, nobody waits for its guest, which would be slow without KVM.
  await node.json(["vm", "create", "db", "--image", "demo", "--guest-agent", "no", ...disk, "--wait"]);
  await node.json(["vm", "stop", "db", "--force", "--wait"]);
});
after(() => node?.[Symbol.asyncDispose]());

const list = async (): Promise<readonly VmJson[]> =>
  ((await node.json<{ vms?: VmJson[] }>(["vm", "list"])).vms ?? []).toSorted((left, right) =>
    left.name < right.name ? -1 : 1,
  );

test("a copy of the data directory is refused while guests of the original run, which continue", async () => {
  const [, web] = await list();
  await node.endDaemon();
  const copy = join(node.directory, "copy");
  await cp(node.dataDirectory, copy, { recursive: true });
  const refused = await runCli(["node", "run", "--config", node.configFile, "--data-dir", copy]);
  assert.equal(refused.exitCode, 2, refused.stderr);
  assert.match(refused.stderr, /DATA_DIRECTORY_COPIED/);
  assert.ok(refused.stderr.includes(node.dataDirectory), refused.stderr);
  await rm(copy, { recursive: true });
  await node.startDaemon();
  assert.deepEqual((await list())[1]?.status.startTime, web?.status.startTime, "the same guest");
});

test("a run directory that was emptied is restored, and the next daemon finds the guests", async () => {
  const [, web] = await list();
  const runDirectory = await node.runDirectory();
  // The node and its guardian still write there.
  await rm(runDirectory, { recursive: true, maxRetries: 10 });
  await waitFor("an answer", async () => (await node.cli(["vm", "get", "web"])).exitCode === 0);
  await waitFor(
    "a store that can be written",
    async () => (await node.cli(["node", "uncordon", "node-1"])).exitCode === 0,
  );
  await node.endDaemon();
  await rm(runDirectory, { recursive: true, maxRetries: 10 });
  await node.startDaemon();
  assert.equal((await list())[1]?.status.startTime, web?.status.startTime, "the same guest");
});

test("following the advice for a corrupt store brings back every VM, disk and image", async () => {
  const [db, web] = await list();
  const disk = join(node.dataDirectory, "vms", db?.id ?? "", "guest", "disk-data.qcow2");
  const content = join(node.directory, "content");
  await writeFile(content, Buffer.alloc(1024 * 1024, "precious"));
  const args = ["convert", "-n", "-f", "raw", "-O", "qcow2", content, disk];
  await runCommandOrThrow({ command: findTool("qemu-img", testTools), args, timeoutMs: 60_000 });
  await node.endDaemon();
  await writeFile(join(node.dataDirectory, "etcd", "member.json"), "");
  node.watch.expectEnd(/DATA_DIRECTORY_CORRUPT/);
  await assert.rejects(
    node.startDaemon(),
    /DATA_DIRECTORY_CORRUPT[^]*move it away[^]*blixard trash restore --all-orphans/,
  );

  await rename(join(node.dataDirectory, "etcd"), join(node.directory, "damaged-etcd"));
  await node.startDaemon();
  const listed = await node.cli(["vm", "list"]);
  assert.match(listed.stderr, /2 more .*blixard trash list/);
  await waitFor("the adoption", async () => (await node.cli(["trash", "restore", "--all-orphans"])).exitCode === 0);
  const adopted = await waitFor("both VMs as they were", async () => {
    const vms = await list();
    return vms.map((vm) => vm.status.state).join() === "VM_STATE_STOPPED,VM_STATE_RUNNING" ? vms : undefined;
  });
  assert.deepEqual(
    adopted.map(({ id, name }) => [id, name]),
    [
      [db?.id, "db"],
      [web?.id, "web"],
    ],
  );
  assert.equal(adopted[1]?.status.startTime, web?.status.startTime, "its guest never stopped");
  await node.json(["vm", "start", "db", "--wait"]);
  assert.ok((await readFile(disk)).includes("precious"));
});

test("restoring the store from a backup deletes nothing that was created after it", async () => {
  const [db, web] = await list();
  await node.endDaemon();
  const restored = await node.cli(["cluster", "recover", "--config", node.configFile, "--snapshot", snapshot, "--yes"]);
  assert.equal(restored.exitCode, 0, restored.stderr);
  await node.startDaemon();
  await waitFor("the orphan", async () => (await node.cli(["trash", "list"])).stdout.includes("db"));
  const known = await list();
  assert.deepEqual(
    known.map(({ id, status }) => [id, status.startTime]),
    [[web?.id, web?.status.startTime]],
  );
  await node.json(["trash", "restore", "db"]);
  assert.deepEqual(
    (await list()).map(({ id }) => id),
    [db?.id, web?.id],
  );
  const disk = join(node.dataDirectory, "vms", db?.id ?? "", "guest", "disk-data.qcow2");
  assert.ok((await readFile(disk)).includes("precious"));
});
