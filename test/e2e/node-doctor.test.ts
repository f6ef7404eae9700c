/** `blixard node doctor` with the real CLI on this machine. test/kvm/limits.test.ts runs it on a host with KVM. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readdir } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { hasRoot } from "#test/support/capability.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { clientOf } from "#test/support/open-calls.ts";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

interface Line {
  readonly check?: { step: string; outcome: string; message: string; finding: string; fix: string };
  readonly diagnosis?: { failed: number };
}

const linesOf = (stdout: string) =>
  stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Line);
const findCheck = (stdout: string, step: string) => linesOf(stdout).find(({ check }) => check?.step === step)?.check;

test("checks a host without a node, beside its node, and beside another program on its port", async () => {
  const port = await freePort();
  const toml = `node.bind = "127.0.0.1:${port}"\nstore.peer_bind = "127.0.0.1:0"\nruntime.accelerator = "tcg"\nruntime.driver = "simulated"\nobservability.metrics.http_server.enabled = false\n`;
  await using node = await TestNode.prepare({ toml });
  async function check(dataDirectory: string, config = ["-c", node.configFile]) {
    const { exitCode, stdout, stderr } = await runCli([
      "node",
      "doctor",
      ...config,
      "--data-dir",
      dataDirectory,
      "-o",
      "json",
    ]);
    assert.equal(stderr, "");
    const stepOf = (step: string) => findCheck(stdout, step);
    return { result: [exitCode, linesOf(stdout).at(-1)?.diagnosis?.failed], stepOf };
  }

  const alone = await check(node.dataDirectory);
  assert.deepEqual(alone.result, [0, 0]);
  assert.match(alone.stepOf("qemu")?.message ?? "", /version \d+\.\d+/);
  assert.match(alone.stepOf("port")?.message ?? "", /is free/);
  assert.deepEqual(await readdir(node.directory), ["blixard.toml"], "it leaves nothing behind");

  await node.startDaemon();
  const beside = await check(node.dataDirectory, []);
  assert.deepEqual(beside.result, [0, 0]);
  assert.equal(beside.stepOf("port")?.message, `127.0.0.1:${port} (node.bind) is in use, and the node runs`);
  assert.equal(beside.stepOf("etcd_version")?.outcome, beside.stepOf("qemu")?.outcome);

  const configured = await check(node.dataDirectory);
  assert.deepEqual(beside.stepOf("kvm"), configured.stepOf("kvm") ?? assert.fail(), "it has the node's settings");

  const other = await check(`${node.dataDirectory}-2`);
  assert.deepEqual(other.result, [1, 1]);
  assert.equal(other.stepOf("port")?.finding, "port_taken");
});

test("a node starts beside Prometheus on port 9090, and discovery and the doctor say where its page is", async () => {
  await using prometheus = createServer((socket) => socket.destroy()).listen(9090, "127.0.0.1");
  await once(prometheus, "listening");
  const toml = `node.bind = "127.0.0.1:0"\nruntime.accelerator = "tcg"\nruntime.driver = "simulated"\n`;
  await using node = await TestNode.prepare({ toml });
  async function findWarning(): Promise<string | undefined> {
    const args = ["node", "doctor", "-c", node.configFile, "--data-dir", node.dataDirectory, "-o", "json"];
    const lines = linesOf((await runCli(args)).stdout);
    assert.equal(lines.at(-1)?.diagnosis?.failed, 0);
    return lines.find(({ check }) => check?.finding === "metrics_port_taken")?.check?.message;
  }
  assert.match((await findWarning()) ?? "", /port 9090, so the metrics page gets a free port/);

  await node.startDaemon();
  const page = new URL((await node.endpoints()).metrics);
  assert.match(await (await fetch(page)).text(), /^blixard_/m);
  const discovered = (await (await fetch(new URL("/discovery/prometheus", page))).json()) as { targets: string[] }[];
  assert.deepEqual(
    discovered.flatMap(({ targets }) => targets),
    [page.host],
  );
  assert.match((await findWarning()) ?? "", new RegExp(`the metrics page has port ${page.port} `));
});

test("finds an installation that a strict umask hides from the users of the jail, and its fix works", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.prepare();
  const install = 'umask 077; cp -r bin dist package.json "$0"; ln -s "$PWD/node_modules" "$0"';
  execFileSync("sh", ["-ec", install, node.directory], { cwd: join(import.meta.dirname, "../..") });
  function checkInstallation() {
    const args = ["node", "doctor", "-c", node.configFile, "--data-dir", node.dataDirectory, "-o", "json"];
    return findCheck(spawnSync(join(node.directory, "bin/blixard"), args, { encoding: "utf8" }).stdout, "blixard");
  }

  const { outcome, fix } = checkInstallation() ?? assert.fail();
  assert.equal(outcome, "CHECK_OUTCOME_FAILED");
  execFileSync("sh", ["-c", /`(chmod .+)`/.exec(fix)?.[1] ?? assert.fail(fix)]);
  assert.equal(checkInstallation()?.outcome, "CHECK_OUTCOME_OK");
});

test("a server has another node check its own machine, and says what to do when that node is down", async () => {
  const port = await freePort();
  await using server = await TestNode.start({ toml: clusterNodeToml("node-1", `127.0.0.1:${port}`) });
  await using agent = await TestNode.prepare({ toml: clusterNodeToml("node-2", `127.0.0.2:${port}`) });
  await agent.startDaemon(["--join", await server.invite()]);
  const nodes = await clientOf(server, NodeService);
  const { hostChecks } = await nodes.diagnoseNode({ node: "node-2" }, { timeoutMs: 0 });
  const messages = hostChecks.map(({ message }) => message).join("\n");
  assert.ok(messages.includes(agent.dataDirectory) && !messages.includes(server.dataDirectory), messages);

  await agent.endDaemon();
  await waitFor("the server to give up", () =>
    nodes.diagnoseNode({ node: "node-2" }).then(
      () => false,
      (error: unknown) => fromRpcError(error).hint?.includes("`blixard node doctor` on its machine"),
    ),
  );
});
