/**
 * Measures what the jail adds to a start: the time until QEMU's monitor answers, with and without the jail, in strictly
 * alternating rounds. No guest boots, because a boot varies by more than the budget. It needs root.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { findTool } from "#process/find-tool.ts";
import { grantDevices } from "#process/jail/own-devices.ts";
import { type SpawnOptions, spawnProcess } from "#process/spawn.ts";
import { confineProbe } from "#runtime/qemu/host/confinement.ts";
import { type Budget, speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const PAIRS = 60;
const WARM_UP_PAIRS = 2;
const BUDGET = speedBudget({ atMost: 30 });
const DEVICES = ["net/tun"] as const;
const QEMU_ARGUMENTS = ["-nodefaults", "-no-user-config", "-display", "none", "-machine", "none", "-qmp", "stdio"];

type PlanProgram = () => Omit<SpawnOptions, "args">;

export async function benchJailStart(): Promise<BenchmarkRow[]> {
  assert.equal(process.getuid?.(), 0, "Only root can make the jail. Run this benchmark as root.");
  const tools = { path: process.env["PATH"] ?? "" };
  const host = { qemuPath: findTool("qemu-system-x86_64", tools), tools, isRoot: true };
  const bare: PlanProgram = () => ({ command: host.qemuPath });
  // A QEMU needs its own nodes of devices with or without the jail, so the budget does not count them.
  const withDevice: PlanProgram = () => ({ ...bare(), jail: { wrapper: grantDevices(DEVICES, tools).wrapper } });
  return [
    await compare("the jail adds to a start", bare, () => confineProbe(host), BUDGET),
    await compare("the jail adds to a start with a device", withDevice, () => confineProbe(host, DEVICES), BUDGET),
    await compare("its own node of a device adds to a start", bare, withDevice),
  ];
}

async function compare(what: string, base: PlanProgram, more: PlanProgram, budget?: Budget): Promise<BenchmarkRow> {
  const addedMs: number[] = [];
  for (let pair = -WARM_UP_PAIRS; pair < PAIRS; pair++) {
    const isBaseFirst = pair % 2 === 0;
    const firstMs = await timeStart(isBaseFirst ? base : more);
    const secondMs = await timeStart(isBaseFirst ? more : base);
    if (pair >= 0) addedMs.push(isBaseFirst ? secondMs - firstMs : firstMs - secondMs);
  }
  return { what, unit: "ms", interval: bootstrap(addedMs, median), budget, observations: PAIRS };
}

/** Planning the jail counts too, because a node plans it for each start. */
async function timeStart(plan: PlanProgram): Promise<number> {
  const start = performance.now();
  const qemu = await spawnProcess({ ...plan(), args: QEMU_ARGUMENTS, stdin: "pipe", stdout: "pipe" });
  try {
    assert.ok(qemu.stdout);
    const hasAnswered = await Promise.race([once(qemu.stdout, "data").then(() => true), qemu.exited.then(() => false)]);
    assert.ok(hasAnswered, `QEMU ended before its monitor answered: ${qemu.stderrTail()}`);
    return performance.now() - start;
  } finally {
    qemu.kill("SIGKILL");
    await qemu.exited;
  }
}
