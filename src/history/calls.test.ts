import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import fc from "fast-check";
import { nodeHistoryDamagedFiles } from "#gen/telemetry/metrics.ts";
import { callQuantileMs } from "#model/calls/call-counts.ts";
import type { CallQuery, FoundCalls } from "#model/calls/call-query.ts";
import { aCount, ANY_CALLS, aParty } from "#test/support/call-counts.ts";
import { openHistoryBench } from "#test/support/history-bench.ts";
import { MAXIMUM_SERIES_OF_STEP } from "./calls/call-file.ts";

type Bench = ReturnType<typeof openHistoryBench>;

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];
const [web, db] = [aParty("group/web"), aParty("vm/db")];

function add({ history, clock }: Bench, counted = [aCount(web, db, "SELECT ?", [5])], project = "shop"): void {
  history.calls.add({ project, timeMs: clock.now(), counted, losses: 0 });
}

const read = ({ history, clock }: Bench, query: Partial<CallQuery> = {}): Promise<FoundCalls> =>
  history.calls.read({ ...ANY_CALLS, startMs: clock.now() - 366 * DAY_MS, endMs: clock.now() + 1, ...query });
const sumOf = (counts: readonly { readonly calls: number }[]): number =>
  counts.reduce((sum, { calls }) => sum + calls, 0);

/** Returns the start of the next day, at which the clock then stands. */
async function beginDay(bench: Bench): Promise<number> {
  await bench.pass(DAY_MS - (bench.clock.now() % DAY_MS));
  return bench.clock.now();
}

describe("the history of calls", () => {
  test("counts each call of any period once, also across roll-ups, late batches and restarts", async (context) => {
    const pause = fc.constantFrom(3000, 10_000, 70_000, 11 * MINUTE_MS, 5 * HOUR_MS, DAY_MS, 9 * DAY_MS);
    const step = fc.record({ pauseMs: pause, lateMs: fc.constantFrom(0, 0, 90_000), restarts: fc.boolean() });
    const share = fc.double({ min: 0, max: 1, noNaN: true });
    const period = fc.record({ one: share, other: share, stepMs: fc.constantFrom(0, 10_000, HOUR_MS) });
    const bench = openHistoryBench(context);
    let runs = 0;
    await fc.assert(
      fc.asyncProperty(
        fc.array(step, { minLength: 5, maxLength: 20 }),
        fc.array(period, { minLength: 5 }),
        async (steps, periods) => {
          const [project, timesMs] = [`project-${runs++}`, [bench.clock.now()].slice(1)];
          for (const [index, { pauseMs, lateMs, restarts }] of steps.entries()) {
            const timeMs = bench.clock.now() - lateMs;
            timesMs.push(timeMs);
            bench.history.calls.add({ project, timeMs, counted: [aCount(web, db, "SELECT ?", [5])], losses: 0 });
            await bench.pass(pauseMs);
            if (restarts && index === 3) await bench.restart();
          }
          const near = (place: number): number =>
            (timesMs[Math.floor(place * (timesMs.length - 1))] ?? 0) + (place - 0.5) * 50_000;
          for (const { one, other, stepMs } of periods) {
            const [startMs, endMs] = [Math.min(near(one), near(other)), Math.max(near(one), near(other)) + 1];
            const found = await read(bench, { project, startMs, endMs, stepMs });
            assert.ok(found.startMs <= startMs && found.endMs >= endMs);
            const expected = timesMs.filter((timeMs) => timeMs >= found.startMs && timeMs < found.endMs).length;
            const ofPoints = stepMs === 0 ? expected : sumOf(found.points.map(({ others }) => others));
            assert.deepEqual([sumOf(found.rows), sumOf(found.links), ofPoints], [expected, expected, expected]);
          }
        },
      ),
      { numRuns: 15 },
    );
  });

  test("keeps minutes for a week, and days for a year", async (context) => {
    const bench = openHistoryBench(context);
    const firstMs = await beginDay(bench);
    for (let day = 0; day < 400; day++) {
      add(bench);
      await bench.pass(DAY_MS);
    }
    const minuteOf = async (day: number) => {
      const startMs = firstMs + day * DAY_MS;
      const found = await read(bench, { startMs, endMs: startMs + MINUTE_MS });
      return [found.endMs - found.startMs, sumOf(found.rows)];
    };
    assert.deepEqual(await Promise.all([393, 380, 350, 40, 20].map(minuteOf)), [
      [MINUTE_MS, 1],
      [10 * MINUTE_MS, 1],
      [HOUR_MS, 1],
      [DAY_MS, 1],
      [DAY_MS, 0],
    ]);
  });

  test("chooses by service, version and text, and gives no percentile beyond the slowest call", async (context) => {
    const bench = openHistoryBench(context);
    const [older, newer] = [aParty("group/web", 1), aParty("group/web", 2)];
    add(bench, [
      aCount(older, db, "SELECT * FROM orders", [2, 2, 2]),
      aCount(newer, db, "SELECT * FROM orders", [2, 2600]),
      aCount(newer, db, "COMMIT", [1]),
      aCount(aParty("job/report"), db, "SELECT * FROM orders", [9]),
    ]);
    add(bench, undefined, "blog");
    const subjects = [web];
    const { rows } = await read(bench, { subjects, text: "from ORDERS" });
    assert.partialDeepStrictEqual(rows, [{ operation: "SELECT * FROM orders", calls: 5, durationSumMs: 2608 }]);
    assert.deepEqual(
      rows.map((row) => [callQuantileMs(row, 0.99), rows.length]),
      [[2600, 1]],
    );
    assert.equal(sumOf((await read(bench, { subjects, version: 2 })).rows), 3);
    assert.equal(sumOf((await read(bench)).rows), 7);
  });

  test("shows a project nothing of an earlier one with its name, also in a step that they share", async (context) => {
    const bench = openHistoryBench(context);
    await beginDay(bench);
    add(bench, [aCount(web, db, "SELECT earlier", [1])]);
    await bench.pass(30 * MINUTE_MS + 5000);
    const earliestMs = bench.clock.now();
    await bench.pass(5 * HOUR_MS);
    for (const pauseMs of [0, 40 * DAY_MS, 100 * DAY_MS, DAY_MS]) {
      add(bench);
      await bench.pass(pauseMs);
      const { rows } = await read(bench, { earliestMs });
      assert.deepEqual(
        rows.map(({ operation }) => operation),
        ["SELECT ?"],
      );
    }
  });

  test("adds up the smallest statements of a project that has too many", async (context) => {
    const bench = openHistoryBench(context);
    const count = MAXIMUM_SERIES_OF_STEP + 1;
    add(
      bench,
      Array.from({ length: count }, (_, index) => aCount(web, db, `SELECT c${index}.`, [index + 1])),
    );
    const { rows, hasLosses } = await read(bench);
    assert.deepEqual(
      [sumOf(rows), rows[0]?.operation, rows.at(-1)?.operation, hasLosses],
      [count, `SELECT c${count - 1}.`, "", false],
    );
    const found = await Promise.all(["c0.", "c1."].map(async (text) => (await read(bench, { text })).rows.length));
    assert.deepEqual(found, [0, 1]);
  });

  test("at its limit, takes the short steps of the largest project, and keeps their sums", async (context) => {
    const bench = openHistoryBench(context, { bytes: 8 * 2 ** 20 });
    const startMs = await beginDay(bench);
    const busy = Array.from({ length: 300 }, (_, index) => aCount(web, db, `SELECT c${index}`, [1, 3, 9, 27, 81]));
    add(bench, undefined, "blog");
    for (let minute = 0; minute < 150; minute++) {
      add(bench, busy);
      await bench.pass(MINUTE_MS);
    }
    const first = await Promise.all(
      ["shop", "blog"].map((project) => read(bench, { project, startMs, endMs: startMs + MINUTE_MS })),
    );
    assert.deepEqual(
      first.map((found) => found.endMs - found.startMs),
      [10 * MINUTE_MS, MINUTE_MS],
    );
    const all = await read(bench);
    assert.deepEqual([sumOf(all.rows), all.hasLosses], [150 * 300 * 5, false]);
  });

  test("stays within its share while a project invents statements, and keeps those of others", async (context) => {
    const bench = openHistoryBench(context, { bytes: 8 * 2 ** 20 });
    add(bench, undefined, "blog");
    for (let step = 0; step < 40; step++) {
      add(
        bench,
        Array.from({ length: 50 }, (_, index) => aCount(web, db, `${step} ${index}`.padEnd(2000, "x"), [1])),
      );
      await bench.pass(10_000);
    }
    await bench.restart();
    assert.ok(bench.folder.sizeBytes() < 2 ** 20, `it has ${bench.folder.sizeBytes()} bytes`);
    assert.equal(sumOf((await read(bench)).rows), 2000);
    assert.partialDeepStrictEqual((await read(bench, { project: "blog" })).rows, [{ operation: "SELECT ?" }]);
  });

  test("names the periods whose counts a full disk has cost", async (context) => {
    const bench = openHistoryBench(context);
    const startMs = await beginDay(bench);
    for (const freeBytes of [2 ** 40, 0, 2 ** 40]) {
      bench.disk.freeBytes = freeBytes;
      add(bench);
      await bench.pass(MINUTE_MS);
    }
    const minutes = [0, 1, 2].map((minute) => startMs + minute * MINUTE_MS);
    const found = await Promise.all(
      minutes.map((timeMs) => read(bench, { startMs: timeMs, endMs: timeMs + MINUTE_MS })),
    );
    assert.deepEqual(
      found.map(({ rows, hasLosses }) => [sumOf(rows), hasLosses]),
      [
        [1, false],
        [0, true],
        [1, false],
      ],
    );
  });

  test("writes the batches of a step soon after its end, also if nobody reads", async (context) => {
    const bench = openHistoryBench(context);
    await beginDay(bench);
    bench.history.start();
    const isWritten: boolean[] = [];
    for (let second = 0; second < 15; second++) {
      if (second < 10) add(bench);
      await bench.clock.advance(1000);
      isWritten.push(bench.folder.has("calls.db"));
    }
    assert.deepEqual([isWritten[8], isWritten[14], sumOf((await read(bench)).rows)], [false, true, 10]);
  });

  test("begins again after its file was damaged", async (context) => {
    const bench = openHistoryBench(context);
    add(bench);
    const path = join(bench.directory, "calls.db");
    await bench.restart(() => writeFileSync(path, readFileSync(path).fill(7, 100)));
    add(bench);
    assert.deepEqual([sumOf((await read(bench)).rows), bench.telemetry.value(nodeHistoryDamagedFiles, {})], [1, 1]);
  });
});
