/** Several programs run in one VM. Each has its own root, variables, log, check and restart, and they share its volumes. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { ContainerVm, importShellImage } from "#test/support/container-vm.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const serve = (name: string): string =>
  `trap "echo ${name} stops; exit" QUIT; echo ${name} starts; while :; do sleep 1; done`;

const FILE = `
[[secret]]
name = "token"
generate = true

[[vm]]
name = "shop"
image = "app"
memory = "160MiB"
disks = [{ name = "uploads", size = "64MiB", path = "/uploads", persistent = true }]
command = ["-c", '${serve("web")}']
environment = { ROLE = "web" }
start_after = "worker"

[vm.programs.worker]
command = ["-c", 'sleep 3; touch /tmp/warm; ${serve("worker")}']
environment = { ROLE = "worker" }
secrets = { TOKEN = "token", "/run/secrets/token" = "token" }
user = "0"
volumes = ["uploads:/data"]
ready_command = "test -e /tmp/warm"
live_command = "test ! -e /tmp/hung"
live_timeout = "3s"
start_after = "setup:completed"

[vm.programs.setup]
command = ["-c", "sleep 2; echo prepared >/uploads/setup; echo setup ends"]
`;

test("several programs", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  await writeContainerImage(node.directory);
  await node.json(["image", "import", "app", join(node.directory, "layers")]);
  const file = join(node.directory, "shop.toml");
  await writeFile(file, FILE);
  const vm = new ContainerVm(node, "shop");
  const applied = await node.cli(["apply", "-f", file, "--wait"]);
  assert.equal(applied.exitCode, 0, applied.stderr + (await vm.output()));
  const inWorker = (script: string): Promise<string> => vm.shell(script, "--program", "worker");
  const linesOf = async (program: string): Promise<string> =>
    (await node.cli(["logs", "shop", "--program", program])).stdout;
  const startsOf = async (name: string): Promise<number> => (await vm.output()).split(`| ${name} starts`).length - 1;

  await context.test("have their own roots, variables and secrets, and share a disk", async () => {
    const facts = 'echo "$ROLE,$OTEL_SERVICE_NAME,${#TOKEN},$(ls /tmp),$(ls /run/secrets 2>/dev/null),$(id -u)"';
    assert.equal(await vm.shell(facts), "web,,0,,,1000\n");
    assert.equal(await inWorker(facts), "worker,worker,40,warm,token,0\n");
    assert.match(await inWorker("cat /proc/1/cmdline"), /worker starts/);
    await vm.shell("echo picture >/uploads/new");
    assert.equal(await inWorker("cat /data/new /data/setup"), "picture\nprepared\n");
    const copy = async (...words: readonly string[]) => (await node.cli(["vm", "cp", ...words])).exitCode;
    const back = join(node.directory, "back");
    assert.equal(await copy("--program", "worker", file, "shop:/copied"), 0);
    assert.notEqual(await copy("shop:/copied", back), 0);
    assert.equal(await copy("--program", "worker", "shop:/copied", back), 0);
    assert.equal(await readFile(back, "utf8"), await readFile(file, "utf8"));
    const unknown = await node.cli(["vm", "exec", "shop", "--program", "other", "--", "true"]);
    assert.match(unknown.stderr, /no program named other/);
  });

  await context.test("start in their order", async () => {
    assert.match(await vm.output(), /\| setup ends[^]*\| worker starts[^]*\| web starts/);
  });

  await context.test("have their own logs", async () => {
    await waitFor("the worker's line", async () => /shop {2}worker \| worker starts$/m.test(await linesOf("worker")));
    assert.doesNotMatch(await linesOf("worker"), /web starts/);
    assert.doesNotMatch(await linesOf("main"), /worker starts/);
  });

  await context.test("are checked and started again each by itself", async () => {
    await inWorker("touch /tmp/hung");
    await vm.awaitOutput(/worker \| the program was killed by signal 9, and starts again/);
    await waitFor("the second start", async () => (await startsOf("worker")) === 2);
    await inWorker("rm /tmp/hung");
    assert.equal(await startsOf("web"), 1);
    assert.match((await vm.status()).warnings?.join() ?? "", /Program worker was killed by SIGKILL/);
  });

  await context.test("all get a volume that comes while they run, and keep it while one uses it", async () => {
    await node.json(["vm", "update", "shop", "--program", `cron -- -c '${serve("cron")}'`]);
    await node.json(["vm", "restart", "shop", "--wait"]);
    assert.match(await vm.output(), /(?=.*web stops)(?=.*worker stops)/s);
    assert.equal(await inWorker("cat /data/new"), "picture\n");
    await node.json(["volume", "create", "cache", "--size", "64MiB"]);
    await node.json(["volume", "attach", "cache:/cache", "shop", "--wait"]);
    await vm.shell(
      "echo hit >/cache/entry; cd /cache; sleep 1000 >/dev/null 2>&1 & echo $! >/tmp/user",
      "--program",
      "cron",
    );
    assert.equal(await vm.shell("cat /cache/entry"), "hit\n");
    const refused = await node.cli(["volume", "detach", "cache", "--wait"]);
    assert.match(refused.stderr, /a program in the guest uses \/cache/);
    assert.equal(await vm.shell("cat /cache/entry"), "hit\n");
    await vm.shell("kill $(cat /tmp/user)", "--program", "cron");
    await waitFor("it has left", async () => (await vm.shell("ls /cache", "--program", "cron")) === "");
    await vm.stop();
  });

  await context.test("keep the folders of VOLUME through a new image of their own, and one of the VM", async () => {
    const script = "cat /version >>/state/seen; cat /version >>/seen; exec sleep 1000000";
    await importShellImage(node, "store", { version: "1", script });
    const two = await ContainerVm.create(node, "two", ["--program", "db --image store"], serve("web"));
    const seen = (): Promise<string> => two.shell("echo $(cat /state/seen), $(cat /seen)", "--program", "db");
    assert.match((await node.cli(["image", "delete", "store"])).stderr, /IMAGE_IN_USE/);
    await importShellImage(node, "store", { version: "2", script });
    await node.json(["vm", "update", "two", "--program", "db --image store"]);
    await node.json(["vm", "restart", "two", "--wait"]);
    assert.equal(await seen(), "1 2, 2\n");
    await node.json(["vm", "update", "two", "--hostname", "other", "--replace-root-disk"]);
    await node.json(["vm", "restart", "two", "--wait"]);
    assert.equal(await seen(), "1 2 2, 2\n");
    await two.stop();
  });

  await context.test("end their guest if one of them cannot start", async () => {
    const words = ["vm", "create", "broken", "--image", "app", "--memory", "128MiB", "--restart", "never", "--wait"];
    const program = "worker --restart never -- -c 'exit 7'";
    const { stderr } = await node.cli([...words, "--program", program, "--", "-c", serve("web")]);
    assert.match(stderr, /the program failed \(program worker: exit code 7\)/);
  });
});
