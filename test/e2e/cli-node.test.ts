/** The CLI with a real node and simulated machines: the first steps of a user. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { scrapePage } from "#test/support/scrape-page.ts";
import { logInSlowly, type SlowLogin } from "#test/support/slow-login.ts";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const TOML = `
[node]
id = "node-1"
bind = "127.0.0.1:0"
[node.reserved]
vcpus = 1
[runtime]
driver = "simulated"
[observability.metrics.http_server]
bind = "127.0.0.1:0"
[observability.tracing]
sampling_ratio = 0.0
`;

interface Span {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
  readonly service: string;
}

let node: TestNode;
let login: SlowLogin;

before(async () => {
  node = await TestNode.start({ toml: TOML });
  await node.importDisk("demo");
  login = await logInSlowly(node);
});

after(async () => {
  login[Symbol.dispose]();
  await node[Symbol.asyncDispose]();
});

/** Runs the test on the node's machine, and after a login with late answers. */
function testBothWays(name: string, run: (user: Pick<SlowLogin, "cli">) => Promise<void>): void {
  test(name, () => run(node));
  test(`${name}, after a login`, () => run(login));
}

test("vm create --wait is one trace, from the CLI's root through the node, at sampling ratio 0", async () => {
  const created = await node.cli(["vm", "create", "traced", "--image", "demo", "--publish", "0:80", "--wait"]);
  assert.equal(created.exitCode, 0, created.stderr);
  assert.match(created.stdout, /^traced is running on node-1/);
  const { spans } = await node.json<{ readonly spans: readonly Span[] }>(["vm", "trace", "traced"]);
  assert.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1);
  const roots = spans.filter(({ parentSpanId }) => parentSpanId === undefined);
  assert.deepEqual(
    roots.map(({ name, service }) => [name, service]),
    [["blixard vm create", "blixard-cli"]],
  );
  const ids = new Set(spans.map(({ spanId }) => spanId));
  assert.deepEqual(
    spans.filter(({ parentSpanId }) => parentSpanId !== undefined && !ids.has(parentSpanId)),
    [],
    "no span has lost its parent",
  );
  assert.deepEqual([...new Set(spans.map(({ service }) => service))].toSorted(), [
    "blixard",
    "blixard-cli",
    "blixard-guest",
  ]);
  for (const name of ["blixard.v1.VmService/CreateVm", "vm.start"])
    assert.ok(
      spans.some((span) => span.name === name),
      name,
    );
});

testBothWays("a VM can be stopped, started, restarted, paused, resumed and deleted", async (user) => {
  const steps = [
    [["create", "life", "--image", "demo", "--stopped"], /^life is stopped/],
    [["start", "life"], /^life is running/],
    [["pause", "life"], /^life is paused/],
    [["resume", "life"], /^life is running/],
    [["restart", "life"], /^life is running/],
    [["stop", "life"], /^life is stopped/],
    [["delete", "life"], /^life is deleted$/m],
  ] as const;
  for (const [words, expected] of steps) {
    const result = await user.cli(["vm", ...words, "--wait"]);
    assert.equal(result.exitCode, 0, result.stderr);
    assert.match(result.stdout, expected);
  }
  const gone = await user.cli(["vm", "get", "life"]);
  assert.equal(gone.exitCode, 1);
  assert.match(gone.stderr, /VM_NOT_FOUND/);
});

testBothWays("a VM that fits on no node is pending with a reason, and --wait exits with 4", async (user) => {
  await node.json(["vm", "create", "huge", "--image", "demo", "--memory", "4TiB"]);
  const refused = /No node is suitable:\n.*\nnode-1 +insufficient_memory/;
  await waitFor("the reason", async () => refused.test((await user.cli(["vm", "get", "huge"])).stdout));
  const waited = await user.cli(["vm", "start", "huge", "--wait", "--timeout", "500ms"]);
  assert.equal(waited.exitCode, 4, waited.stderr);
  assert.match(waited.stderr, /huge is not running after 500ms: it is pending \(.*memory/);
  assert.match((await user.cli(["vm", "logs", "huge"])).stderr, /huge is not on any node/);
  assert.equal((await user.cli(["vm", "delete", "huge", "--wait"])).exitCode, 0);
});

testBothWays("image import reports its real result", async (user) => {
  const file = join(node.directory, "imported.raw");
  await writeFile(file, Buffer.alloc(2 ** 20));
  const refused = await user.cli(["image", "import", "imported", "--kernel", file]);
  assert.equal(refused.exitCode, 1, refused.stderr);
  assert.match(refused.stderr, /IMAGE_INVALID/);
  const imported = await user.cli(["image", "import", "imported", file]);
  assert.equal(imported.exitCode, 0, imported.stderr);
  assert.match(imported.stdout, /^imported is imported/);
});

test("a filter with a node that does not exist says so", async () => {
  for (const verb of ["list", "watch"]) {
    const { exitCode, stderr } = await node.cli(["vm", verb, "--node", "node-9"]);
    assert.equal(exitCode, 1);
    assert.match(stderr, /there is no node node-9 \(NODE_NOT_FOUND\)/);
  }
});

test("the TCP listener needs the token", async () => {
  const { api, tokenFile = "" } = await node.endpoints();
  const endpoint = `http://${api.tcp.replace(/^http:\/\//, "")}`;
  const without = await runCli(["vm", "list", "--endpoint", endpoint]);
  assert.equal(without.exitCode, 1);
  assert.match(without.stderr, /UNAUTHENTICATED/);
  const withToken = await runCli(["vm", "list", "--endpoint", endpoint, "--token-file", tokenFile]);
  assert.equal(withToken.exitCode, 0, withToken.stderr);
});

test("the metrics page shows the CPUs that are reserved for the node", async () => {
  const { metrics } = await node.endpoints();
  assert.match(await scrapePage(metrics), /^blixard_node_cpu_reserved 1$/m);
});

test("if the store does not respond, `vm create` names the VM, the cause and what to do", async () => {
  const record = await readFile(join(node.dataDirectory, "etcd/process.json"), "utf8");
  const { pid } = (JSON.parse(record) as { identity: { pid: number } }).identity;
  process.kill(pid, "SIGSTOP");
  try {
    const { exitCode, stderr } = await node.cli(["vm", "create", "late", "--image", "demo"]);
    assert.equal(exitCode, 3);
    assert.match(stderr, /^error: cannot create VM late: the store does not answer \(STORE_UNAVAILABLE\)$/m);
    assert.match(stderr, /^ {2}next: Try again in a few seconds\./m);
    assert.doesNotMatch(stderr, /\d\.\d{3,}|All promises|\/vms\//);
  } finally {
    process.kill(pid, "SIGCONT");
  }
});

test("--wait can take 30 days, and survives kill -9 of the daemon", async () => {
  const waiting = node.cli([
    "vm",
    "create",
    "patient",
    "--image",
    "demo",
    "--memory",
    "4TiB",
    "--wait",
    "--timeout",
    "30d",
  ]);
  const isThere = async (): Promise<boolean> => (await node.cli(["vm", "get", "patient"])).exitCode === 0;
  while (!(await isThere()));
  await node.endDaemon("SIGKILL");
  await node.startDaemon();
  assert.equal((await node.cli(["vm", "delete", "patient", "--wait"])).exitCode, 0);
  const { exitCode, stderr } = await waiting;
  assert.equal(exitCode, 1);
  assert.match(stderr, /VM_STATE_CONFLICT|VM_NOT_FOUND/);
});

test("the CLI reports that a node has stopped, with a hint", async () => {
  await node.endDaemon("SIGTERM");
  const { exitCode, stderr } = await node.cli(["vm", "list"]);
  assert.equal(exitCode, 3);
  assert.match(stderr, /no node is running with the data directory .*\(NODE_UNREACHABLE\)\n {2}next: Start one with/);
  await node.startDaemon();
});
