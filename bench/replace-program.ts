/**
 * Compares the time for which a program is away when it gets a new image in a running guest with a boot of that guest. The
 * program prints the guest's uptime when it starts and when it gets its stop signal, so no delay of the log counts. At a
 * boot, the uptime leaves out QEMU and the firmware, which makes the budget harder to meet. Needs root.
 */
import { ContainerVm, importShellImage } from "#test/support/container-vm.ts";
import { TestNode } from "#test/support/test-node.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const ROUNDS = 5;
const SCRIPT = `say() { read -r uptime rest </proc/uptime; echo "$1 at $uptime"; }
say start; trap 'say stop; exit' TERM; while :; do sleep 100000 & wait; done`;

export async function benchReplaceProgram(): Promise<BenchmarkRow[]> {
  await using node = await TestNode.start();
  const vm = new ContainerVm(node, "shop");
  const build = (version: number) =>
    importShellImage(node, "web", { version: `${version}`, script: SCRIPT, isStateless: true });
  await importShellImage(node, "worker", { version: "1", script: "exec sleep 100000", isStateless: true });
  await build(0);
  const settings = ["--memory", "128MiB", "--program", "worker --image worker", "--stop-timeout", "2s"];
  await node.json(["vm", "create", "shop", "--image", "web", ...settings, "--wait"]);

  /** Resolves with the uptime of the latest such line. */
  async function readMs(word: "start" | "stop", count: number): Promise<number> {
    await vm.awaitOutput(new RegExp(`(?:${word} at [^]*){${count}}`));
    return 1000 * Number([...(await vm.output()).matchAll(new RegExp(`${word} at ([\\d.]+)`, "g"))].at(-1)?.[1]);
  }

  const rounds: { bootMs: number; awayMs: number }[] = [];
  for (let round = 1; round <= ROUNDS; round++) {
    if (round > 1) await node.json(["vm", "restart", "shop", "--wait"]);
    const bootMs = await readMs("start", 2 * round - 1);
    await build(round);
    await node.json(["vm", "update", "shop", "--image", "web", "--replace-root-disk"]);
    await node.json(["vm", "restart", "shop", "--changed"]);
    rounds.push({ bootMs, awayMs: (await readMs("start", 2 * round)) - (await readMs("stop", 2 * round - 1)) });
  }
  const ratios = rounds.map(({ awayMs, bootMs }) => awayMs / bootMs);
  return [
    {
      what: "from the start of the kernel to that of the program",
      unit: "ms",
      values: rounds.map(({ bootMs }) => bootMs),
    },
    {
      what: "from the stop of the old process to the start of the new one",
      unit: "ms",
      values: rounds.map(({ awayMs }) => awayMs),
    },
    { what: "the same over a boot", unit: "×", values: ratios, budget: speedBudget({ atMost: 0.1 }) },
  ].map(({ values, budget, ...row }) => ({
    ...row,
    budget,
    interval: bootstrap(values, median),
    observations: ROUNDS,
  }));
}
