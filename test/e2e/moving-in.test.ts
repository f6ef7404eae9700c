/** A real guest gets the data of a folder, fills its volume, and answers at a forwarded port. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { chmod, chown, link, mkdir, symlink, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import { applyAt } from "#test/support/apply-scene.ts";
import { hasRoot } from "#test/support/capability.ts";
import { ContainerVm, importShellImage } from "#test/support/container-vm.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const FILE = `[[volume]]
name = "data"
size = "64MiB"
max_size = "1GiB"
copies = 2
min_copies = 1
source = "old"

[[vm]]
name = "db"
image = "db"
memory = "128MiB"
volumes = ["data:/data"]
`;
const LONG_NAME = "ü".repeat(100);

async function writeData(folder: string): Promise<void> {
  await mkdir(join(folder, "empty"), { recursive: true });
  await writeFile(join(folder, "rows"), "old\n");
  await writeFile(join(folder, LONG_NAME), "long\n");
  await link(join(folder, "rows"), join(folder, "same"));
  await symlink("/etc/hosts", join(folder, "link"));
  await chown(join(folder, "rows"), 3_000_000, 70);
  await chmod(join(folder, "rows"), 0o4640);
  await chown(folder, 999, 998);
  await chmod(folder, 0o700);
  await chmod(join(folder, "empty"), 0o2770);
}

async function checkForwarding(node: TestNode): Promise<void> {
  const io = new FakeCliIo({ environment: node.environment });
  const ended = runCli(["--data-dir", node.dataDirectory, "forward", "db", "0:7", "0:9"], io);
  await waitFor("the local ports", () => io.output.includes("Ctrl-C") || assert.equal(io.errors, ""));
  const [echo = 0, closed = 0] = Array.from(io.output.matchAll(/127.0.0.1:(\d+)/g), ([, port]) => Number(port));
  const sent = randomBytes(300_000);
  assert.deepEqual(await buffer(connect(echo, "127.0.0.1").end(sent)), sent);
  await assert.rejects(once(connect(closed, "127.0.0.1").resume(), "end"), { code: "ECONNRESET" });
  await waitFor("the warning", () => /db:9 has failed: port 9: connection refused/.test(io.errors));
  io.interrupt();
  assert.equal(await ended, 0);
}

test("a volume begins with the files of a folder once, and grows; a private port is forwarded", async (t) => {
  if (!hasRoot(t)) return;
  await using node = await TestNode.start();
  const vm = new ContainerVm(node, "db");
  const folder = join(node.directory, "old");
  await importShellImage(node, "db", { version: "1", script: "nc -ll -p 7 -e cat" });
  await writeData(folder);
  const first = await applyAt(node).apply(FILE, "--wait");
  assert.equal(first.exitCode, 0, first.stderr);
  assert.equal(
    await vm.shell(
      "cd /data; printf '%s\\n' *; cat ü*; readlink link; stat -c '%u:%g %a' . empty; stat -c '%u:%g %a %h' rows",
    ),
    `empty\nlink\nrows\nsame\n${LONG_NAME}\nlong\n/etc/hosts\n999:998 700\n0:0 2770\n3000000:70 4640 2\n`,
  );
  await checkForwarding(node);

  await vm.shell("echo new >/data/rows; fallocate -l 48M /data/large || head -c 48m /dev/zero >/data/large; sync");
  await waitFor("the growth", async () => Number(await vm.shell("stat -f -c %b /data")) * 4096 > 100 * 2 ** 20);

  await writeFile(join(folder, "rows"), "later\n");
  const { stdout, stderr } = await applyAt(node).apply(FILE, "--wait");
  assert.match(stdout, /0 created, 0 updated, 0 deleted, 2 unchanged/);
  assert.equal(stderr, "");
  assert.equal(await vm.shell("cat /data/same"), "new\n");
});

test("files without an owner, as from Windows and macOS, go to the program's user", async (t) => {
  if (!hasRoot(t)) return;
  await using node = await TestNode.start();
  await importShellImage(node, "db", { version: "1", script: "sleep 1000" });
  await mkdir(join(node.directory, "old", "base"), { recursive: true });
  for (const name of ["base/rows", ".blixard-unowned"]) await writeFile(join(node.directory, "old", name), "");
  const { exitCode, stderr } = await applyAt(node).apply(`${FILE}user = "1234:56"\n`, "--wait");
  assert.equal(exitCode, 0, stderr);
  const listing = await new ContainerVm(node, "db").shell("cd /data; find . -exec stat -c '%n %u:%g' {} +");
  assert.equal(listing, ". 1234:56\n./base 1234:56\n./base/rows 1234:56\n");
});
