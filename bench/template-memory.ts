/** Measures the memory of a VM from a template, compared with the same guest after a normal boot, in alternating rounds. */
import { readdir, readFile } from "node:fs/promises";
import { TestNode } from "#test/support/test-node.ts";
import { memoryBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";
import { COLD, createReady, FROM_TEMPLATE, NODE_TOML, prepareTemplate, removeAll, type Vms } from "./template-scene.ts";

const ROUNDS = 3;

export async function benchTemplateMemory(): Promise<BenchmarkRow[]> {
  await using node = await TestNode.start({ toml: NODE_TOML });
  const vms = await prepareTemplate(node);
  const ratios: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const coldBytes = await measureBytes(vms, `cold-${round}`, COLD);
    ratios.push((await measureBytes(vms, `template-${round}`, FROM_TEMPLATE)) / coldBytes);
  }
  return [
    {
      what: "private memory of a VM from a template over a cold one",
      unit: "×",
      interval: bootstrap(ratios, median),
      budget: memoryBudget(0.25),
      observations: ROUNDS,
    },
  ];
}

async function measureBytes(vms: Vms, name: string, request: object): Promise<number> {
  const [id = ""] = await createReady(vms, [name], request);
  const bytes = await readPrivateBytes(id);
  await removeAll(vms, [id]);
  return bytes;
}

/** Memory that only this VM's hypervisor uses. */
async function readPrivateBytes(vmId: string): Promise<number> {
  for (const pid of await readdir("/proc")) {
    const commandLine = /^\d+$/.test(pid) ? await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "") : "";
    if (!/^[^\0]*qemu-system/.test(commandLine) || !commandLine.includes(vmId)) continue;
    const rollup = await readFile(`/proc/${pid}/smaps_rollup`, "utf8");
    const sizes = rollup.matchAll(/^Private_(?:Clean|Dirty):\s+(\d+) kB/gm);
    return sizes.reduce((bytes, [, size]) => bytes + Number(size) * 1024, 0);
  }
  throw new Error(`VM ${vmId} has no hypervisor`);
}
