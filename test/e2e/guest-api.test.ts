/** Commands, files and usage with a real guest. guest-calls.test.ts has the ways between nodes. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, readdir, readFile, readlink, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { connect } from "#sdk/main.ts";
import type { Blixard, Vm } from "#sdk/types.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const launcher = join(import.meta.dirname, "../../bin/blixard");
let node: TestNode;
let blixard: Blixard;
let vm: Vm;

before(async () => {
  node = await TestNode.start();
  await importDemoImage(node);
  await node.json([
    "vm",
    "create",
    "box",
    "--image",
    "demo",
    "--publish",
    "0:80",
    "--disk",
    "name=data,size=16MiB",
    "--wait",
  ]);
  blixard = await connect({ dataDir: node.dataDirectory });
  vm = await blixard.getVm("box");
});

after(async () => {
  blixard.close();
  await node[Symbol.asyncDispose]();
});

const untilEnded = (program: string) =>
  waitFor(`the end of ${program}`, async () => (await vm.run(["pidof", program])).exitCode === 1);

test("vm exec ends like a program of this machine when nobody reads its output, and so does its command", async () => {
  const script = '"$0" --data-dir "$1" vm exec box -- yes | head -1; echo "${PIPESTATUS[0]}"';
  const { stdout, stderr } = await promisify(execFile)("bash", ["-c", script, launcher, node.dataDirectory]);
  assert.deepEqual([stdout, stderr], ["y\n141\n", ""]);
  await untilEnded("yes");
});

test("a command that is left or too late ends with all that it has started", async () => {
  {
    await using command = await vm.start("setsid tail -f /dev/null & echo started; wait");
    for await (const { data } of command.output) if (data.length > 0) break;
  }
  await untilEnded("tail");
  await assert.rejects(vm.run("tail -f /dev/null", { timeoutMs: 500 }), { code: "DEADLINE_EXCEEDED" });
  await untilEnded("tail");
});

test("a command that reads none of its input gets a signal, and ends with Ctrl-C in vm exec", async () => {
  await using command = await vm.start(["tail", "-f", "/dev/null"]);
  const written = command.write(Buffer.alloc(32 * 2 ** 20));
  await vm.run("true");
  await command.kill("SIGINT");
  assert.deepEqual(await command.wait(), { exitCode: 130, signal: "SIGINT" });
  await written;

  const words = ["--data-dir", node.dataDirectory, "vm", "exec", "box", "--", "tail", "-f", "/dev/null"];
  const cli = spawn(launcher, words, { stdio: ["pipe", "ignore", "ignore"] });
  cli.stdin.on("error", () => {}).write(Buffer.alloc(32 * 2 ** 20));
  await vm.run("until pidof tail; do sleep 0.1; done; sleep 1");
  cli.kill("SIGINT");
  assert.deepEqual(await once(cli, "exit"), [130, null]);
  await untilEnded("tail");
});

test("64 commands run at once, each with its own input and output, beside one whose output nobody reads", async () => {
  await using _flood = await vm.start(["cat", "/dev/zero"]);
  const commands = await Promise.all(Array.from({ length: 64 }, () => vm.start(["cat"])));
  const outputs = commands.map(async (command, index) => {
    await command.write(`from ${index}`);
    command.closeStdin();
    return Buffer.concat(await Array.fromAsync(command.output, ({ data }) => data)).toString();
  });
  assert.deepEqual(
    await Promise.all(outputs),
    commands.map((_, index) => `from ${index}`),
  );
});

test("a terminal has its size, and gets a new one", async () => {
  await using shell = await vm.start("stty size; read line; stty size", { terminal: { columns: 90, rows: 30 } });
  let text = "";
  for await (const { data } of shell.output) {
    text += Buffer.from(data).toString();
    if (text !== "30 90\r\n") continue;
    shell.resize({ columns: 120, rows: 40 });
    await shell.write("\n");
  }
  assert.match(text, /^30 90\s+40 120\s+$/);
});

test("vm cp copies a folder in and out", async () => {
  const [site, back, content] = [join(node.directory, "site"), join(node.directory, "back"), randomBytes(3_000_000)];
  await mkdir(join(site, "deep"), { recursive: true });
  await writeFile(join(site, "deep", "data"), content);
  await symlink("deep/data", join(site, "link"));
  for (const paths of [
    [site, "box:/tmp"],
    ["box:/tmp/site", back],
    ["box:/tmp/site/link", `${back}.file`],
  ]) {
    assert.deepEqual(await node.cli(["vm", "cp", ...paths]), { exitCode: 0, stdout: "", stderr: "" });
  }
  assert.equal(await readlink(join(back, "link")), "deep/data");
  for (const path of [join(back, "link"), `${back}.file`]) assert.ok(content.equals(await readFile(path)));
});

test("writeFile makes missing folders, and keeps mounts, pipes, files of the kernel and owners", async () => {
  await vm.writeFile("/tmp/new/folder/source", "the old one");
  const inFolder = async (line: string) =>
    (await vm.run(`exec 2>&1; ${line}`, { directory: "/tmp/new/folder" })).stdout;
  await inFolder("touch mounted owned; mount --bind source mounted; mkfifo pipe; chown 7:8 owned; chmod 777 . owned");
  const piped = inFolder("cat pipe");
  for (const name of ["mounted", "pipe", "owned"]) await vm.writeFile(`/tmp/new/folder/${name}`, `${name} `);
  await vm.writeFile("/tmp/new/folder/owned", "shared ", { user: "9:9" });
  await vm.writeFile("/proc/sys/vm/swappiness", "17");
  await vm.writeFile("/sys/class/net/lo/mtu", "9000");
  assert.equal(await piped, "pipe ");
  assert.equal(
    await inFolder("cat source owned /proc/sys/vm/swappiness /sys/class/net/lo/mtu; stat -c %u:%g:%a owned; ls -A"),
    "mounted shared 17\n9000\n7:8:777\nmounted\nowned\npipe\nsource\n",
  );
});

test("vm cp names each file that it cannot copy, and copies the others", async () => {
  const [odd, back] = [join(node.directory, "odd"), join(node.directory, "odd-back")];
  await mkdir(odd);
  await writeFile(join(odd, "broken"), randomBytes(2_000_000));
  for (const name of ["café", "link"]) await writeFile(Buffer.from(join(odd, name), "latin1"), "new");
  await vm.run("mkdir /tmp/odd; cd /tmp/odd; ln -s gone broken; touch file $(printf 'th\\351'); ln -s file link");
  const sent = await node.cli(["vm", "cp", odd, "box:/tmp"]);
  assert.match(sent.stderr, /^.*broken: it is a link to a file that .*\n$/);
  const fetched = await node.cli(["vm", "cp", "box:/tmp/odd", back]);
  assert.deepEqual([sent.exitCode, fetched.exitCode, await readFile(join(back, "file"), "utf8")], [1, 0, "new"]);
  assert.equal((await readdir(back, "latin1")).toSorted().join(), "broken,café,file,link,thé");
  assert.equal(await readFile(Buffer.from(join(back, "café"), "latin1"), "utf8"), "new");
  assert.equal((await vm.listFiles("/tmp/odd")).map(({ name }) => name).join(), "broken,caf\uFFFD,file,link,th\uFFFD");
  assert.equal((await node.cli(["vm", "cp", "box:/tmp/odd/link", "/dev/stdout"])).stdout, "new");
  await vm.run("cd /tmp/odd; head -c 3000000 /dev/zero >taken; echo last >last");
  await mkdir(join(back, "taken"));
  const several = await node.cli([
    "vm",
    "cp",
    ...["taken", "gone", "last"].map((name) => `box:/tmp/odd/${name}`),
    back,
  ]);
  assert.match(several.stderr, /^.*taken was not copied: .*\n.*gone was not copied: [^:]*: no such file[^:]*\n$/);
  assert.deepEqual([several.exitCode, await readFile(join(back, "last"), "utf8")], [1, "last\n"]);
});

test("its load, disk latency and waits are on the metrics page and in vm get", async () => {
  await vm.run("dd if=/dev/zero of=/dev/sda bs=64k count=16 conv=fsync");
  const { metrics } = await node.endpoints();
  const names = ["cpu_wait_time", "cpu_load_1m", "disk_operation_time", "network_io"];
  await waitFor("the metrics", async () => {
    const page = await (await fetch(metrics)).text();
    return names.every((name) => new RegExp(`^blixard_vm_${name}.*"box".*\\} [\\d.e-]+`, "m").test(page));
  });
  const { stdout } = await node.cli(["vm", "get", "box"]);
  assert.match(stdout, /^CPU in use +[\d.]+% of one CPU, [\d.]+% waiting, load [\d.]+$/m);
  assert.match(stdout, /^Memory in use +[\d.]+ MiB on the host, [\d.]+ MiB in the guest$/m);
});
