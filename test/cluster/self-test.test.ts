/** `blixard cluster test` on real clusters with real guests: what it reports, and that it leaves nothing. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { glob, readdir } from "node:fs/promises";
import { createConnection, createServer } from "node:net";
import { join, resolve } from "node:path";
import { test, type TestContext } from "node:test";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { findTool } from "#process/find-tool.ts";
import { BACKUP_ROOT, newTargetFolder } from "#test/support/backup-root.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { freePort } from "#test/support/free-port.ts";
import { imageTools } from "#test/support/image-files.ts";
import { startS3Double } from "#test/support/s3-double.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type TestCluster, withCluster } from "./support/test-cluster.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");

interface Outcome {
  readonly project: string;
  readonly passed: boolean;
  readonly steps: readonly {
    readonly step: string;
    readonly outcome: string;
    readonly message: string;
    readonly traceId: string;
    readonly figures?: Readonly<Record<string, unknown>>;
  }[];
}

function start(context: TestContext, words: readonly string[], environment: NodeJS.ProcessEnv = {}) {
  const [program = "", ...args] = words;
  const child = spawn(program, args, { env: { ...process.env, ...environment }, stdio: ["ignore", "pipe", "pipe"] });
  context.after(() => child.kill("SIGKILL"));
  const said = { stdout: "", stderr: "" };
  child.stdout.on("data", (data: Buffer) => (said.stdout += data.toString()));
  child.stderr.on("data", (data: Buffer) => (said.stderr += data.toString()));
  const ended = once(child, "close").then(() => {
    context.diagnostic(said.stderr + said.stdout);
    return { ...said, exitCode: child.exitCode };
  });
  return { child, said, ended };
}

function startOn(context: TestContext, node: TestNode, options: readonly string[], environment?: NodeJS.ProcessEnv) {
  return start(context, [LAUNCHER, "cluster", "test", "--data-dir", node.dataDirectory, ...options], environment);
}

function outcomesOf({ steps }: Outcome): string {
  return steps.map(({ step, outcome }) => `${step} ${outcome}`).join(", ");
}

/** Everything that the API lists, by name, and the files of disks on all nodes. */
async function inventoryOf(nodes: readonly TestNode[]): Promise<readonly string[]> {
  const [first] = nodes as readonly [TestNode];
  const kinds = allKinds.map(({ name }) => name.replace("-", " "));
  const found = [];
  for (const noun of ["vm", "image", "trash", "backup", ...kinds]) {
    const words = [...noun.split(" "), "list", ...(noun === "project" ? [] : ["--all-projects"])];
    const answer = await first.json<Record<string, { name?: string; metadata?: { name: string } }[]>>(words);
    const items = Object.values(answer).flatMap((value) => (Array.isArray(value) ? value : []));
    found.push(...items.map(({ name, metadata }) => `${noun} ${name ?? metadata?.name}`));
  }
  for (const { dataDirectory } of nodes)
    found.push(...(await Array.fromAsync(glob([`${dataDirectory}/vms/*`, `${dataDirectory}/**/*.qcow2*`]))));
  return found.toSorted();
}

/** Nodes delete the files of purged disks a moment after the cluster has accepted that. */
async function waitForInventory(nodes: readonly TestNode[], expected: readonly string[]): Promise<void> {
  const isOfApi = (entry: string): boolean => !entry.startsWith("/");
  assert.deepEqual((await inventoryOf(nodes)).filter(isOfApi), expected.filter(isOfApi));
  await waitFor("the nodes to delete the disks", async () => (await inventoryOf(nodes)).join() === expected.join());
}

async function listVms(node: TestNode) {
  return (await node.json<{ vms: { status: { state: string } }[] }>(["vm", "list", "-A"])).vms;
}

function nodesOf(cluster: TestCluster): readonly TestNode[] {
  return cluster.machines.map(({ node }) => node);
}

/** Passes calls on to the node, but holds each back until `before` has run. */
async function interpose(
  context: TestContext,
  node: TestNode,
  before: (method: string, previous: string) => Promise<void>,
) {
  const [path, { api }] = [join(node.directory, "interposed.sock"), await node.endpoints()];
  const methods: string[] = [];
  const server = createServer((client) => {
    const upstream = createConnection(api.unix);
    upstream.on("error", () => client.destroy()).pipe(client);
    async function forward(): Promise<void> {
      for await (const piece of client as AsyncIterable<Buffer>) {
        const [, method] = /^POST \S+\/(\w+) HTTP\/1/.exec(piece.toString("latin1", 0, 200)) ?? [];
        if (method !== undefined) {
          methods.push(method);
          await before(method, methods.at(-2) ?? "");
        }
        upstream.write(piece);
      }
    }
    forward()
      .catch((error: unknown) => context.diagnostic(`a call was not passed on: ${String(error)}`))
      .finally(() => upstream.destroy());
  });
  await once(server.listen(path), "listening");
  context.after(() => server.close());
  return `unix:${path}`;
}

// The first case needs a cluster without VMs, and the last one breaks the network.
test("three nodes", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    await context.test(
      "a guest that does not boot fails only its node's step, and Ctrl-C during a move removes everything",
      (inner) => interruptMove(inner, cluster),
    );
    await context.test(
      "through a login, all steps pass with their figures, another VM notices nothing, and nothing is left",
      (inner) => passAllSteps(inner, cluster),
    );
    await context.test(
      "each step fails with its reason and its trace when its subject is broken, and nothing is left",
      (inner) => failEachStep(inner, cluster),
    );
  }));

async function interruptMove(context: TestContext, cluster: TestCluster): Promise<void> {
  const { node } = cluster.machine(1);
  const before = await inventoryOf(nodesOf(cluster));
  const killed: string[] = [];
  let isKilling = false;
  const endpoint = await interpose(context, node, async (method, previous) => {
    // The command watches the VM as soon as its move has begun.
    if (previous === "MigrateVm") child.kill("SIGINT");
    if (method !== "WatchVms" || isKilling) return;
    // The command repeats a watch that is held back for long.
    isKilling = true;
    const { id } = await waitFor("the first hypervisor", async () => {
      for (const machine of cluster.machines) if ((await machine.hypervisorPids()).length > 0) return machine;
      return undefined;
    });
    killed.push(id);
    for (const pid of await cluster.machineOf(id).hypervisorPids()) process.kill(pid, "SIGKILL");
    await waitFor("the failure", async () => (await listVms(node))[0]?.status.state === "VM_STATE_FAILED");
  });
  const { child, ended } = start(context, [LAUNCHER, "cluster", "test", "--endpoint", endpoint]);

  const { exitCode, stdout, stderr } = await ended;
  assert.equal(exitCode, 130);
  assert.match(stdout, new RegExp(`^failed +boot +no guest boots on ${killed[0]}`, "m"));
  const booted = Array.from(stdout.matchAll(/^ok +boot +(node-\d)/gm), ([, id]) => id);
  assert.deepEqual(new Set([...booted, ...killed]), new Set(["node-1", "node-2", "node-3"]));
  assert.match(stderr, /The test was interrupted/);
  assert.match(stdout, /^ok +remove/m);
  await waitForInventory(nodesOf(cluster), before);
}

async function passAllSteps(context: TestContext, cluster: TestCluster): Promise<void> {
  const { node } = cluster.machine(1);
  await importDemoImage(node);
  await node.json(["network", "create", "usual"]);
  await node.json([
    "vm",
    "create",
    "bystander",
    "--image",
    "demo",
    "--memory",
    "96MiB",
    "--on-node-loss",
    "hold",
    "--wait",
  ]);
  const bootId = async () =>
    (await node.cli("vm exec bystander -- cat /proc/sys/kernel/random/boot_id".split(" "))).stdout;
  const [before, bootIdBefore] = [await inventoryOf(nodesOf(cluster)), await bootId()];
  const onLaptop = (...words: readonly string[]) =>
    start(context, [...cluster.network.prefix(2), LAUNCHER, ...words], {
      XDG_CONFIG_HOME: join(node.directory, "laptop"),
    });
  const { stdout: token } = await node.cli(["cluster", "token", "create", "--role", "admin"]);
  assert.equal((await onLaptop("login", token.trim()).ended).exitCode, 0);

  const place = newTargetFolder();
  const { exitCode, stdout } = await onLaptop("cluster", "test", "--backups", place, "-o", "json").ended;
  const outcome = JSON.parse(stdout) as Outcome;
  assert.equal(
    outcomesOf(outcome),
    "prepare ok, boot ok, boot ok, boot ok, network ok, move ok, copy ok, restore ok, remove ok",
  );
  assert.deepEqual([exitCode, outcome.passed], [0, true]);
  const figuresOf = (name: string) =>
    outcome.steps.filter(({ step }) => step === name).map(({ figures }) => figures ?? {});
  assert.deepEqual(new Set(figuresOf("boot").map((each) => each["node"])), new Set(["node-1", "node-2", "node-3"]));
  const { nodes } = await node.json<{ nodes: { accelerator: string }[] }>(["node", "list"]);
  assert.equal(figuresOf("boot")[0]?.["usesKvm"], nodes[0]?.accelerator === "kvm");
  const { assigned } = await cluster.machine(1).client(NetworkService).getNetwork({ name: "usual" });
  assert.equal(figuresOf("network")[0]?.["isEncrypted"], assigned?.encrypted);
  const measured = { network: ["roundTripMs", "bytesPerSecond"], move: ["moveMs", "pauseMs"], restore: ["backupMs"] };
  for (const [step, names] of Object.entries(measured))
    for (const name of names) assert.ok(Number(figuresOf(step)[0]?.[name]) > 0, `${step} has ${name}`);

  await waitForInventory(nodesOf(cluster), before);
  assert.equal(await bootId(), bootIdBefore);
  assert.deepEqual(await readdir(place), []);
  assert.ok(outcome.steps.at(-1)?.message.endsWith("is removed with all that it had"));
}

async function failEachStep(context: TestContext, cluster: TestCluster): Promise<void> {
  const { node } = cluster.machine(1);
  const before = await inventoryOf(nodesOf(cluster));
  const firewall =
    "add table inet closed; add chain inet closed in { type filter hook input priority -10; }; add rule inet closed in udp dport { 7001, 7002 } drop";
  await cluster.network.run(3, findTool("nft", imageTools.tools), firewall);
  const damage = "dd if=/dev/zero of=/dev/sda bs=512 count=1 seek=999 conv=fsync";
  const sabotage: Record<string, string[]> = {
    MigrateVm: ["vm restart move --force --wait", `vm exec copy -- ${damage}`],
    CreateBackup: [`vm exec original -- ${damage}`],
  };
  const endpoint = await interpose(context, node, async (method) => {
    const line = sabotage[method]?.shift();
    if (line === undefined) return;
    const [, project = ""] = /project (\S+)\./.exec(running.said.stderr) ?? [];
    await node.cli(["--project", project, ...line.split(" ")]);
  });
  const place = newTargetFolder();
  const running = start(context, [LAUNCHER, "cluster", "test", "--endpoint", endpoint, "--backups", place]);

  const { exitCode, stdout } = await running.ended;
  assert.equal(exitCode, 1);
  assert.match(stdout, /^failed +network +the guest on node-\d does not reach the guest on node-\d/m);
  assert.match(/^failed +network.*/m.exec(stdout)?.[0] ?? "", /node-3/);
  assert.match(stdout, /^failed +move +the guest has restarted/m);
  assert.match(stdout, /^failed +copy +the disk on node-\d does not have the data that was written/m);
  assert.match(stdout, /^failed +restore +the disk on node-\d does not have the data that was written/m);
  assert.match(stdout, /The test has failed: 5 ok, 0 skipped, 4 failed\./);
  const [, command = ""] = /^failed +move.*\n +trace: blixard (.*)/m.exec(stdout) ?? [];
  assert.match((await node.cli(command.split(" "))).stdout, /blixard cluster test[^]*MigrateVm/);
  await waitForInventory(nodesOf(cluster), before);
  assert.deepEqual(await readdir(place), []);
}

test("a node that cannot join the private network of the others fails the test", async (context) => {
  const port = await freePort();
  const at = (id: string, host: string) => ({ toml: clusterNodeToml(id, `${host}:${port}`, "qemu") });
  await using server = await TestNode.start(at("node-1", "127.0.0.1"));
  await using other = await TestNode.prepare(at("node-2", "[::1]"));
  await other.startDaemon(["--join", await server.invite()]);
  const { exitCode, stdout } = await startOn(context, server, []).ended;
  assert.match(stdout, /^ok +boot +node-1/m);
  assert.match(stdout, /^failed +boot .*node-2 .*no IPv4 address/m);
  assert.equal(exitCode, 1);
});

test("a single node", async (context) => {
  await using node = await TestNode.start();
  const before = await inventoryOf([node]);

  await context.test("skips what needs two nodes, and restores from S3", async (inner) => {
    const bucket = await startS3Double(inner);
    const credentials = { AWS_ENDPOINT_URL: bucket.endpoint, AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "key" };
    const { exitCode, stdout } = await startOn(
      inner,
      node,
      ["--backups", "s3://bucket/tests", "-o", "json"],
      credentials,
    ).ended;
    const outcome = JSON.parse(stdout) as Outcome;
    assert.equal(
      outcomesOf(outcome),
      "prepare ok, boot ok, network skipped, move skipped, copy skipped, restore ok, remove ok",
    );
    assert.equal(exitCode, 0);
    assert.deepEqual([...bucket.objects.keys()], []);
    await waitForInventory([node], before);
  });

  await context.test("Ctrl-C during the backup leaves nothing on the target", async (inner) => {
    const place = newTargetFolder();
    const endpoint = await interpose(inner, node, async (_method, previous) => {
      if (previous === "CreateBackup") child.kill("SIGINT");
    });
    const { child, ended } = start(inner, [LAUNCHER, "cluster", "test", "--endpoint", endpoint, "--backups", place]);
    assert.equal((await ended).exitCode, 130);
    await waitForInventory([node], before);
    assert.deepEqual(await readdir(place), []);
  });

  await context.test("--keep leaves the project, and --remove removes it but no other", async (inner) => {
    const kept = await startOn(inner, node, ["--keep", "--backups", `${BACKUP_ROOT}-elsewhere`]).ended;
    assert.match(kept.stdout, /^failed +restore .* is not below a root for backups/m);
    const [, project = ""] = /`blixard cluster test --remove (\S+)`/.exec(kept.stdout) ?? [];
    assert.ok((await inventoryOf([node])).includes("vm guest-1"));
    const refused = await startOn(inner, node, ["--remove", "default"]).ended;
    assert.deepEqual([refused.exitCode, /is not the project of a test/.test(refused.stderr)], [2, true]);
    assert.equal((await startOn(inner, node, ["--remove", project]).ended).exitCode, 0);
    await waitForInventory([node], before);
  });

  await context.test("a cluster in which no guest boots does not pass", async (inner) => {
    await node.json(["node", "cordon", "node-1"]);
    const { exitCode, stdout } = await startOn(inner, node, []).ended;
    assert.equal(exitCode, 1);
    assert.match(stdout, /^skipped +boot +these nodes take no guests: node-1 \(ready, cordoned\)/m);
    assert.match(stdout, /No guest has booted/);
    await waitForInventory([node], before);
  });
});
