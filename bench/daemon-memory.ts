/**
 * Resident memory of a small node's daemon, over that of a Node.js process that does nothing. The node is a server with
 * the default telemetry. It imports the demo image and a compressed disk, runs a VM with QEMU, and answers commands.
 * `node-memory.ts` measures the daemon at rest.
 */
import { randomBytes } from "node:crypto";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { TestNode } from "#test/support/test-node.ts";
import { type Budget, memoryBudget } from "./budget.ts";
import { measureIdleNodeMib, readRssBytes } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";

export const DAEMON_BUDGET = memoryBudget(3.5);

const CALLS = 60;
const DISK_MIB = 256;
/** An import leaves garbage, so the ratio is then between 3.1 and 4.1 by chance. The ceiling is a fifth above that. */
const AFTER_IMPORT = memoryBudget(DAEMON_BUDGET.atMost, 5);

export async function benchDaemonMemory(): Promise<BenchmarkRow[]> {
  const idleMib = await measureIdleNodeMib();
  await using node = await TestNode.start();
  const rows: BenchmarkRow[] = [once("idle Node.js", "MiB", idleMib)];
  async function call(): Promise<void> {
    for (let done = 0; done < CALLS; done++) await node.json(["vm", "list"]);
  }
  async function measure(what: string, budget: Budget): Promise<void> {
    const ratio = (await readRssBytes(node.daemonPid)) / 2 ** 20 / idleMib;
    rows.push(once(`memory of the daemon over idle Node.js, ${what}`, "×", ratio, budget));
  }
  await call();
  await measure(`${CALLS} calls`, DAEMON_BUDGET);
  await node.json(["vm", "create", "web", "--image", "demo", "--wait"]);
  await measure("just after an import", AFTER_IMPORT);
  await call();
  await measure(`${CALLS} more calls`, AFTER_IMPORT);
  await importDisk(node);
  await measure(`just after ${DISK_MIB} MiB`, AFTER_IMPORT);
  return rows;
}

async function importDisk(node: TestNode): Promise<void> {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-bench-"));
  const path = join(directory.path, "disk.raw.gz");
  // The first sector is an empty partition table.
  const disk = randomBytes(DISK_MIB * 2 ** 20).fill(0, 0, 512);
  disk.writeUInt16BE(0x55aa, 510);
  await writeFile(path, gzipSync(disk, { level: 1 }));
  await node.json(["image", "import", "disk", "--disk", path, "--firmware", "bios"]);
}
