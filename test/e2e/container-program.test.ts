/** The program of a container image meets what it would meet in Docker: it is process 1, writes to a pipe, and is stopped. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("the program of a container image", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  await writeContainerImage(node.directory);
  await node.json(["image", "import", "app", join(node.directory, "layers")]);
  for (const [promise, check] of Object.entries(promises)) await context.test(promise, () => check(node));
});

const IDLE = "while :; do sleep 1; done";
const HOG = `awk 'BEGIN { s = "x"; while (1) s = s s }'`;
/** The shell ends its work only if it gets SIGTERM, and then needs time. */
const WORKER = `sh -c 'trap "sleep 2; echo worker has finished; exit" TERM; echo worker runs; ${IDLE}'`;

const promises: Readonly<Record<string, (node: TestNode) => Promise<void>>> = {
  async "is process 1, outlives a command that takes all memory, and a worker below its shell is stopped"(node) {
    const script = `echo "process $$"; [ -p /dev/stdout ] && echo pipe; ${WORKER}; echo next step`;
    const vm = await ContainerVm.create(node, "plain", ["--stop-signal", "TERM"], script);
    await vm.awaitOutput(/^process 1\npipe\nworker runs$/m);
    await vm.shell("echo hello >/proc/1/fd/1");
    await vm.awaitOutput(/^hello$/m);

    assert.equal((await node.cli(["vm", "exec", "plain", "--", "sh", "-c", HOG])).exitCode, 137);
    assert.match(await vm.shell("cat /proc/1/cmdline"), /next step/);
    const report = /killed "\w+"\. To give it more, write memory = "256MiB"/;
    await waitFor("the kill is reported", async () => report.test((await node.cli(["logs", "plain"])).stdout));
    await waitFor("the VM has a warning", async () => report.test((await vm.status()).warnings?.join() ?? ""));

    assert.partialDeepStrictEqual(await vm.stop(), { cause: "shutdown", signal: "SIGTERM" });
    assert.match(await vm.output(), /worker has finished/);
    assert.doesNotMatch(await vm.output(), /next step/);
  },

  async "runs on a root disk whose file system cannot grow, and its VM says so"(node) {
    const settings = ["--user", "root", "--root", "persistent", "--disk-size", "2GiB"];
    const vm = await ContainerVm.create(node, "damaged", settings, `trap exit TERM; ${IDLE}`);
    await vm.shell("echo test >/sys/fs/ext4/vda/trigger_fs_error");
    await node.json(["vm", "update", "damaged", "--disk-size", "2100MiB"]);
    await node.json(["vm", "restart", "damaged", "--wait"]);
    const warning = /The file system of the root disk cannot grow: it has errors/;
    await waitFor("the VM has a warning", async () => warning.test((await node.cli(["vm", "get", "damaged"])).stdout));
    await vm.stop();
  },

  async "gets its settings, and those that it leaves behind get the stop signal"(node) {
    await node.json(["secret", "create", "key", "--generate"]);
    const settings = [
      ...["--init", "--read-only", "--workdir", "/new/place", "--stop-signal", "SIGTERM", "--tmpfs", "/tmp:size=2m"],
      ...["--sysctl", "net.core.somaxconn=777", "--sysctl", "kernel.msgmax=4000", "--ulimit", "nofile=100:200"],
      ...["--add-host", "db:10.0.0.5", "--secret", "/run/secrets/key=key", "--secret-mode", "0440"],
      ...["--disk", "name=data,size=64MiB,path=/data", "--tmpfs", "/data/cache"],
    ];
    const facts = [
      "pwd; ulimit -Sn; ulimit -Hn; cat /proc/sys/net/core/somaxconn /proc/sys/kernel/msgmax",
      "stat -c '%a %u' /run/secrets/key; stat -f -c '%T %b' /tmp; stat -f -c %T /data/cache; grep -c '^10.0.0.5 db' /etc/hosts",
      "for f in /run/app /tmp /data; do touch $f/new && echo $f; done; grep -c ' / ext4 ro' /proc/mounts",
    ].join("; ");
    const expected = "/new/place\n100\n200\n777\n4000\n440 1000\ntmpfs 512\ntmpfs\n1\n/run/app\n/tmp\n/data\n1\n";
    const vm = await ContainerVm.create(node, "set", settings, `${facts}; trap "exit 3" TERM; ${WORKER} & wait`);
    await vm.awaitOutput(/worker runs/);
    assert.ok((await vm.output()).includes(expected), await vm.output());
    assert.equal(await vm.shell(facts), expected);
    await vm.shell("sleep 0.1 >/dev/null 2>&1 &");
    await waitFor(
      "the init has reaped the orphan",
      async () => !(await vm.shell("ps -o stat,args")).match(/^Z|sleep 0/m),
    );

    assert.partialDeepStrictEqual(await vm.stop(), { cause: "shutdown", exitCode: 3 });
    assert.match(await vm.output(), /worker has finished/);
  },

  async "has lacked memory only if it ends right after the kill of its child"(node) {
    const scripts = { late: `${HOG}; sleep 5; exit 137`, "at-once": `${HOG}; exit $?` };
    for (const [name, script] of Object.entries(scripts)) {
      const settings = ["--image", "app", "--memory", "128MiB", "--restart", "never"];
      // It may end before a wait would see it run.
      assert.equal((await node.cli(["vm", "create", name, ...settings, "--", "-c", script])).exitCode, 0);
      const vm = new ContainerVm(node, name);
      const exit = await waitFor(`the end of ${name}`, async () => (await vm.status()).lastExit);
      assert.partialDeepStrictEqual(exit, {
        cause: name === "late" ? "program_failed" : "out_of_memory",
        exitCode: 137,
      });
    }
  },

  async "gets secrets under any name, and Blixard sees its listeners and the inodes of its volume"(node) {
    await node.json(["secret", "create", "password", "--generate"]);
    await node.json(["volume", "create", "small", "--size", "64MiB"]);
    const names = ["db.password", "Mail:Pass-wört"];
    const settings = [
      ...names.flatMap((name) => ["--secret", `${name}=password`]),
      ...["--env", "db.url=x://${secret:password}", "--volume", "small:/data", "--publish", "0:8080", "--user", "root"],
    ];
    const script = `httpd -p 127.0.0.1:8080; cd /data; seq 9000 | xargs touch 2>/dev/null; echo filled; ${IDLE}`;
    const vm = await ContainerVm.create(node, "files", settings, `trap exit QUIT TERM; ${script}`);
    await vm.awaitOutput(/^filled$/m);
    const pattern = `^(${names.join("|")})=.{40}$|^db.url=x://.{40}$`;
    assert.equal(await vm.shell(`tr '\\0' '\\n' </proc/1/environ | grep -cE '${pattern}'`), "3\n");

    const port = (await vm.status()).publishedPorts?.[0]?.hostPort;
    assert.match((await node.cli(["explain", "connection", "outside", `files:${port}`])).stdout, /only on localhost/);
    const warning = /Volume small at \/data is full: all its 8,192 inodes are used.*--size 256MiB/;
    await waitFor("the warning", async () => warning.test((await node.cli(["volume", "get", "small"])).stdout));
    await vm.stop();
  },

  async "gets an OTLP port that it wants, and keeps the protocol of its own exporter"(node) {
    const settings = ["--publish", "0:4318", "--env", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://jaeger:4317"];
    const script = `httpd -p 4318 && echo "listens [$OTEL_EXPORTER_OTLP_PROTOCOL]"; trap exit QUIT; ${IDLE}`;
    const vm = await ContainerVm.create(node, "jaeger", settings, script);
    await vm.awaitOutput(/^listens \[\]$/m);
    // The node has no room for another stopped VM.
    await node.json(["vm", "delete", "jaeger", "--force", "--wait"]);
  },

  async "loses no line of heavy output, not even the last ones"(node) {
    const lineCount = 60_000;
    const line = "x".repeat(99);
    const vm = await ContainerVm.create(node, "loud", [], `yes ${line} | head -n ${lineCount}; echo last line`);
    await vm.awaitOutput(/the program ended with exit code 0/);
    const lines = (await vm.output()).split("\n");
    assert.equal(lines.filter((each) => each === line).length, lineCount);
    assert.ok(lines.includes("last line"));
  },

  async "is killed without a stop timeout of its own, if it ignores the signal"(node) {
    const vm = await ContainerVm.create(node, "deaf", [], `trap "" QUIT; ${IDLE}`);
    assert.partialDeepStrictEqual(await vm.stop(), { cause: "shutdown", signal: "SIGKILL" });
  },
};
