/**
 * Resident memory of a small node's daemon, over that of a Node.js process that does nothing. The node is a server with
 * the default telemetry. It imports the demo image, runs a VM with QEMU, and answers commands.
 */
import { spawn } from "node:child_process";
import { TestNode } from "#test/support/test-node.ts";
import { readRssBytes } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";

const CALLS = 60;

export async function benchDaemonMemory(): Promise<BenchmarkRow[]> {
  using idle = spawn(process.execPath, ["-e", "process.stdin.resume()"]);
  await using node = await TestNode.start();
  const rows: BenchmarkRow[] = [];
  async function measure(what: string): Promise<void> {
    for (let call = 0; call < CALLS; call++) await node.json(["vm", "list"]);
    const ratio = (await readRssBytes(node.daemonPid)) / (await readRssBytes(idle.pid ?? 0));
    rows.push(once(`memory of the daemon over idle Node.js, ${what}`, "×", ratio, { atMost: 3.5 }));
  }
  await measure(`${CALLS} calls`);
  await node.json(["vm", "create", "web", "--image", "demo", "--wait"]);
  await measure("with image and VM");
  return rows;
}
