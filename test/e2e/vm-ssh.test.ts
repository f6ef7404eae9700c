/** Real ssh and scp connect through the node to the real sshd of a guest without a network. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { after, before, test } from "node:test";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { logInSlowly } from "#test/support/slow-login.ts";
import { importSshGuest, makeSshKey, type SshKey } from "#test/support/ssh-guest.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");

let node: TestNode;
let key: SshKey;
before(async () => {
  node = await TestNode.start();
  await importSshGuest(node);
  key = makeSshKey(node.directory, "ada@laptop");
});
after(async () => {
  await node?.[Symbol.asyncDispose]();
});

const exec = (...words: string[]) => node.cli(["vm", "exec", "web", "--ssh", "-i", key.path, "--", ...words]);

test("a VM with an SSH key is running when its user can log in, and has its name and user data", async () => {
  const userData = join(node.directory, "user-data");
  await writeFile(userData, "#!/bin/sh\necho 'from user data' >/etc/motto\n");
  const options = ["--ssh-key", `${key.path}.pub`, "--user-data", userData, "--hostname", "www"];
  const { vm } = await node.json<{ vm: { status: { readiness: string }; spec: object } }>([
    "vm",
    "create",
    "web",
    "--image",
    "cloud",
    ...options,
    "--wait",
  ]);
  assert.equal(vm.status.readiness, "READINESS_SOURCE_SSH");
  assert.ok(!("userData" in vm.spec), "user data may contain secrets, and stays inside");
  const { stdout, stderr, exitCode } = await exec("sh", "-c", "id -un; hostname; cat /etc/motto; exit 7");
  assert.equal(stdout, "ada\nwww\nfrom user data\n", stderr);
  assert.equal(exitCode, 7);
});

test("a VM without Blixard's agent is running when its QEMU guest agent responds", async () => {
  const userData = join(node.directory, "start-agent");
  const script = [
    "#!/bin/sh",
    // As in a guest without cloud-init, Blixard's agent does not start.
    "umount -l /seed",
    "cd /sys/class/virtio-ports",
    "port=$(dirname $(grep -l org.qemu.guest_agent.0 */name))",
    "mkdir -p /var/run",
    "busybox mke2fs /dev/sda && mkdir /data && mount /dev/sda /data",
    "(while date >/data/now && sync && echo written >/dev/ttyS0; do sleep 1; done) &",
    "/usr/sbin/qemu-ga --method virtio-serial --path /dev/$port --daemonize",
  ];
  await writeFile(userData, script.join("\n"));
  const { vm } = await node.json<{ vm: { status: { readiness: string } } }>([
    "vm",
    "create",
    "quiet",
    "--image",
    "cloud",
    "--user-data",
    userData,
    "--disk",
    "name=data,size=8MiB,persistent",
    "--wait",
  ]);
  assert.equal(vm.status.readiness, "READINESS_SOURCE_QEMU_AGENT");
  assert.match((await node.cli(["vm", "get", "quiet"])).stdout, /Ready by +the QEMU guest agent answers/);

  const args = ["vm", "snapshot", "create", "quiet", "one"];
  const { snapshot } = await node.json<{ snapshot: { guest: string } }>(args);
  assert.equal(snapshot.guest, "SNAPSHOT_GUEST_FROZEN", "its file systems are complete in the snapshot");
  const countWrites = async () => (await node.cli(["vm", "logs", "quiet"])).stdout.split("written").length;
  const count = await countWrites();
  await waitFor("the guest to write again", async () => (await countWrites()) > count + 1);
  await node.json(["vm", "delete", "quiet", "--force", "--wait"]);
});

test("cloud-init starts Blixard's agent when the user asks for it, and it reports after the first boot", async () => {
  const options = ["--image", "cloud", "--guest-agent", "yes", "--machine", "q35", "--wait"];
  const { vm } = await node.json<{ vm: { status: { readiness: string } } }>(["vm", "create", "reporting", ...options]);
  assert.equal(vm.status.readiness, "READINESS_SOURCE_GUEST");
  const trace = await node.cli(["vm", "trace", "reporting"]);
  assert.match(trace.stdout, /guest\.boot/, "the guest's boot is part of the trace");
  await node.json(["vm", "delete", "reporting", "--force", "--wait"]);
});

test("a shell has the size of its terminal, Ctrl-C interrupts a program in it, and its exit code is kept", async () => {
  const options = ["--data-dir", node.dataDirectory, "vm", "ssh", "web", "-i", key.path];
  const command = `stty rows 33 cols 101; exec ${quoteWordsForShell([LAUNCHER, ...options])}`;
  const terminal = spawn("script", ["-qec", command, "/dev/null"], { stdio: ["pipe", "pipe", "inherit"] });
  let output = "";
  terminal.stdout.on("data", (chunk: Buffer) => (output += chunk.toString()));
  const ended = once(terminal, "close");
  // The terminal shows what is typed too, so the expected text is never a part of it.
  const answer = async (typed: string, expected: string): Promise<void> => {
    terminal.stdin.write(typed);
    await waitFor(JSON.stringify(expected), () => output.includes(expected));
  };
  await answer("echo size: $(stty size)\n", "size: 33 101");
  // One process says that it runs and then sleeps. A shell between two programs ignores Ctrl-C.
  await answer("sh -c 'echo $((1000 + 1)); exec sleep 1000'\n", "1001");
  // The terminal may not show "^C", because the shell switches off the echo as soon as the program has ended.
  await answer("\u0003echo code: $?\n", "code: 130");
  terminal.stdin.write("exit 7\n");
  await ended;
  assert.equal(terminal.exitCode, 7, output);
});

test("files and folders are copied unchanged in both directions", async () => {
  const site = join(node.directory, "site");
  await mkdir(site);
  const content = Buffer.from(Array.from({ length: 300_000 }, (_, index) => (index * index) % 251));
  await writeFile(join(site, "page"), content);
  const copy = async (...paths: string[]): Promise<void> => {
    const result = await node.cli(["vm", "cp", "--ssh", "-i", key.path, ...paths]);
    assert.equal(result.exitCode, 0, result.stderr);
  };
  await copy(site, "web:copy");
  // An existing folder gets several.
  await copy("-r", join(site, "page"), site, "web:copy");
  const back = join(node.directory, "back");
  await mkdir(back);
  await copy("web:copy/page", "web:copy/site", back);
  for (const name of ["page", "site/page"]) assert.deepEqual(await readFile(join(back, name)), content);
});

test("after a login, a command in a guest that answers late has its output and its exit code", async () => {
  using login = await logInSlowly(node);
  const result = await login.cli(["vm", "exec", "web", "--ssh", "-i", key.path, "--", "sh", "-c", "echo ran; exit 7"]);
  assert.deepEqual([result.stdout, result.exitCode], ["ran\n", 7], result.stderr);
});

test("the longest command that vm exec accepts reaches OpenSSH", async () => {
  const { stdout, stderr } = await exec("echo", "x".repeat(131_071 - "echo ".length));
  assert.equal(stdout.length, 131_067, stderr);
});

test("another key is refused", async () => {
  const stranger = makeSshKey(node.directory, "stranger");
  const result = await node.cli(["vm", "ssh", "web", "-i", stranger.path, "--", "id"]);
  assert.equal(result.exitCode, 255);
  assert.match(result.stderr, /Permission denied/);
});

// `test/images/` does this after restarts of VMs too.
test("login works after a restart of the daemon", async () => {
  await node.endDaemon("SIGKILL");
  await node.startDaemon();
  assert.equal((await exec("hostname")).stdout, "www\n");
});
