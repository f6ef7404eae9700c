/** If a node cannot start, the operator sees a clear error and the right exit code, and no process is left. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pidsMentioning, runCli, SIMULATED_NODE, TestNode, type CliResult } from "#test/support/test-node.ts";
import { startExternalEtcd } from "#test/support/external-etcd.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { hasRoot } from "#test/support/capability.ts";

/** Exit code 2: usage or configuration; 3: the machine or Blixard. */
async function startAndFail(
  node: TestNode,
  environment: Record<string, string> = {},
  flags: readonly string[] = [],
): Promise<CliResult> {
  const argv = ["node", "run", "--config", node.configFile, "--data-dir", node.dataDirectory, ...flags];
  const result = await runCli(argv, { environment: { ...node.environment, ...environment } });
  assert.notEqual(result.exitCode, 0);
  assert.notEqual(result.exitCode, 128, `the node did not end by itself:\n${result.stderr}`);
  const places = [node.dataDirectory, await node.runDirectory()];
  // An unused guardian ends shortly after its node.
  await waitFor("nothing to be left running", async () => (await pidsMentioning(...places)).length === 0);
  assert.doesNotMatch(result.stderr, /\n\s+at .*:\d+:\d+/, "no stack trace");
  return result;
}

const withBinds = (api: string, metrics: string): string =>
  `[node]\nid = "node-1"\nbind = "${api}"\n[observability.metrics.http_server]\nenabled = true\nbind = "${metrics}"\n`;

for (const which of ["api", "metrics"] as const) {
  test(`a ${which} port in use is reported with a hint`, async () => {
    const server = createServer().listen(0, "127.0.0.1");
    await new Promise((listening) => server.once("listening", listening));
    const address = server.address();
    assert.ok(address !== null && typeof address === "object");
    const taken = `127.0.0.1:${address.port}`;
    await using node = await TestNode.prepare({
      toml: which === "api" ? withBinds(taken, "127.0.0.1:0") : withBinds("127.0.0.1:0", taken),
    });
    const result = await startAndFail(node);
    server.close();
    assert.match(result.stderr, /PORT_TAKEN/);
    assert.match(result.stderr, new RegExp(String(address.port)));
    assert.equal(result.exitCode, 2);
  });
}

test("a node whose port is taken does not join the cluster, so no VM is placed on it", async () => {
  const other = createServer().listen(0, "127.0.0.1");
  await new Promise((listening) => other.once("listening", listening));
  const address = other.address();
  assert.ok(address !== null && typeof address === "object");
  await using node = await TestNode.prepare({ toml: withBinds(`127.0.0.1:${address.port}`, "127.0.0.1:0") });
  const unreachable = `blx1.${"a".repeat(43)}.${"0".repeat(12)}.${"a".repeat(22)}@127.0.0.1:1`;
  const result = await startAndFail(node, {}, ["--join", unreachable]);
  other.close();
  assert.match(result.stderr, /PORT_TAKEN/);
});

for (const [tool, key] of [
  ["etcd", "etcd_binary"],
  ["qemu-system-x86_64", "qemu_binary"],
] as const) {
  test(`a missing ${tool} is reported with a hint`, async () => {
    const section = key === "etcd_binary" ? "store" : "runtime";
    await using node = await TestNode.prepare({
      toml: `${withBinds("127.0.0.1:0", "127.0.0.1:0")}[${section}]\n${key} = "no-such-${tool}"\n`,
    });
    const result = await startAndFail(node);
    assert.match(result.stderr, /TOOL_MISSING/);
    assert.match(result.stderr, new RegExp(`no-such-${tool}`));
    assert.equal(result.exitCode, 2);
  });
}

test("the data directory of a running node is refused, and that node continues", async () => {
  await using node = await TestNode.start();
  const second = await runCli(["node", "run", "--config", node.configFile, "--data-dir", node.dataDirectory]);
  assert.equal(second.exitCode, 2);
  assert.match(second.stderr, /DATA_DIRECTORY_LOCKED/);
  assert.match(second.stderr, new RegExp(`${node.daemonPid}`));
  assert.equal((await node.cli(["vm", "list"])).exitCode, 0);
});

test("a corrupt store is reported", async () => {
  await using node = await TestNode.start();
  await node.endDaemon();
  const directory = join(node.dataDirectory, "etcd", "member", "snap");
  const files = await readdir(directory, { recursive: true }).catch(async () => {
    const found = execFileSync("find", [node.dataDirectory, "-name", "db", "-path", "*snap*"]).toString().trim();
    return [found];
  });
  const database = files.find((file) => file.endsWith("db"));
  assert.ok(database !== undefined, "the store's database is where the test looks");
  const path = database.startsWith("/") ? database : join(directory, database);
  await writeFile(path, "this is not a database");
  const result = await startAndFail(node);
  assert.match(result.stderr, /DATA_DIRECTORY_CORRUPT/);
  assert.equal(result.exitCode, 2);
});

test("a full disk is reported before anything is started", async (context) => {
  if (!hasRoot(context)) return;
  const mount = await mkdtemp(join(tmpdir(), "blixard-full-"));
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=16m", "tmpfs", mount], { stdio: "ignore" });
  try {
    await mkdir(join(mount, "data"));
    await using node = await TestNode.prepare();
    const result = await runCli(["node", "run", "--config", node.configFile, "--data-dir", join(mount, "data")]);
    assert.equal(result.exitCode, 2);
    assert.match(result.stderr, /DISK_FULL/);
    await waitFor("nothing to be left running", async () => (await pidsMentioning(mount)).length === 0);

    execFileSync("sh", ["-c", `cat /dev/zero >${mount}/ballast 2>/dev/null || true`]);
    await using other = await TestNode.prepare({ environment: { BLIXARD_NODE__RUN_DIR: join(mount, "run") } });
    const { stderr } = await startAndFail(other);
    assert.match(
      stderr,
      new RegExp(`no space left for ${mount}/run\\S* \\(DISK_FULL\\)`),
      "the sockets need space, too",
    );
  } finally {
    execFileSync("umount", [mount]);
    await rm(mount, { recursive: true });
  }
});

test("a missing certificate file is an error of the configuration, with its line and column", async () => {
  await using node = await TestNode.prepare({
    toml: '[store]\nendpoints = ["https://127.0.0.1:2379"]\nca_file = "missing.pem"\n',
  });
  const result = await startAndFail(node);
  assert.match(result.stderr, /CONFIG_INVALID/);
  assert.match(result.stderr, /blixard\.toml:3:1: store\.ca_file: .*missing\.pem does not exist/);
  assert.equal(result.exitCode, 2);
});

test("all errors of a configuration are reported together", async () => {
  await using node = await TestNode.prepare({ toml: '[node]\nidd = "x"\nbind = 7\n[nod]\n' });
  const result = await startAndFail(node);
  assert.equal(result.exitCode, 2);
  assert.match(result.stderr, /blixard\.toml:2:1/);
  assert.match(result.stderr, /blixard\.toml:3:/);
  assert.match(result.stderr, /blixard\.toml:4:/);
});

test("an external etcd with the default limit on transactions is refused, with the flag that it needs", async () => {
  await using etcd = await startExternalEtcd("http", []);
  const toml = `${SIMULATED_NODE}[store]\nendpoints = ["http://127.0.0.1:${etcd.port}"]\n`;
  await using node = await TestNode.prepare({ toml });
  const { exitCode, stderr } = await startAndFail(node);
  assert.equal(exitCode, 2, stderr);
  assert.match(stderr, /etcd allows too few operations in one transaction[^]*--max-txn-ops=256/);
});
