/**
 * Measures how much telemetry costs a caller: unary calls to three nodes that differ in nothing else. One records
 * nothing, one exports everything to a collector that responds, and one to a collector that accepts connections but never
 * responds. A fourth node is like the second, but its bundle contains Connect as it is published.
 *
 * The nodes take turns, so that they have always answered equally many calls. A node still becomes faster after thousands
 * of calls, which is more than telemetry costs. A node serves as many calls as its CPU time allows, so the throughput is
 * compared by CPU time, which other programs on the machine change little.
 */
import { cp, mkdtempDisposable, symlink } from "node:fs/promises";
import { createServer as createHttpServer } from "node:http";
import { createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createClient, type Client } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { TestNode } from "#test/support/test-node.ts";
import { buildBundle } from "../scripts/build.ts";
import { connectToNode } from "./connect-to-node.ts";
import { readCpuSeconds } from "./process-usage.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median, quantile } from "./statistics.ts";

const ROUNDS = 30;
/** Afterwards, V8 has compiled what calls need, and the recorder is full. */
const WARM_UP_ROUNDS = 10;
/** Each block contains exports and garbage collections. */
const CALLS_A_BLOCK = 2_000;
const CONCURRENCY = 8;

interface Variant {
  readonly node: TestNode;
  readonly client: Client<typeof VmService>;
}

interface Block {
  /** CPU time that the node used for these calls. */
  readonly cpuSeconds: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

const names = ["off", "on", "blackHoled", "published"] as const;
type Name = (typeof names)[number];
type Round = Readonly<Record<Name, Block>>;

export async function benchApiThroughput(): Promise<BenchmarkRow[]> {
  await using collector = await startAnsweringCollector();
  await using hole = await startBlackHole();
  await using off = await startVariant("[observability]\nenabled = false\n");
  await using on = await startVariant(tracingTo(collector.url));
  await using blackHoled = await startVariant(tracingTo(hole.url));
  await using other = await mkdtempDisposable(join(tmpdir(), "blixard-bench-"));
  await using published = await startVariant(tracingTo(collector.url), await installWithoutRewrites(other.path));
  const rounds: Round[] = [];
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
    const result = await runRound({ off, on, blackHoled, published }, round);
    if (round >= WARM_UP_ROUNDS) rounds.push(result);
  }
  // Sums, because a median would leave out the blocks with a full garbage collection.
  const throughputOver = (name: Name) => (sample: readonly Round[]) =>
    cpuSecondsOf(sample, name) / cpuSecondsOf(sample, "on");
  const outage = (of: "p50Ms" | "p99Ms"): number[] =>
    rounds.map(({ blackHoled: left, on: right }) => left[of] / right[of]);
  return [
    {
      what: "unary API throughput, telemetry on / off",
      unit: "×",
      interval: bootstrap(rounds, throughputOver("off")),
      budget: { atLeast: 0.95 },
      observations: ROUNDS,
    },
    {
      what: "unary API throughput, Connect rewritten / as published",
      unit: "×",
      interval: bootstrap(rounds, throughputOver("published")),
      budget: undefined,
      observations: ROUNDS,
    },
    {
      what: "call latency with a black-holed collector, p50",
      unit: "×",
      interval: bootstrap(outage("p50Ms"), median),
      budget: { atMost: 1.05 },
      observations: ROUNDS,
    },
    {
      what: "call latency with a black-holed collector, p99",
      unit: "×",
      interval: bootstrap(outage("p99Ms"), median),
      budget: { atMost: 1.25 },
      observations: ROUNDS,
    },
  ];
}

function cpuSecondsOf(rounds: readonly Round[], name: Name): number {
  return rounds.reduce((sum, round) => sum + round[name].cpuSeconds, 0);
}

/** Returns the launcher of a package in this directory. */
async function installWithoutRewrites(directory: string): Promise<string> {
  const repositoryDir = join(import.meta.dirname, "..");
  await cp(join(repositoryDir, "bin"), join(directory, "bin"), { recursive: true });
  for (const name of ["node_modules", "package.json"]) await symlink(join(repositoryDir, name), join(directory, name));
  await buildBundle(join(directory, "dist"), []);
  return join(directory, "bin", "blixard");
}

/** One block of each node. Another one begins each time. */
async function runRound(variants: Readonly<Record<Name, Variant>>, round: number): Promise<Round> {
  const first = round % names.length;
  const blocks: Partial<Record<Name, Block>> = {};
  for (const name of [...names.slice(first), ...names.slice(0, first)]) blocks[name] = await runBlock(variants[name]);
  return blocks as Round;
}

async function runBlock({ node, client }: Variant): Promise<Block> {
  const latencies: number[] = [];
  let remaining = CALLS_A_BLOCK;
  const before = await readCpuSeconds(node.daemonPid);
  await Promise.all(
    Array.from({ length: CONCURRENCY }, async () => {
      while (remaining-- > 0) {
        const sent = performance.now();
        await client.getVm({ vm: "probe" });
        latencies.push(performance.now() - sent);
      }
    }),
  );
  const cpuSeconds = (await readCpuSeconds(node.daemonPid)) - before;
  return { cpuSeconds, p50Ms: median(latencies), p99Ms: quantile(latencies, 0.99) };
}

async function startVariant(toml: string, launcher?: string): Promise<Variant & AsyncDisposable> {
  const node = await TestNode.start({
    launcher,
    toml:
      `[node]\nid = "bench"\nbind = "127.0.0.1:0"\n[runtime]\ndriver = "simulated"\n` +
      `[observability.metrics.http_server]\nenabled = true\nbind = "127.0.0.1:0"\n${toml}`,
  });
  const client = createClient(VmService, createGrpcTransport(await connectToNode(node)));
  await importTinyImage(node);
  await client.createVm({ name: "probe", spec: { image: "tiny" } });
  return { node, client, [Symbol.asyncDispose]: () => node[Symbol.asyncDispose]() };
}

function tracingTo(url: string): string {
  return `[observability.tracing]\nenabled = true\notlp_endpoint = "${url}"\nprotocol = "http/protobuf"\nsampling_ratio = 1.0\n`;
}

async function importTinyImage(node: TestNode): Promise<void> {
  const { demoImage } = await import("#test/support/demo-image.ts");
  const image = await demoImage();
  await node.json(["image", "import", "tiny", "--kernel", image.kernelPath, "--initrd", image.initrdPath]);
}

async function startAnsweringCollector(): Promise<AsyncDisposable & { readonly url: string }> {
  const server = createHttpServer((request, response) => {
    request.resume();
    request.on("end", () => response.writeHead(200, { "content-type": "application/x-protobuf" }).end());
  });
  const url = await listen(server);
  return { url, [Symbol.asyncDispose]: async () => void server.close() };
}

async function startBlackHole(): Promise<AsyncDisposable & { readonly url: string }> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => undefined).on("close", () => sockets.delete(socket));
  });
  const url = await listen(server);
  return {
    url,
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}

async function listen(server: Server): Promise<string> {
  await new Promise<void>((listening) => server.listen(0, "127.0.0.1", listening));
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the server has no port");
  return `http://127.0.0.1:${address.port}`;
}
