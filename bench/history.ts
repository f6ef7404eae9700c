/**
 * The history with 10 million spans of real SDKs: its size, its memory, and the times of its answers. It runs in a process
 * with the flags of the daemon, and in the bundled thread. `BLIXARD_BENCH_SPANS` sets another number.
 */
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { serialize } from "node:v8";
import { NODE_FLAGS } from "#process/node-flags.ts";
import { bundleAlone } from "../scripts/build.ts";
import { type Budget, countBudget, memoryBudget, speedBudget } from "./budget.ts";
import type { HistoryFigures, Times } from "./history-subject.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { recordSdkSpans } from "./sdk-spans.ts";
import { bootstrap, median } from "./statistics.ts";
import { startSubject } from "./subject.ts";

const SPANS = process.env["BLIXARD_BENCH_SPANS"] ?? "10000000";

export async function benchHistory(): Promise<BenchmarkRow[]> {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-history-"));
  await writeFile(join(folder.path, "spans"), serialize(await recordSdkSpans()));
  await bundleAlone("src/history/main.ts", join(folder.path, "thread.mjs"));
  using subject = (await startSubject("history-subject.ts", folder.path, NODE_FLAGS.command)).subject;
  const figures = (await subject.ask(SPANS)) as HistoryFigures;
  const { spans } = figures;
  const timed = (what: string, times: readonly Times[], budget?: Budget): BenchmarkRow[] => {
    const shared = { unit: "ms", observations: times.length };
    const medianOf = (figure: keyof Times) =>
      bootstrap(
        times.map((each) => each[figure]),
        median,
      );
    return [
      { ...shared, what, interval: medianOf("wallMs"), budget },
      { ...shared, what: "  its processor time", interval: medianOf("cpuMs"), budget: undefined },
    ];
  };
  return [
    once("spans, all within one hour", "", spans),
    once("spans in a trace", "", spans / figures.traces),
    once("a span as it arrives", "bytes", figures.arrivedBytes / spans),
    once("a span on disk", "bytes", figures.diskBytes / spans, countBudget(100)),
    once("added memory, at its peak", "MiB", figures.addedMemoryBytes / 2 ** 20, memoryBudget(40)),
    ...timed("one trace", figures.reads, speedBudget({ atMost: 50 })),
    ...timed("the slowest requests of a route in that hour", figures.slowest, speedBudget({ atMost: 300 })),
    ...timed("the newest failed requests of a group", figures.failed),
    once("processor time to keep a span", "µs", (figures.cpuSeconds * 1e6) / spans),
    once("longest stall of the daemon's thread", "ms", figures.longestStallMs),
  ];
}
