/** How long the event loop of a node is blocked while it does something. See `watch-loop.ts`. */
import { rmSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { speedBudget } from "./budget.ts";
import { type BenchmarkRow, once } from "./report.ts";

export interface LoopWatch extends Disposable {
  /** For the node. */
  readonly environment: Readonly<Record<string, string>>;
  /** Measures the longest block during some work. */
  measure<T>(what: string, work: () => Promise<T>): Promise<{ readonly result: T; readonly row: BenchmarkRow }>;
}

const LONGEST_BLOCK_MS = 500;
/** A block is recorded after its end. */
const SETTLE_MS = 30;

export function createLoopWatch(): LoopWatch {
  const file = join(process.env["TMPDIR"] ?? "/tmp", `blixard-bench-loop-${process.pid}`);
  return {
    environment: {
      NODE_OPTIONS: `--import=${pathToFileURL(join(import.meta.dirname, "watch-loop.ts")).href} ${process.env["NODE_OPTIONS"] ?? ""}`,
      BLIXARD_BENCH_LOOP_FILE: file,
    },
    async measure(what, work) {
      const startMs = Date.now();
      const result = await work();
      await pause(SETTLE_MS);
      const blocks = (await readBlocks(file))
        .filter(({ timeMs }) => timeMs >= startMs)
        .map(({ blockedMs }) => blockedMs);
      const longest = Math.max(0, ...blocks);
      const row = once(
        `longest block of the event loop, ${what}`,
        "ms",
        longest,
        speedBudget({ atMost: LONGEST_BLOCK_MS }),
      );
      return { result, row };
    },
    [Symbol.dispose]: () => rmSync(file, { force: true }),
  };
}

async function readBlocks(file: string): Promise<{ readonly timeMs: number; readonly blockedMs: number }[]> {
  const text = await readFile(file, "utf8").catch(() => "");
  return text.split("\n").flatMap((line) => {
    const [timeMs, blockedMs] = line.split(" ").map(Number);
    return timeMs === undefined || blockedMs === undefined ? [] : [{ timeMs, blockedMs }];
  });
}
