/** Saves the store of a real node, loses it, and recovers it. */
import assert from "node:assert/strict";
import { mkdir, readdir, realpath, rename, stat, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { TestNode } from "#test/support/test-node.ts";

const TOML = `
[node]
id = "node-1"
bind = "127.0.0.1:0"
[runtime]
driver = "simulated"
[observability.metrics.http_server]
bind = "127.0.0.1:0"
`;

async function vmNames(node: TestNode): Promise<readonly string[]> {
  const { stdout } = await node.cli(["vm", "list"]);
  return ["first", "second"].filter((name) => stdout.includes(name));
}

/** Logins and nodes stay valid as long as this is the same. Every token contains it. */
async function authorityOf(node: TestNode): Promise<string | undefined> {
  const { stdout } = await node.cli(["cluster", "token", "create"]);
  return /^blx1\.([^.]+)\./.exec(stdout)?.[1] ?? assert.fail(stdout);
}

/** As if the machine had lost its power just before the recovered data was in its place. Its other servers are lost. */
async function interruptRecovery({ dataDirectory }: TestNode): Promise<void> {
  await mkdir(join(dataDirectory, "recovery"));
  await rename(join(dataDirectory, "etcd"), join(dataDirectory, "recovery", "etcd"));
  await writeFile(join(dataDirectory, "recovery", "complete"), "");
  await writeFile(join(dataDirectory, "servers.json"), '{"schemaVersion": 1, "servers": ["127.0.0.1:1"]}');
}

test("a cluster is recovered from a server's own data, and from a snapshot on an empty machine", async () => {
  await using node = await TestNode.start({ toml: TOML });
  const recover = (on: TestNode, ...words: readonly string[]) =>
    on.cli(["cluster", "recover", "--config", on.configFile, ...words]);
  await node.importDisk("demo");
  await node.cli(["vm", "create", "first", "--image", "demo", "--stopped"]);
  const file = join(node.directory, "blixard.snapshot");
  const saved = await node.cli(["cluster", "snapshot", file]);
  assert.equal(saved.exitCode, 0, saved.stderr);
  assert.equal((await stat(file)).mode & 0o777, 0o600, "it holds the user data of VMs");
  const keyFile = join(node.directory, "cluster.key");
  await node.cli(["cluster", "key", "save", keyFile]);
  await node.cli(["vm", "create", "second", "--image", "demo", "--stopped"]);

  const authority = await authorityOf(node);

  const refused = await recover(node, "--yes");
  assert.match(refused.stderr, /DATA_DIRECTORY_LOCKED/, "not while the node runs");
  await node.endDaemon();
  const planned = await recover(node);
  assert.equal(planned.exitCode, 2);
  assert.ok(planned.stdout.includes(`would restart with only the node in ${node.dataDirectory}, from`), planned.stdout);

  const own = await recover(node, "--yes");
  assert.equal(own.exitCode, 0, own.stderr);
  assert.match(own.stdout, /with 2 VMs/);
  assert.ok((await readdir(node.dataDirectory)).some((name) => name.startsWith("etcd-before-recovery-")));
  await interruptRecovery(node);
  const repeated = await recover(node, "--yes");
  assert.match(repeated.stdout, /with 2 VMs/, repeated.stderr);
  await interruptRecovery(node);
  await node.startDaemon();
  assert.deepEqual(await vmNames(node), ["first", "second"]);

  await using machine = await TestNode.prepare({ toml: TOML });
  const restored = await recover(machine, "--snapshot", file, "--key-file", keyFile, "--yes");
  assert.equal(restored.exitCode, 0, restored.stderr);
  await machine.startDaemon();
  assert.deepEqual(await vmNames(machine), ["first"], "as it was when it was saved");
  assert.equal(await authorityOf(machine), authority, "users and other nodes can still connect");
  const status = await machine.cli(["cluster", "status"]);
  assert.match(status.stdout, /Tolerates +no loss: one node is not fault tolerant/);

  // It has no data of the cluster, so it would begin another one beside it, with the same VMs.
  await using agent = await TestNode.prepare({ toml: TOML.replace("node-1", "node-2") });
  await agent.startDaemon(["--join", await machine.invite()]);
  await agent.endDaemon();
  const second = await recover(agent, "--snapshot", file, "--key-file", keyFile, "--yes");
  assert.equal(second.exitCode, 2);
  assert.match(second.stderr, /no usable data of its own, and 127\.0\.0\.1:\d+ of the same cluster runs/);
});

test("a store that has a disk of its own is recovered on that disk, and its old data is kept", async () => {
  await using node = await TestNode.prepare({ toml: TOML });
  // A link needs no privileges, and cannot be moved for the same reason as a mount point.
  const [folder, disk] = [join(node.dataDirectory, "etcd"), join(node.directory, "disk")];
  await mkdir(node.dataDirectory, { recursive: true, mode: 0o700 });
  await mkdir(join(disk, "lost+found"), { recursive: true });
  await symlink(disk, folder);
  await node.startDaemon();
  await node.importDisk("demo");
  const file = join(node.directory, "blixard.snapshot");
  await node.cli(["vm", "create", "first", "--image", "demo", "--stopped"]);
  await node.cli(["cluster", "snapshot", file]);
  await node.cli(["vm", "create", "second", "--image", "demo", "--stopped"]);
  await node.endDaemon();

  const recovered = await node.cli(["cluster", "recover", "--config", node.configFile, "--snapshot", file, "--yes"]);
  assert.equal(recovered.exitCode, 0, recovered.stderr);
  assert.equal(await realpath(folder), await realpath(disk));
  await node.startDaemon();
  assert.deepEqual(await vmNames(node), ["first"]);
  await node.endDaemon();

  await rename(folder, `${folder}-recovered`);
  await rename(
    /The data from before is in (.+)\./.exec(recovered.stdout)?.[1] ?? assert.fail(recovered.stdout),
    folder,
  );
  await node.startDaemon();
  assert.deepEqual(await vmNames(node), ["first", "second"]);
});
