/** The counts of calls of 20 services, with 100 statements each, for a week: the times of one node's answers. */
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CallFile } from "#history/calls/call-file.ts";
import { readCalls } from "#history/calls/read-calls.ts";
import { createDiskFolder } from "#history/history-folder.ts";
import { type CallQuery, chartStepMsOf } from "#model/calls/call-query.ts";
import { aCount, ANY_CALLS, aParty } from "#test/support/call-counts.ts";
import { speedBudget } from "./budget.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];
const [SERVICES, STATEMENTS, READS] = [20, 100, 5];
const NOW_MS = Date.parse("2027-01-31T14:47:00Z");
/** No question here reads the minutes before this time, so one batch stands for each earlier hour. */
const DENSE_MS = 6 * HOUR_MS;

export async function benchCallHistory(): Promise<BenchmarkRow[]> {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-calls-"));
  const file = new CallFile(createDiskFolder(folder.path));
  const counted = Array.from({ length: SERVICES * STATEMENTS }, (_, index) => {
    const statement = `SELECT id, name, price FROM table_${index} WHERE owner = ? AND state IN (?) ORDER BY id LIMIT ?`;
    const durationsMs = [1, 1.4, 2, 2.6, 4, 9, 30].map((factor) => factor * (1 + (index % 13)));
    return aCount(aParty(`group/service-${index % SERVICES}`, 1), aParty("vm/db"), statement, durationsMs);
  });
  const before = { batches: 0, cpuMs: 0 };
  for (let timeMs = NOW_MS - 7 * DAY_MS; timeMs < NOW_MS; timeMs += timeMs < NOW_MS - DENSE_MS ? HOUR_MS : MINUTE_MS) {
    if (timeMs === NOW_MS - HOUR_MS) Object.assign(before, { batches: 0, cpuMs: cpuMs() });
    file.add([{ project: ANY_CALLS.project, timeMs, counted, losses: 0 }], timeMs);
    file.rollUp(timeMs);
    before.batches++;
  }
  const keptUs = ((cpuMs() - before.cpuMs) * 1000) / (before.batches * counted.length);

  function timed(what: string, lengthMs: number, hasChart: boolean, more: Partial<CallQuery> = {}): BenchmarkRow {
    const period = { startMs: NOW_MS - lengthMs, endMs: NOW_MS };
    const query = { ...ANY_CALLS, ...period, stepMs: hasChart ? chartStepMsOf(period) : 0, ...more };
    const timesMs = Array.from({ length: READS }, () => {
      const startMs = cpuMs();
      readCalls(file, query, () => false);
      return cpuMs() - startMs;
    });
    // After this time, a node gives a partial answer.
    const budget = speedBudget({ atMost: 500 });
    return { what, unit: "ms of CPU", observations: READS, interval: bootstrap(timesMs, median), budget };
  }

  const rows = [
    once("processor time to keep a series of a batch", "µs", keptUs),
    timed("the calls of a week", 7 * DAY_MS, false),
    timed("  of one service", 7 * DAY_MS, false, { subjects: [aParty("group/service-1")] }),
    timed("  with a chart", 7 * DAY_MS, true),
    timed("the calls of 6 hours, with a chart of minutes", DENSE_MS, true),
  ];
  file.database.close();
  return rows;
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
