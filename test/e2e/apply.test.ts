/** `blixard apply` with a whole node: it waits, restarts and prunes in the right order. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, test } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import { applyAt, vmTable, vmTables } from "#test/support/apply-scene.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { freePort } from "#test/support/free-port.ts";
import { aKernel } from "#test/support/image-files.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

// Most of their time passes while the leader watches a restarted VM.
describe("with simulated guests", { concurrency: true }, () => {
  test("a new image is rolled out one VM at a time, and the pruned one stays while it is needed", async () => {
    await using node = await TestNode.start({ toml: SIMULATED_NODE });
    const { apply, list } = applyAt(node);
    for (const [index, name] of ["v1", "v2"].entries())
      await writeFile(join(node.directory, name), aKernel(5000 + index));
    const service = (image: string, count: number, ...lines: readonly string[]) =>
      `[[image]]\nname = "${image}"\nkernel = "${image}"\n${vmTables("web", count, `image = "${image}"`, ...lines)}`;
    const first = await apply(service("v1", 3, 'on_node_loss = "hold"'), "--wait");
    assert.equal(first.exitCode, 0, first.stderr);
    assert.deepEqual(new Set((await list()).map(({ status }) => status.state)), new Set(["VM_STATE_RUNNING"]));

    const pending = await apply(service("v2", 2), "--prune", "--wait", "--keep-failed");
    assert.match(pending.stdout, /^- vm web-3$.*^- image v1$.*pending until the next start of web-1, web-2/ms);
    assert.deepEqual(
      (await list()).map(({ spec }) => spec.image),
      ["v1", "v1"],
    );

    const rolled = await apply(service("v2", 2), "--restart", "--prune");
    assert.match(
      rolled.stdout,
      /^~ vm web-1 stops\n~ vm web-1 restarts\n~ vm web-2 stops\n~ vm web-2 restarts\n/,
      rolled.stderr,
    );
    assert.match((await node.cli(["explain", "vm", "web-1"])).stdout, /owner \(shop\.toml\) +started web-1/);
    const vms = await list();
    assert.ok(vms.every((vm) => vm.spec.image === "v2" && vm.pending === undefined));
    for (const [index, { operations }] of vms.slice(1).entries()) {
      assert.ok(Date.parse(operations[0]?.time ?? "") >= Date.parse(vms[index]?.status.startTime ?? ""));
    }
  });

  test("one command renames a VM with a volume and swaps ports, and waits for the node in between", async () => {
    await using node = await TestNode.start({ toml: SIMULATED_NODE });
    const { apply, list } = applyAt(node);
    await writeFile(join(node.directory, "kernel"), aKernel(5000));
    const file = (db: string, ...ports: readonly number[]) =>
      [
        '[[image]]\nname = "app"\nkernel = "kernel"\n[[volume]]\nname = "data"\nsize = "64MiB"\n',
        vmTable(db, 'volumes = ["data"]'),
        ...ports.map((port, index) => vmTable(`web${index}`, `publish = ["${port}:80"]`)),
      ].join("");
    assert.equal((await apply(file("db", 8080, 8081), "--wait")).exitCode, 0);
    const renamed = await apply(file("pg", 8080, 8081) + vmTable("new"), "--prune");
    assert.match(renamed.stdout, /2 created, 0 updated, 1 deleted, 4 unchanged/, renamed.stderr);
    assert.match(renamed.stdout, /^- vm db goes first, because VM pg needs volume data\n\+ vm pg\n/m);
    assert.match((await apply(file("pg", 8081, 8080))).stderr, /add --restart.*Nothing was changed/s);
    const swapped = await apply(file("pg", 8081, 8080), "--restart", "--wait");
    assert.match(swapped.stdout, /is stopped first.*0 created, 2 updated, 0 deleted, 3 unchanged\n$/s, swapped.stderr);
    assert.ok((await list()).every(({ status, pending }) => status.state === "VM_STATE_RUNNING" && !pending));
  });

  test("a volume gets another path and a second copy, and --wait ends only when that copy is complete", async () => {
    const port = await freePort();
    await using node = await TestNode.start({ toml: clusterNodeToml("node-1", `127.0.0.1:${port}`) });
    await using other = await TestNode.prepare({ toml: clusterNodeToml("node-2", `127.0.0.2:${port}`) });
    await other.startDaemon(["--join", await node.invite()]);
    await node.json(["node", "cordon", "node-2"]);
    const { apply } = applyAt(node);
    await writeFile(join(node.directory, "kernel"), aKernel(5000));
    const file = (folder: string, copies: number) =>
      [
        '[[image]]\nname = "app"\nkernel = "kernel"\ncommand_line = "blixard.workload=container"\n',
        `[[volume]]\nname = "data"\nsize = "64MiB"\ncopies = ${copies}\n`,
        vmTable("db", `volumes = ["data:${folder}"]`),
      ].join("");
    const first = await apply(file("/old", 1), "--wait");
    assert.equal(first.exitCode, 0, first.stderr);
    const moved = await apply(file("/new", 1), "--restart", "--wait", "--leave-data", "data");
    assert.match(moved.stdout, /stopped first, because VM db needs volume data at \/new.*1 updated/s, moved.stderr);

    const path = join(node.directory, "shop.toml");
    await writeFile(path, file("/new", 2));
    const io = new FakeCliIo({
      environment: node.environment,
      randomHex: (bytes) => randomBytes(bytes).toString("hex"),
    });
    const ended = runCli(["apply", "-f", path, "--restart", "--wait", "--data-dir", node.dataDirectory], io);
    await waitFor("the wait for the copy", () =>
      io.errors.includes("it waits for the second copy of the disks of VM db"),
    );
    await node.json(["node", "uncordon", "node-2"]);
    assert.equal(await ended, 0, io.errors);
    assert.match((await node.cli(["volume", "get", "data"])).stdout, /(?<!NOT )protected by a copy/);
  });
});

test("with real guests, restarts stop at the first VM that does not become ready, also in a second run", async () => {
  await using node = await TestNode.start();
  const { apply, list } = applyAt(node);
  const service = (...lines: readonly string[]) =>
    `[[image]]\nname = "demo"\n${vmTables("web", 2, 'image = "demo"', 'memory = "128MiB"', 'restart = "never"', ...lines)}`;
  const first = await apply(service(), "--wait");
  assert.equal(first.exitCode, 0, first.stderr);
  const untouched = (await list())[1]?.status;

  for (let run = 0; run < 2; run++) {
    // The leader gives up after twice this time, which includes the preparation. The node's reason must come first.
    const { exitCode, stderr } = await apply(service('ready_command = "false"', 'boot_timeout = "10s"'), "--restart");
    assert.equal(exitCode, 1, stderr);
    assert.match(stderr, /error: apply \w+ of .* has failed and gone back: VM web-1: .*the guest was not ready/s);
    assert.deepEqual((await list())[1]?.status, untouched);
  }

  const back = await apply(service(), "--restart");
  assert.match(back.stdout, /0 created, 0 updated/, back.stderr);
  assert.deepEqual((await list())[1]?.status, untouched);
});
