/**
 * Resident memory of a small node's daemon, over that of a Node.js process that does nothing. The node is a server with
 * the default telemetry. It imports the demo image, runs a VM with QEMU, and answers commands.
 */
import { spawn } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import { TestNode } from "#test/support/test-node.ts";
import { readRssBytes } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";

const CALLS = 60;
/** V8 returns the garbage of an import to the system when the process has been quiet for a while. */
const REST_MS = 90_000;

export async function benchDaemonMemory(): Promise<BenchmarkRow[]> {
  using idle = spawn(process.execPath, ["-e", "process.stdin.resume()"]);
  await using node = await TestNode.start();
  const rows: BenchmarkRow[] = [];
  async function call(): Promise<void> {
    for (let done = 0; done < CALLS; done++) await node.json(["vm", "list"]);
  }
  async function measure(what: string, budget?: BenchmarkRow["budget"]): Promise<void> {
    const ratio = (await readRssBytes(node.daemonPid)) / (await readRssBytes(idle.pid ?? 0));
    rows.push(once(`memory of the daemon over idle Node.js, ${what}`, "×", ratio, budget));
  }
  await call();
  await measure(`${CALLS} calls`, { atMost: 3.5 });
  await node.json(["vm", "create", "web", "--image", "demo", "--wait"]);
  await call();
  await measure("just after an import");
  await pause(REST_MS);
  await measure("later, with its VM", { atMost: 3.5 });
  return rows;
}
