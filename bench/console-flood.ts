/**
 * Measures how much a guest that constantly writes to its serial console costs the guardian and other guests. It writes
 * single bytes, like QEMU's serial port. In every other block, it discards them, so its own processor time is the same.
 */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { ensureGuardian } from "#guardian/ensure-guardian.ts";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import { readProcessStat } from "#process/identity.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const PAIRS = 6;
const ANSWERS_A_BLOCK = 30;
// Users type more slowly than the guardian reads.
const TYPING_PAUSE_MS = 30;
const MS_PER_TICK = 10;

interface Block {
  readonly answerMs: number;
  /** Share of one processor. */
  readonly guardianPercent: number;
}

export async function benchConsoleFlood(): Promise<BenchmarkRow[]> {
  const root = await mkdtemp(join(tmpdir(), "blixard-bench-"));
  const { client } = await ensureGuardian({
    stateDir: join(root, "state"),
    socketPath: join(root, "guardian.sock"),
    program: { entryPath: join(import.meta.dirname, "../src/guardian/main.ts") },
    onExited: () => {},
  });
  try {
    await spawnGuest(client, root, "quiet", "while read line; do echo $line; done");
    const answer = await openConsole(client, root, "quiet");
    const pairs: { readonly quiet: Block; readonly flooded: Block }[] = [];
    const measureBeside = async (vmId: string, target: string): Promise<Block> => {
      await spawnGuest(client, root, vmId, `exec dd if=/dev/zero bs=1 2>/dev/null ${target}`);
      const block = await measure(client, answer);
      await client.kill(vmId, { reason: "forced", graceMs: 0 });
      return block;
    };
    for (let pair = 0; pair < PAIRS; pair++) {
      pairs.push({
        quiet: await measureBeside(`busy-${pair}`, "of=/dev/null"),
        flooded: await measureBeside(`flood-${pair}`, ""),
      });
    }
    return [
      {
        what: "guardian's processor time for a guest that floods its console",
        unit: "%",
        interval: bootstrap(
          pairs.map(({ quiet, flooded }) => flooded.guardianPercent - quiet.guardianPercent),
          median,
        ),
        budget: speedBudget({ atMost: 10 }),
        observations: PAIRS,
      },
      {
        what: "another guest's console beside it, over without it",
        unit: "×",
        interval: bootstrap(
          pairs.map(({ quiet, flooded }) => flooded.answerMs / quiet.answerMs),
          median,
        ),
        budget: speedBudget({ atMost: 2 }),
        observations: PAIRS,
      },
    ];
  } finally {
    await endProcess(client.hello.identity, { graceMs: 10_000 });
    client.close();
    await rm(root, { recursive: true, force: true });
  }
}

async function spawnGuest(client: GuardianClient, root: string, vmId: string, script: string): Promise<void> {
  const dir = join(root, vmId);
  await mkdir(dir, { recursive: true });
  await client.spawn({
    ...{ vmId, instanceId: vmId, workingDir: dir, logDir: dir, argv: ["/bin/sh", "-c", script] },
    ...{ channels: [], files: [], fenced: false, metadata: null },
  });
}

/** Types a line and waits for its echo. */
async function openConsole(client: GuardianClient, root: string, vmId: string): Promise<() => Promise<void>> {
  const { socket, frames } = await client.openSerial({ vmId, logDir: join(root, vmId), instanceId: vmId });
  const answers = frames[Symbol.asyncIterator]();
  return async () => {
    socket.write("a line\n");
    await answers.next();
  };
}

async function measure(client: GuardianClient, answer: () => Promise<void>): Promise<Block> {
  const { pid } = client.hello.identity;
  const startMs = performance.now();
  const startTicks = processorTicks(pid);
  const answersMs: number[] = [];
  for (let index = 0; index < ANSWERS_A_BLOCK; index++) {
    await delay(TYPING_PAUSE_MS);
    const askedMs = performance.now();
    await answer();
    answersMs.push(performance.now() - askedMs);
  }
  const busyMs = (processorTicks(pid) - startTicks) * MS_PER_TICK;
  return { answerMs: median(answersMs), guardianPercent: (busyMs / (performance.now() - startMs)) * 100 };
}

function processorTicks(pid: number): number {
  const stat = readProcessStat(pid);
  return (stat?.userTicks ?? 0) + (stat?.systemTicks ?? 0);
}
