/** The whole way with a real guest: a backup while it runs, an export, and a restore on a new cluster. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempDisposable, readdir, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { freePort } from "#test/support/free-port.ts";
import { TestNode } from "#test/support/test-node.ts";

async function tomlOf(id: string): Promise<string> {
  return clusterNodeToml(id, `127.0.0.1:${await freePort()}`).replace('driver = "simulated"', "");
}

async function run(node: TestNode, ...words: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await node.cli(words, { timeoutMs: 300_000 });
  assert.equal(exitCode, 0, `${words.join(" ")}: ${stderr}\n${node.output}`);
  return stdout;
}

test("a new cluster with only the target and the key restores what a running guest has written", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-backup-"));
  const [target, key, file] = [newTargetFolder(), join(folder.path, "backup.key"), join(folder.path, "db.qcow2")];
  const text = randomUUID();
  {
    // All calls go to the server, and the guest is on the other node.
    await using node = await TestNode.start({ toml: await tomlOf("node-1") });
    await using other = await TestNode.prepare({ toml: await tomlOf("node-2") });
    await other.startDaemon(["--join", await node.invite()]);
    await node.json(["node", "cordon", "node-1"]);
    assert.equal(await runCli(["backup", "key", "create", key], new FakeCliIo()), 0);
    const inside = ["backup", "target", "create", "keys", join(node.dataDirectory, "trust", "x"), "--no-encryption"];
    assert.match((await node.cli(inside)).stderr, /is not below a root for backups/);
    await node.json(["backup", "target", "create", "offsite", target, "--key-file", key]);
    await node.json(["image", "import", "demo"]);
    await node.json(["volume", "create", "data", "--size", "64MiB"]);
    await node.json(["vm", "create", "db", "--image", "demo", "--volume", "data", "--label", "tier=db", "--wait"]);
    await run(
      node,
      "vm",
      "exec",
      "db",
      "--",
      "sh",
      "-c",
      `echo ${text} | dd of=/dev/sda bs=512 seek=9000 conv=sync,fsync`,
    );
    assert.match(await run(node, "backup", "create", "db", "--target", "offsite", "--wait"), /of db is complete/);

    const shown = await run(node, "vm", "get", "db");
    assert.match(shown, /last backup \d\d:\d\d$/m);
    assert.match(shown, /^State +running/m);
    const trace = await run(node, "vm", "trace", "db", "--operation", "backup");
    for (const name of ["admit", "job", "transfer", "hold", "progress"])
      assert.ok(trace.includes(`backup.${name}`), trace);

    await node.json(["vm", "export", "db", file]);
    execFileSync("qemu-img", ["check", "-f", "qcow2", file]);
    execFileSync("qemu-img", ["convert", "-f", "qcow2", "-O", "raw", file, `${file}.raw`]);
    const exported = await readFile(`${file}.raw`);
    assert.deepEqual([exported.length, exported.indexOf(text)], [64 * 2 ** 20, 9000 * 512]);
    assert.ok(!(node.output + other.output).includes((await readFile(key, "utf8")).trim()), "the log has no key");
  }
  for (const entry of await readdir(target, { recursive: true, withFileTypes: true })) {
    if (entry.isFile()) assert.ok(!(await readFile(join(entry.parentPath, entry.name))).includes("tier"), entry.name);
  }

  await using node = await TestNode.start();
  await node.json(["backup", "target", "create", "offsite", target, "--key-file", key]);
  assert.match(
    await run(node, "backup", "restore", "db", "--target", "offsite", "--as", "db-2", "--wait"),
    /^VM db-2 is restored/,
  );
  assert.equal(await run(node, "vm", "list", "-q", "--label", "tier=db"), "db-2\n");
  assert.match(await run(node, "volume", "list"), /^data .*db-2/m);
  const read = await run(node, "vm", "exec", "db-2", "--", "sh", "-c", "dd if=/dev/sda bs=512 skip=9000 count=1");
  assert.equal(read.replaceAll("\0", ""), `${text}\n`);
});
