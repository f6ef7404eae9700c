/** Applies of unchanged VMs, and plans of new objects. Each VM has a table of its own, as in an export. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";
import { elapsedMs } from "./vm-list.ts";

const VMS = 1000;
const PAIRS = 15;

const vmTable = (index: number): string =>
  `[[vm]]\nname = "vm${index}"\nimage = "tiny"\nmemory = "128MiB"\nlabels = { app = "shop", number = "${index}" }\n`;

const vmWithVolume = (index: number): string =>
  `${vmTable(index)}volumes = ["data${index}"]\n[[volume]]\nname = "data${index}"\nsize = "64MiB"\n`;

export async function benchApply(): Promise<BenchmarkRow[]> {
  const capacity = `node.max_vms = ${VMS}\nnode.capacity = { vcpus = ${VMS}, memory = "1TiB", disk = "1TiB" }\n`;
  await using node = await TestNode.start({ toml: capacity + SIMULATED_NODE });
  await node.importDisk("tiny");
  return [await applyUnchanged(node), await planVolumes(node)];
}

async function writeTables(node: TestNode, count: number, tableOf: (index: number) => string): Promise<string> {
  const file = join(node.directory, `${count}.toml`);
  await writeFile(file, Array.from({ length: count }, (_, index) => tableOf(index)).join("\n"));
  return file;
}

async function applyUnchanged(node: TestNode): Promise<BenchmarkRow> {
  const file = await writeTables(node, VMS, vmTable);
  const run = (...args: readonly string[]): number =>
    elapsedMs(node.launcher, ...args, "--data-dir", node.dataDirectory);
  await node.json(["apply", "-f", file, "--wait"]);
  // The first run fills the cache of compiled code.
  run("vm", "list");
  const ratios = Array.from({ length: PAIRS }, () => run("apply", "-f", file) / run("vm", "list"));
  return {
    what: `apply of ${VMS} unchanged VMs over vm list, median`,
    unit: "×",
    interval: bootstrap(ratios, median),
    budget: speedBudget({ atMost: 3 }),
    observations: PAIRS,
  };
}

/** A plan must take linear time. The budget is below 4, because both times include the start of the command. */
async function planVolumes(node: TestNode): Promise<BenchmarkRow> {
  async function diffMs(count: number): Promise<number> {
    const file = await writeTables(node, count, vmWithVolume);
    const startedAt = performance.now();
    const { exitCode, stderr } = await node.cli(["diff", "-f", file]);
    assert.equal(exitCode, 1, stderr);
    return performance.now() - startedAt;
  }
  await node.json(["project", "update", "default", "--max-objects", String(2 * VMS)]);
  const ratios: number[] = [];
  while (ratios.length < PAIRS) ratios.push((await diffMs(VMS)) / (await diffMs(VMS / 4)));
  return {
    what: `diff of ${VMS} VMs with a new volume over ${VMS / 4}, median`,
    unit: "×",
    interval: bootstrap(ratios, median),
    budget: speedBudget({ atMost: 3 }),
    observations: PAIRS,
  };
}
