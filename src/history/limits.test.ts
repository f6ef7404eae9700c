import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { nodeHistoryDamagedFiles, nodeHistoryLost } from "#gen/telemetry/metrics.ts";
import { aVm, FAILED, newTraceId, openHistoryBench, SEALING_MS } from "#test/support/history-bench.ts";
import { buildSpan } from "#test/support/spans.ts";
import { Database } from "./database.ts";
import { LEAST_FREE_BYTES, type LossReason } from "./history-files.ts";

type Bench = ReturnType<typeof openHistoryBench>;

const MEBIBYTE = 2 ** 20;
const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
const SMALL = { bytes: 9 * MEBIBYTE };
const web = aVm("web");
const SERIES = { name: "vm web", project: "shop" };

const lost = ({ telemetry }: Bench, reason: LossReason, signal: "traces" | "metrics" = "traces") =>
  telemetry.value(nodeHistoryLost, { "blixard.telemetry.signal": signal, "error.type": reason }) ?? 0;
const has = async (bench: Bench, traceId = ""): Promise<boolean> => (await bench.namesOf(traceId)).length > 0;
const traceFiles = ({ directory }: Bench): string[] =>
  readdirSync(directory).filter((name) => /^traces.*db$/.test(name));

async function sendOne(bench: Bench): Promise<string> {
  const traceId = newTraceId();
  bench.send(web, [{ traceId }]);
  await bench.pass(1);
  return traceId;
}

describe("at its limit, the history", () => {
  test("gives up ordinary requests of the project that has most, and keeps what explains a failure", async (context) => {
    const bench = openHistoryBench(context, SMALL);
    const ids = Object.fromEntries(
      ["ordinary", "failed", "slow", "example", "operation", "quiet"].map((name) => [name, newTraceId()]),
    );
    const { ordinary = "", failed = "", slow = "", example = "", operation = "", quiet = "" } = ids;
    // The first span of the failed request is sealed before it fails, and its last one afterwards.
    bench.send(web, [{ traceId: failed }, { traceId: ordinary }]);
    await bench.pass(SEALING_MS);
    bench.send(
      web,
      [{ traceId: failed, attributes: FAILED }, { traceId: slow, durationMs: 1000 }, { traceId: example }],
      { exampleIds: [example] },
    );
    bench.send(aVm("blog", "blog"), [{ traceId: quiet }]);
    const start = buildSpan({ traceId: operation, attributes: { "blixard.vm.id": "id-web" } });
    bench.history.spans.keepSpan(start, { holder: "project shop", isExported: false });
    await bench.pass(SEALING_MS);
    bench.send(web, [{ traceId: failed }]);

    const flood = await bench.flood(web, 12);
    assert.ok(bench.folder.sizeBytes() <= SMALL.bytes, `it has ${bench.folder.sizeBytes()} bytes`);
    const counts: Record<string, number> = {};
    for (const [name, traceId] of Object.entries(ids)) counts[name] = (await bench.namesOf(traceId)).length;
    assert.deepEqual(counts, { ordinary: 0, failed: 3, slow: 1, example: 1, operation: 1, quiet: 1 });
    const kept = (await bench.list({ projects: ["shop"], limit: flood.length })).filter(({ traceId }) =>
      flood.includes(traceId),
    );
    assert.ok(kept.length > flood.length / 6 && (await has(bench, flood.at(-1))), `${kept.length} are left`);
    assert.equal(lost(bench, "no_room"), flood.length - kept.length + 1);
  });

  test("still has room for ordinary requests after a flood of failures", async (context) => {
    const bench = openHistoryBench(context, SMALL);
    const failures = await bench.flood(web, 6, FAILED);
    await bench.pass(SEALING_MS);
    const ordinary = await sendOne(bench);
    await bench.flood(web, 2, FAILED);
    await bench.pass(SEALING_MS);
    assert.deepEqual([await has(bench, failures[0]), await has(bench, ordinary)], [false, true]);
  });

  test("gives up what it wrote while its clock was ahead, before what is new", async (context) => {
    const bench = openHistoryBench(context, SMALL);
    const nowMs = bench.clock.now();
    bench.clock.setTime(nowMs + 1000 * DAY_MS);
    const [ahead] = await bench.flood(web, 3);
    bench.clock.setTime(nowMs);
    const [later] = await bench.flood(web, 3);
    assert.deepEqual([await has(bench, ahead), await has(bench, later)], [false, true]);
  });

  test("gives up the charts of the VMs that a project has had longest ago", async (context) => {
    const bench = openHistoryBench(context, { bytes: 6 * MEBIBYTE });
    const add = (name: string, project: string) =>
      bench.history.charts.add(
        { name, project },
        { timeMs: bench.clock.now(), sums: Array.from({ length: 24 }, Math.random) },
      );
    add("quiet", "blog");
    for (let count = 0; count < 400; count++) {
      add(`sandbox ${count}`, "shop");
      if (count % 10 === 0) await bench.pass(1);
    }
    const sizes = await Promise.all(
      ["quiet", "sandbox 0", "sandbox 399"].map(async (name) => (await bench.history.charts.read(name, DAY_MS)).length),
    );
    assert.deepEqual(sizes, [1, 0, 1]);
    assert.ok(lost(bench, "no_room", "metrics") > 0);
  });
});

describe("over time, the history", () => {
  test("keeps traces for a week, and then deletes their file", async (context) => {
    const bench = openHistoryBench(context);
    const traceId = await sendOne(bench);
    await bench.pass(7 * DAY_MS);
    assert.equal(await has(bench, traceId), true);
    await bench.pass(DAY_MS);
    assert.deepEqual([await has(bench, traceId), await bench.list()], [false, []]);
    await bench.pass(HOUR_MS);
    assert.deepEqual(traceFiles(bench), []);
  });

  test("keeps charts for a year, in longer steps the further they go back", async (context) => {
    const bench = openHistoryBench(context);
    for (let day = 0; day < 400; day++) {
      await bench.clock.advance(DAY_MS);
      for (const ageMs of [20_000, 10_000, 0])
        bench.history.charts.add(SERIES, { timeMs: bench.clock.now() - ageMs, sums: [1, day] });
      await bench.history.flush();
    }
    await bench.restart();
    const read = (historyMs: number) => bench.history.charts.read(SERIES.name, historyMs);
    const charts = await Promise.all([60_000, 6 * HOUR_MS, 2 * DAY_MS, 30 * DAY_MS, 365 * DAY_MS].map(read));
    assert.deepEqual(
      charts.map((points) => [points.length, points[0]?.sums]),
      [
        [3, [1, 399]],
        [1, [3, 3 * 399]],
        [2, [3, 3 * 398]],
        [30, [3, 3 * 370]],
        [365, [3, 3 * 35]],
      ],
    );
    bench.clock.setTime(bench.clock.now() - 370 * DAY_MS);
    assert.deepEqual(await read(365 * DAY_MS), [], "older points are deleted");
  });

  test("loses next to nothing to a clock that is years ahead for a while", async (context) => {
    const bench = openHistoryBench(context);
    const nowMs = bench.clock.now();
    for (let day = 99; day >= 0; day--) bench.history.charts.add(SERIES, { timeMs: nowMs - day * DAY_MS, sums: [1] });
    const traceId = await sendOne(bench);
    bench.clock.setTime(nowMs + 1000 * DAY_MS);
    bench.history.charts.add(SERIES, { timeMs: bench.clock.now(), sums: [1] });
    await sendOne(bench);
    await bench.pass(HOUR_MS / 2);
    bench.clock.setTime(nowMs);
    assert.equal(await has(bench, traceId), true);
    assert.equal((await bench.history.charts.read(SERIES.name, 365 * DAY_MS)).length, 97);
  });
});

describe("on a disk that fills up, the history", () => {
  test("gives its room back, then writes nothing, counts that, and goes on when there is room", async (context) => {
    const bench = openHistoryBench(context);
    const flood = await bench.flood(web, 22);
    const failing = () => bench.telemetry.tasks.failing().map(({ name, code }) => `${name} ${code}`);
    bench.history.start();
    bench.disk.freeBytes = LEAST_FREE_BYTES - 1;
    await bench.pass(2000);
    assert.ok(bench.folder.sizeBytes() < 18 * MEBIBYTE, `it has ${bench.folder.sizeBytes()} bytes`);
    assert.equal(await has(bench, flood.at(-1)), true);
    const before = lost(bench, "disk_full");
    bench.history.charts.add(SERIES, { timeMs: bench.clock.now(), sums: [1] });
    assert.equal(await has(bench, await sendOne(bench)), false);
    assert.deepEqual(
      [before > 0, lost(bench, "disk_full") - before, lost(bench, "disk_full", "metrics")],
      [true, 1, 1],
    );
    assert.deepEqual(failing(), ["history DISK_FULL"]);
    bench.disk.freeBytes = 2 ** 40;
    await bench.pass(2000);
    assert.deepEqual([await has(bench, await sendOne(bench)), failing()], [true, []]);
  });
});

describe("a damaged file costs only its own day", () => {
  const PAGE = 4096;
  const damages: Record<string, (content: Buffer) => Buffer> = {
    "other content": () => Buffer.from("This is not a database. ".repeat(500)),
    "a cut": (content) => content.subarray(0, content.length / 2 + 100),
    "noise behind its first page": (content) =>
      Buffer.concat([content.subarray(0, PAGE), randomBytes(content.length - PAGE)]),
    "one changed bit in a block": (content) =>
      content.fill(
        (content.at(-3 * PAGE - 99) ?? 0) ^ 1,
        content.length - 3 * PAGE - 99,
        content.length - 3 * PAGE - 98,
      ),
  };
  for (const [what, damage] of Object.entries(damages)) {
    test(`after ${what}`, async (context) => {
      const bench = openHistoryBench(context);
      const old = await sendOne(bench);
      await bench.pass(DAY_MS);
      const [damaged] = await bench.flood(web, 0.25);
      const path = join(bench.directory, traceFiles(bench).toSorted().at(-1) ?? "");
      await bench.restart(() => writeFileSync(path, damage(readFileSync(path))));
      await bench.pass(SEALING_MS);
      const results = [await has(bench, damaged), await has(bench, old), await has(bench, await sendOne(bench))];
      assert.deepEqual([...results, bench.telemetry.value(nodeHistoryDamagedFiles, {})], [false, true, true, 1]);
    });
  }

  test("but a statement that is wrong costs nothing", (context) => {
    const database = new Database(openHistoryBench(context).folder, "sound.db", "CREATE TABLE numbers (number UNIQUE)");
    for (const sql of ["SELECT json('{')", "INSERT INTO numbers VALUES (1), (1)"]) {
      assert.throws(() => database.run(sql), { code: "ERR_SQLITE_ERROR" });
    }
    database.close();
  });

  test("or only the charts", async (context) => {
    const bench = openHistoryBench(context);
    const traceId = await sendOne(bench);
    await bench.restart(() => writeFileSync(join(bench.directory, "charts.db"), randomBytes(9000)));
    bench.history.charts.add(SERIES, { timeMs: bench.clock.now(), sums: [7] });
    assert.partialDeepStrictEqual(await bench.history.charts.read(SERIES.name, HOUR_MS), [{ sums: [7] }]);
    assert.deepEqual([await has(bench, traceId), bench.telemetry.value(nodeHistoryDamagedFiles, {})], [true, 1]);
  });

  test("and a folder that somebody deletes while the node runs begins again", async (context) => {
    const bench = openHistoryBench(context);
    const before = await sendOne(bench);
    rmSync(bench.directory, { recursive: true });
    const after = await sendOne(bench);
    await bench.restart();
    assert.deepEqual([await has(bench, before), await has(bench, after)], [false, true]);
  });
});
