/** An apply of unchanged VMs, in alternation with one `vm list` of them. Each VM has a table of its own, as in an export. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";
import { elapsedMs } from "./vm-list.ts";

const VMS = 1000;
const PAIRS = 15;

export async function benchApply(): Promise<BenchmarkRow[]> {
  const capacity = `node.max_vms = ${VMS}\nnode.capacity = { vcpus = ${VMS}, memory = "1TiB", disk = "1TiB" }\n`;
  await using node = await TestNode.start({ toml: capacity + SIMULATED_NODE });
  await node.importDisk("tiny");
  const file = join(node.directory, "vms.toml");
  const tables = Array.from(
    { length: VMS },
    (_, index) =>
      `[[vm]]\nname = "vm${index}"\nimage = "tiny"\nmemory = "128MiB"\nlabels = { app = "shop", number = "${index}" }\n`,
  );
  await writeFile(file, tables.join("\n"));
  const run = (...args: readonly string[]): number =>
    elapsedMs(node.launcher, ...args, "--data-dir", node.dataDirectory);
  await node.json(["apply", "-f", file, "--wait"]);
  // The first run fills the cache of compiled code.
  run("vm", "list");
  const ratios = Array.from({ length: PAIRS }, () => run("apply", "-f", file) / run("vm", "list"));
  return [
    {
      what: `apply of ${VMS} unchanged VMs over vm list, median`,
      unit: "×",
      interval: bootstrap(ratios, median),
      budget: { atMost: 3 },
      observations: PAIRS,
    },
  ];
}
