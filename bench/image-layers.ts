/**
 * Measures what the second version of a container image costs, over what the first one costs: 1 MiB of 200 MiB differs.
 * A server gets the imports, and an agent starts the VMs. The cluster has Blixard's kernel before the first round,
 * because sending it would flatter the ratios. It also compares guests on layer files with guests on one disk from
 * mkfs.ext4. It needs root.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once as nextEvent } from "node:events";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer, type ListenOptions, type NetConnectOpts } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { TestCluster } from "#test/cluster/support/test-cluster.ts";
import { aLayer, archiveOfApp } from "#test/support/app-image.ts";
import { pushLayout } from "#test/support/container-image.ts";
import { startDockerRegistry } from "#test/support/docker-registry.ts";
import { flattenDisk } from "#test/support/image-files.ts";
import { pidsMentioning, runCli, SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { countBudget, memoryBudget, speedBudget } from "./budget.ts";
import { connectToNode } from "./connect-to-node.ts";
import { readRssBytes } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";
import { createReady, NODE_TOML, removeAll } from "./template-scene.ts";

const MEBIBYTE = 2 ** 20;
const ROUNDS = 5;
const BOOT_PAIRS = 5;
const TIMEOUT_MS = 600_000;
const COST_BUDGET = 0.1;
const GUEST_BUDGET = 1.1;
/** Debian with a web server has about as many files in 200 MiB. */
const [SYSTEM_FILES, LIBRARY_FILES] = [5000, 2000];

const run = promisify(execFile);

export async function benchImageLayers(): Promise<BenchmarkRow[]> {
  return [...(await compareSentBytes()), ...(await compareVersions()), ...(await compareGuests())];
}

/** Each call gives other content, so no round finds the layers of an earlier one. */
function makeVersions(pack = (layer: Buffer): Buffer => layer): readonly Buffer[] {
  const lower = [aLayer("usr", 120 * MEBIBYTE, SYSTEM_FILES), aLayer("opt", 77 * MEBIBYTE, LIBRARY_FILES)];
  const packed = new Map<Buffer, Buffer>();
  const options = { pack: (layer: Buffer) => packed.getOrInsertComputed(layer, pack) };
  return ["1", "2"].map((version) => archiveOfApp([...lower, aLayer("app", MEBIBYTE, 20)], version, options));
}

const compress = (layer: Buffer): Buffer => gzipSync(layer, { level: 1 });

async function succeed(running: ReturnType<typeof runCli>): Promise<void> {
  const { exitCode, stderr } = await running;
  assert.equal(exitCode, 0, stderr);
}

interface Cost {
  readonly timeMs: number;
  readonly storedBytes: number;
  readonly peerBytes: number;
}

async function compareVersions(): Promise<BenchmarkRow[]> {
  await using cluster = await TestCluster.form({ nodes: 2, driver: "simulated" });
  const [server, agent] = [cluster.machine(1), cluster.machine(2)];
  const vms = server.client(VmService, TIMEOUT_MS);
  const path = join(server.node.directory, "app.tar");

  async function measure(name: string, archive: Buffer): Promise<Cost> {
    await writeFile(path, archive, { flush: true });
    const count = async () => ({
      stored: await measureImageBytes([server.node, agent.node]),
      received: await readReceivedBytes(agent.node.daemonPid),
    });
    const before = await count();
    const start = performance.now();
    await succeed(server.node.cli(["image", "import", name, path], { timeoutMs: TIMEOUT_MS }));
    // A simulated guest needs the files of its image, but no time to boot.
    const ids = await createReady(vms, [name], { spec: { image: name, constraints: [`machine=${agent.id}`] } });
    const timeMs = performance.now() - start;
    const after = await count();
    await removeAll(vms, ids);
    return { timeMs, storedBytes: after.stored - before.stored, peerBytes: after.received - before.received };
  }

  await measure("kernel", archiveOfApp([], "0"));
  const rounds: (readonly [Cost, Cost])[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const [first = Buffer.of(), second = Buffer.of()] = makeVersions(compress);
    rounds.push([await measure(`first-${round}`, first), await measure(`second-${round}`, second)]);
  }
  const ratioOf = (field: keyof Cost) =>
    bootstrap(
      rounds.map(([first, second]) => second[field] / first[field]),
      median,
    );
  const timeOf = (index: 0 | 1) =>
    bootstrap(
      rounds.map((round) => round[index].timeMs),
      median,
    );
  const row = { unit: "×", observations: ROUNDS };
  const time = { unit: "ms", observations: ROUNDS, budget: undefined };
  return [
    {
      ...row,
      what: "second version over first: time until it can start",
      interval: ratioOf("timeMs"),
      budget: speedBudget({ atMost: COST_BUDGET }),
    },
    { ...time, what: "first version: time until it can start", interval: timeOf(0) },
    { ...time, what: "second version: time until it can start", interval: timeOf(1) },
    {
      ...row,
      what: "second version over first: bytes stored",
      interval: ratioOf("storedBytes"),
      budget: countBudget(COST_BUDGET),
    },
    {
      ...row,
      what: "second version over first: bytes between nodes",
      interval: ratioOf("peerBytes"),
      budget: countBudget(COST_BUDGET),
    },
  ];
}

/** Hard links count once. */
async function measureImageBytes(nodes: readonly TestNode[]): Promise<number> {
  const folders = nodes.map(({ dataDirectory }) => join(dataDirectory, "images"));
  const { stdout } = await run("du", ["--summarize", "--total", "--block-size=1", ...folders]);
  return Number(/(\d+)\ttotal/.exec(stdout)?.[1]);
}

/** Counts everything that has reached the machine of this process from other machines. */
async function readReceivedBytes(pid: number): Promise<number> {
  const lines = (await readFile(`/proc/${pid}/net/dev`, "utf8")).matchAll(/^ *(?!lo:)\S+: *(\d+)/gm);
  return lines.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}

/** The relays that count would slow the first version down, so these imports are not timed. */
async function compareSentBytes(): Promise<BenchmarkRow[]> {
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  const { directory } = node;
  await using registry = await startDockerRegistry(directory);
  const socket = join(directory, "counted.sock");
  using toNode = await startCounter({ path: socket }, { path: join(await node.runDirectory(), "api.sock") });
  const toRegistry = { host: "127.0.0.1", port: Number(registry.host.split(":")[1]) };
  using fromRegistry = await startCounter({ host: "127.0.0.1", port: 0 }, toRegistry);
  const host = `127.0.0.1:${fromRegistry.port}`;
  const environment = { REGISTRY_AUTH_FILE: join(directory, "auth.json"), BLIXARD_CACHE_DIR: directory };
  await writeFile(environment.REGISTRY_AUTH_FILE, JSON.stringify({ auths: { [host]: { auth: registry.auth } } }));
  const [archive, layout] = [join(directory, "app.tar"), join(directory, "layout")];
  await writeFile(archive, archiveOfApp([], "0"));
  await succeed(node.cli(["image", "import", "kernel", archive], { timeoutMs: TIMEOUT_MS }));
  const sources = { archive, folder: `oci:${layout}`, registry: `docker://${host}/app` };
  const rows: BenchmarkRow[] = [];
  for (const [kind, source] of Object.entries(sources)) {
    const sent: number[] = [];
    for (const version of makeVersions(kind === "registry" ? compress : undefined)) {
      await writeFile(archive, version);
      await rm(layout, { recursive: true, force: true });
      await mkdir(layout);
      await run("tar", ["-xf", archive, "-C", layout]);
      if (kind === "registry") await pushLayout(layout, registry, { repository: "app", tag: "latest" });
      const before = toNode.bytes() + fromRegistry.bytes();
      const args = ["--endpoint", `unix:${socket}`, "image", "import", `${kind}-${sent.length}`, source];
      await succeed(runCli(args, { environment, timeoutMs: TIMEOUT_MS }));
      sent.push(toNode.bytes() + fromRegistry.bytes() - before);
    }
    const [first = Number.NaN, second = Number.NaN] = sent;
    rows.push(
      once(
        `second version over first: bytes sent, from a client's ${kind}`,
        "×",
        second / first,
        countBudget(COST_BUDGET),
      ),
    );
  }
  return rows;
}

/** Passes connections on, and counts their bytes in both directions. */
async function startCounter(listen: ListenOptions, target: NetConnectOpts) {
  let bytes = 0;
  const server = createServer((client) => {
    const other = connect(target);
    for (const [from, to] of [
      [client, other],
      [other, client],
    ] as const) {
      from
        .on("data", (data: Buffer) => (bytes += data.length))
        .on("error", () => to.destroy())
        .pipe(to);
    }
  });
  await nextEvent(server.listen(listen), "listening");
  return {
    port: (server.address() as AddressInfo).port,
    bytes: () => bytes,
    [Symbol.dispose]: () => void server.close(),
  };
}

async function compareGuests(): Promise<BenchmarkRow[]> {
  await using node = await TestNode.start({ toml: NODE_TOML });
  const transport = createGrpcTransport(await connectToNode(node));
  const vms = createClient(VmService, transport);
  async function boot(image: string) {
    const start = performance.now();
    const ids = await createReady(vms, [image], { spec: { image, bootTimeout: { seconds: 900n } } });
    const timeMs = performance.now() - start;
    const sizes = await Promise.all((await pidsMentioning(`${ids[0]}`)).map((pid) => readRssBytes(pid)));
    await removeAll(vms, ids);
    return { timeMs, memoryBytes: Math.max(...sizes) };
  }
  const path = join(node.directory, "app.tar");
  // Real images have about ten layers.
  await writeFile(
    path,
    archiveOfApp(
      Array.from({ length: 8 }, (_, index) => aLayer(`${index}`, 25 * MEBIBYTE, 900)),
      "1",
    ),
  );
  await succeed(node.cli(["image", "import", "layers", path], { timeoutMs: TIMEOUT_MS }));
  await boot("layers");
  const { image } = await createClient(ImageService, transport).getImage({ name: "layers" });
  const pathsOf = (role: ImageFileRole): string[] =>
    (image?.files ?? [])
      .filter((file) => file.role === role)
      .map(({ sha256 }) => join(node.dataDirectory, "images", "files", sha256));
  const [raw, root, whole] = ["raw", "root", "whole"].map((name) => join(node.directory, name)) as [
    string,
    string,
    string,
  ];
  const layerPaths = pathsOf(ImageFileRole.LAYERS).toReversed();
  await flattenDisk({ path: pathsOf(ImageFileRole.DISK).join(), format: "qcow2", layerPaths }, raw);
  await mkdir(root);
  await run("debugfs", ["-R", `rdump / ${root}`, raw]);
  await run("mkfs.ext4", ["-q", "-F", "-m", "0", "-d", root, raw, "1G"]);
  await run("qemu-img", ["convert", "-O", "qcow2", raw, whole]);
  const settings = ["--cmdline", image?.commandLine ?? "", "--guest-agent"];
  await succeed(node.cli(["image", "import", "whole", whole, ...settings], { timeoutMs: TIMEOUT_MS }));
  await boot("whole");
  const ratios: { timeMs: number; memoryBytes: number }[] = [];
  for (let pair = 0; pair < BOOT_PAIRS; pair++) {
    const early = pair % 2 === 0 ? await boot("whole") : undefined;
    const [layered, other] = [await boot("layers"), early ?? (await boot("whole"))];
    ratios.push({ timeMs: layered.timeMs / other.timeMs, memoryBytes: layered.memoryBytes / other.memoryBytes });
  }
  const row = (what: string, field: "timeMs" | "memoryBytes") => ({
    what: `layer files over one disk: ${what}`,
    unit: "×",
    interval: bootstrap(
      ratios.map((ratio) => ratio[field]),
      median,
    ),
    observations: BOOT_PAIRS,
  });
  return [
    { ...row("boot", "timeMs"), budget: speedBudget({ atMost: GUEST_BUDGET }) },
    { ...row("memory of an idle guest's QEMU", "memoryBytes"), budget: memoryBudget(GUEST_BUDGET) },
  ];
}
