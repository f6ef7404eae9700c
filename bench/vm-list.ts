/** `vm list` with its launcher, in alternation with a Node.js process that does nothing. */
import { spawnSync } from "node:child_process";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const PAIRS = 40;

export async function benchVmList(): Promise<BenchmarkRow[]> {
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  const listMs = (): number => elapsedMs(node.launcher, "vm", "list", "--data-dir", node.dataDirectory);
  // The first run fills the cache of compiled code.
  listMs();
  const ratios = Array.from({ length: PAIRS }, () => listMs() / elapsedMs(process.execPath, "-e", "0"));
  return [
    {
      what: "vm list over node -e 0, median",
      unit: "×",
      interval: bootstrap(ratios, median),
      budget: speedBudget({ atMost: 4 }),
      observations: PAIRS,
    },
  ];
}

export function elapsedMs(program: string, ...args: readonly string[]): number {
  const startedAt = performance.now();
  const { status, stderr } = spawnSync(program, args, { encoding: "utf8", maxBuffer: 2 ** 26 });
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} failed:\n${stderr}`);
  return performance.now() - startedAt;
}
