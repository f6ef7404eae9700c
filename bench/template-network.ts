/**
 * Measures what a private network adds to `vm create --wait` from a template, in strictly alternating rounds. The node
 * has the network already, and runs in its own network namespace. Needs root.
 */
import { TestCluster } from "#test/cluster/support/test-cluster.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, quantile } from "./statistics.ts";

const ROUNDS = 15;
/** For a busy machine. */
const MINIMUM_ROUNDS = 5;
const ROUNDS_MS = 60_000;

interface Round {
  readonly none: number;
  readonly shop: number;
}

export async function benchTemplateNetwork(): Promise<BenchmarkRow[]> {
  await using cluster = await TestCluster.form({ nodes: 1, driver: "qemu" });
  const { node } = cluster.machine(1);
  await importDemoImage(node);
  await node.json(["network", "create", "shop"]);
  // Each template has the name of its network. Its source keeps the network on the node.
  for (const network of ["none", "shop"]) {
    await node.json(["vm", "create", `source-${network}`, "--image", "demo", "--network", network, "--wait"]);
    await node.json(["template", "create", network, "--vm", `source-${network}`]);
  }

  async function measureMs(template: keyof Round): Promise<number> {
    const startMs = performance.now();
    const { exitCode, stderr } = await node.cli(["vm", "create", "clone", "--template", template, "--wait"]);
    const elapsedMs = performance.now() - startMs;
    if (exitCode !== 0) throw new Error(stderr);
    await node.json(["vm", "delete", "clone", "--force", "--wait"]);
    return elapsedMs;
  }

  const all: Round[] = [];
  const endMs = performance.now() + ROUNDS_MS;
  while (all.length <= (performance.now() < endMs ? ROUNDS : MINIMUM_ROUNDS)) {
    all.push({ none: await measureMs("none"), shop: await measureMs("shop") });
  }
  // The first round warms up.
  const rounds = all.slice(1);
  const ratio = (sample: readonly Round[]): number =>
    quantile(
      sample.map(({ none, shop }) => shop / none),
      0.5,
    );
  return [
    {
      what: "vm create --wait from a template, with a private network over without, p50",
      unit: "×",
      interval: bootstrap(rounds, ratio),
      budget: speedBudget({ atMost: 1.5 }),
      observations: rounds.length,
    },
  ];
}
