/**
 * Measures how much telemetry costs: unary calls to two nodes that differ in nothing else. One records nothing, and one
 * exports every span to a collector. A node serves as many calls as its CPU time allows, so the throughput is compared
 * by CPU time. The last row compares the bundle with one that contains Connect as it is published.
 *
 * The nodes take short turns, because the speed of a shared machine changes within seconds. Two equal processes differ by
 * one or two percent for as long as they live, so each observation has a new pair of nodes.
 */
import { cp, mkdtempDisposable, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buildBundle } from "../scripts/build.ts";
import { type ApiNode, startAnsweringCollector, startApiNode, tracingTo } from "./api-node.ts";
import { readCpuSeconds } from "./process-usage.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap } from "./statistics.ts";

const TELEMETRY_PAIRS = 8;
/** Two are enough, because the difference is large. */
const CONNECT_PAIRS = 2;
/** Afterwards, V8 has compiled what calls need. */
const WARM_UP_CALLS = 24_000;
/** Enough for many exports and several full garbage collections. */
const MEASURED_CALLS = 24_000;
const CALLS_A_TURN = 200;

export async function benchApiThroughput(): Promise<BenchmarkRow[]> {
  await using collector = await startAnsweringCollector();
  await using other = await mkdtempDisposable(join(tmpdir(), "blixard-bench-"));
  const launcher = await installWithoutRewrites(other.path);
  const startOn = (): Promise<ApiNode> => startApiNode(tracingTo(collector.url));
  const startOff = (): Promise<ApiNode> => startApiNode("[observability]\nenabled = false\n");
  const startPublished = (): Promise<ApiNode> => startApiNode(tracingTo(collector.url), launcher);
  return [
    {
      what: "unary API throughput, telemetry on / off",
      ...(await comparePairs(TELEMETRY_PAIRS, startOn, startOff)),
      budget: { atLeast: 0.95 },
    },
    {
      what: "unary API throughput, Connect rewritten / as published",
      ...(await comparePairs(CONNECT_PAIRS, startOn, startPublished)),
      budget: undefined,
    },
  ];
}

/** Throughput of one kind of node over that of another. */
async function comparePairs(pairs: number, startOne: () => Promise<ApiNode>, startOther: () => Promise<ApiNode>) {
  const ratios: number[] = [];
  while (ratios.length < pairs) {
    await using one = await startOne();
    await using other = await startOther();
    let [oneSeconds, otherSeconds] = [0, 0];
    await Promise.all([one.call(WARM_UP_CALLS), other.call(WARM_UP_CALLS)]);
    for (let turn = 0; turn < MEASURED_CALLS / CALLS_A_TURN; turn++) {
      oneSeconds += await takeTurn(one);
      otherSeconds += await takeTurn(other);
    }
    ratios.push(otherSeconds / oneSeconds);
  }
  const mean = (sample: readonly number[]): number => sample.reduce((sum, ratio) => sum + ratio) / sample.length;
  return { unit: "×", interval: bootstrap(ratios, mean), observations: pairs };
}

/** Returns the CPU time that the node used, in seconds. */
async function takeTurn(node: ApiNode): Promise<number> {
  const before = await readCpuSeconds(node.pid);
  await node.call(CALLS_A_TURN);
  return (await readCpuSeconds(node.pid)) - before;
}

/** Returns the launcher of a package in this directory. */
async function installWithoutRewrites(directory: string): Promise<string> {
  const repositoryDir = join(import.meta.dirname, "..");
  await cp(join(repositoryDir, "bin"), join(directory, "bin"), { recursive: true });
  for (const name of ["node_modules", "package.json"]) await symlink(join(repositoryDir, name), join(directory, name));
  await buildBundle(join(directory, "dist"), []);
  return join(directory, "bin", "blixard");
}
