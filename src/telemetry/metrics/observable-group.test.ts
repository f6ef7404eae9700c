import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  raftLeaderChanges,
  raftWalFsyncDuration,
  telemetryCollectionAge,
  telemetryCollectionDuration,
  telemetryMeasurementsDropped,
  vmCpuTime,
  vmPanics,
  vmUptime,
} from "#gen/telemetry/metrics.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { MetricDescriptor, Observer } from "../port.ts";
import { createMetricsEngine, type MetricsEngine } from "./metrics-engine.ts";
import type { Series } from "./snapshot.ts";

const vm = (name: string) => ({
  "blixard.project.name": "default",
  "blixard.vm.id": `vm-${name}`,
  "blixard.vm.name": name,
});
const schedule = { name: "test", intervalMs: 10_000, timeoutMs: 1_000 };

function seriesOf(engine: MetricsEngine, descriptor: MetricDescriptor): readonly Series[] {
  return engine.families().find((family) => family.descriptor.name === descriptor.name)?.series ?? [];
}

function numberOf(engine: MetricsEngine, descriptor: MetricDescriptor): number | undefined {
  const [series] = seriesOf(engine, descriptor);
  return series?.kind === "number" ? series.value : undefined;
}

function countDropped(engine: MetricsEngine): number {
  const all = seriesOf(engine, telemetryMeasurementsDropped);
  return all.reduce((sum, series) => sum + (series.kind === "number" ? series.value : 0), 0);
}

function names(engine: MetricsEngine): string[] {
  return seriesOf(engine, vmUptime).map((series) => String(series.attributes[1]?.[1]));
}

describe("a group that is collected in the background", () => {
  test("is collected at once and then at every interval", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    let collections = 0;
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      async collect(observer) {
        observer.observe(vmUptime, ++collections, vm("a"));
      },
    });
    await clock.advance(0);
    assert.equal(numberOf(engine, vmUptime), 1);
    await clock.advance(30_000);
    assert.equal(numberOf(engine, vmUptime), 4);
  });

  test("removes series that a collection no longer sets", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    let present = ["a", "b"];
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      async collect(observer) {
        for (const name of present) observer.observe(vmUptime, 1, vm(name));
      },
    });
    await clock.advance(0);
    assert.deepEqual(names(engine), ["a", "b"]);
    present = ["b"];
    await clock.advance(10_000);
    assert.deepEqual(names(engine), ["b"]);
  });

  test("removes the series of deleted objects before the next read", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    const reader = engine.createReader();
    const present = new Set(["vm-a", "vm-b"]);
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime, raftLeaderChanges],
      async collect(observer) {
        for (const name of ["a", "b"]) observer.observe(vmUptime, 1, vm(name));
        observer.observe(raftLeaderChanges, 1, {});
      },
      subjects: { attribute: "blixard.vm.id", present: () => present },
    });
    await clock.advance(0);
    reader.read();
    present.delete("vm-a");
    assert.deepEqual(names(engine), ["b"]);
    assert.equal(reader.read().ended.length, 1, "ended by OTLP, too");
    assert.equal(numberOf(engine, raftLeaderChanges), 1, "what is about no VM stays");
  });

  test("keeps its series if the objects cannot be listed, and does not affect other metrics", async () => {
    const clock = createManualClock();
    const errors: unknown[] = [];
    const engine = createMetricsEngine({ clock, onCollectionError: (_, error) => errors.push(error) });
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      collect: async (observer) => observer.observe(vmUptime, 1, vm("a")),
      subjects: {
        attribute: "blixard.vm.id",
        present() {
          throw new Error("no list");
        },
      },
    });
    await clock.advance(0);
    assert.deepEqual(names(engine), ["a"]);
    assert.deepEqual(errors.map(String), ["Error: no list"]);
  });

  test("keeps the last values while it hangs, shows their age, never runs twice at once, and recovers", async () => {
    const clock = createManualClock();
    const errors: string[] = [];
    const engine = createMetricsEngine({ clock, onCollectionError: (group) => errors.push(group) });
    const gate = Promise.withResolvers<void>();
    let calls = 0;
    let late: Observer | undefined;
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      async collect(observer) {
        calls++;
        observer.observe(vmUptime, calls, vm("a"));
        if (calls !== 2) return;
        late = observer;
        await gate.promise;
      },
    });
    await clock.advance(10_000);
    assert.equal(calls, 2);
    await clock.advance(50_000);
    assert.equal(calls, 2);
    assert.deepEqual(names(engine), ["a"]);
    assert.equal(numberOf(engine, telemetryCollectionAge), 60);
    assert.deepEqual(errors, ["test"]);
    const failed = seriesOf(engine, telemetryCollectionDuration).find((series) => series.attributes.length === 2);
    assert.deepEqual(failed?.attributes[1], ["error.type", "timeout"]);
    late?.observe(vmUptime, 99, vm("late"));
    assert.deepEqual(names(engine), ["a"]);
    gate.resolve();
    await clock.advance(10_000);
    assert.equal(numberOf(engine, vmUptime), calls);
    assert.ok((numberOf(engine, telemetryCollectionAge) ?? 99) <= 10);
  });

  test("is cancelled at its deadline", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    let aborted = false;
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      collect: (_, signal) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener("abort", () => {
            aborted = true;
            reject(signal.reason);
          });
        }),
    });
    await clock.advance(999);
    assert.equal(aborted, false);
    await clock.advance(1);
    assert.equal(aborted, true);
  });

  test("keeps the last values if it fails, and logs the error", async () => {
    const clock = createManualClock();
    const errors: unknown[] = [];
    const engine = createMetricsEngine({ clock, onCollectionError: (_, error) => errors.push(error) });
    let calls = 0;
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      async collect(observer) {
        if (++calls > 1) throw new Error("no answer");
        observer.observe(vmUptime, 7, vm("a"));
      },
    });
    await clock.advance(20_000);
    assert.equal(numberOf(engine, vmUptime), 7);
    assert.equal(errors.length, 1, "once, however long it goes on");
  });

  test("removes its series when it is disposed, but no bound cells", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    engine.bind(vmUptime, vm("bound")).set(1);
    const group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      async collect(observer) {
        observer.observe(vmUptime, 1, vm("observed"));
      },
    });
    await clock.advance(0);
    assert.deepEqual(names(engine).toSorted(), ["bound", "observed"]);
    group[Symbol.dispose]();
    await clock.advance(60_000);
    assert.deepEqual(names(engine), ["bound"]);
    assert.deepEqual(seriesOf(engine, telemetryCollectionAge), []);
    assert.equal(clock.pending, 0);
  });

  test("may only set the metrics that it has declared", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmUptime],
      async collect(observer) {
        observer.observe(vmPanics, 1, {});
      },
    });
    await clock.advance(0);
    assert.equal(numberOf(engine, vmPanics), undefined);
    assert.equal(countDropped(engine), 1);
  });

  test("ends with the engine", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    let calls = 0;
    engine.observeGroup({ ...schedule, metrics: [vmUptime], collect: async () => void calls++ });
    await clock.advance(0);
    engine.stop();
    await clock.advance(60_000);
    assert.equal(calls, 1);
    assert.equal(clock.pending, 0);
  });
});

describe("foreign counts", () => {
  async function observeInTurn(collections: readonly ((observer: Observer) => void)[]): Promise<{
    engine: MetricsEngine;
    clock: ReturnType<typeof createManualClock>;
  }> {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    let turn = 0;
    engine.observeGroup({
      ...schedule,
      metrics: [raftLeaderChanges, raftWalFsyncDuration],
      collect: async (observer) => collections[turn++]?.(observer),
    });
    for (const _ of collections.slice(1)) await clock.advance(10_000);
    await clock.advance(0);
    engine.stop();
    return { engine, clock };
  }

  test("a total keeps its start time while it grows, and gets a new one when it falls", async () => {
    const grown = await observeInTurn([
      (observer) => observer.observe(raftLeaderChanges, 3, {}),
      (observer) => observer.observe(raftLeaderChanges, 5, {}),
    ]);
    assert.equal(numberOf(grown.engine, raftLeaderChanges), 5);
    assert.equal(seriesOf(grown.engine, raftLeaderChanges)[0]?.startTimeMs, grown.clock.now() - 10_000);

    const fallen = await observeInTurn([
      (observer) => observer.observe(raftLeaderChanges, 3, {}),
      (observer) => observer.observe(raftLeaderChanges, 1, {}),
    ]);
    assert.equal(numberOf(fallen.engine, raftLeaderChanges), 1);
    assert.equal(seriesOf(fallen.engine, raftLeaderChanges)[0]?.startTimeMs, fallen.clock.now());
  });

  test("a total can be older than the process, and begins again with a newer object", async () => {
    const startAfter = async (...totals: readonly [value: number, startTimeMs: number][]): Promise<number> => {
      const { engine } = await observeInTurn(
        totals.map(
          ([value, start]) =>
            (observer) =>
              observer.observe(raftLeaderChanges, value, {}, start),
        ),
      );
      return seriesOf(engine, raftLeaderChanges)[0]?.startTimeMs ?? Number.NaN;
    };
    assert.equal(await startAfter([3, 1_000], [5, 1_000]), 1_000);
    assert.equal(await startAfter([3, 1_000], [5, 2_000]), 2_000);
    const reset = await startAfter([3, 1_000], [1, 1_000], [2, 1_000]);
    assert.ok(reset > 2_000, "the same object, whose total fell");
  });

  test("a total counts as sent only if it is older than this process, also after a clock was corrected", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock });
    const wrongMs = clock.now();
    clock.setTime(wrongMs - 3_600_000);
    await clock.advance(60_000);
    const starts = { older: clock.now() - 90_000, future: wrongMs - 1_000, younger: clock.now() - 30_000 };
    using _group = engine.observeGroup({
      name: "usage",
      metrics: [vmCpuTime],
      intervalMs: 1_000,
      timeoutMs: 500,
      async collect(observer) {
        for (const [name, startTimeMs] of Object.entries(starts)) {
          const vm = { "blixard.project.name": "default", "blixard.vm.id": name, "blixard.vm.name": name };
          observer.observe(vmCpuTime, 7, { ...vm, "cpu.mode": "user" }, startTimeMs);
        }
      },
    });
    await clock.advance(2_000);
    const sent = seriesOf(engine, vmCpuTime).map((series) => series.kind === "number" && series.inherited?.value);
    assert.deepEqual(sent, [7, 7, 0]);
  });

  test("totals above the limit of series have a common one, which continues when an object ends", async () => {
    const clock = createManualClock();
    const engine = createMetricsEngine({ clock, seriesLimits: { [vmCpuTime.name]: 2 } });
    const startTimeMs = clock.now();
    const seconds = new Map([
      ["a", 100],
      ["b", 50],
      ["c", 7],
    ]);
    using _group = engine.observeGroup({
      ...schedule,
      metrics: [vmCpuTime],
      async collect(observer) {
        for (const [name, total] of seconds) observer.observe(vmCpuTime, total, { ...vm(name), "cpu.mode": "user" });
      },
    });
    const collectCommon = async (): Promise<number> => {
      await clock.advance(10_000);
      const common = seriesOf(engine, vmCpuTime).find(
        ({ attributes }) => attributes[0]?.[0] === "otel.metric.overflow",
      );
      assert.ok(common?.kind === "number");
      assert.equal(common.startTimeMs, startTimeMs, "its total was not reset");
      return common.value;
    };
    assert.equal(await collectCommon(), 57);
    seconds.set("b", 60);
    assert.equal(await collectCommon(), 67);
    seconds.delete("b");
    assert.equal(await collectCommon(), 67);
    seconds.set("c", 10);
    assert.equal(await collectCommon(), 70);
  });

  test("cumulative buckets are converted, with or without +Inf", async () => {
    for (const bounds of [
      [0.001, 0.002],
      [0.001, 0.002, Infinity],
    ]) {
      const { engine } = await observeInTurn([
        (observer) =>
          observer.observeHistogram(
            raftWalFsyncDuration,
            { sum: 0.5, count: 10, bounds, cumulativeCounts: [4, 9, 10] },
            {},
          ),
      ]);
      const [series] = seriesOf(engine, raftWalFsyncDuration);
      assert.ok(series?.kind === "histogram");
      assert.deepEqual([...series.bounds], [0.001, 0.002]);
      assert.deepEqual([...series.bucketCounts], [4, 5, 1]);
      assert.equal(series.sum, 0.5);
      assert.equal(series.count, 10);
    }
  });

  test("an invalid histogram is refused and counted", async () => {
    const good = { sum: 1, count: 2, bounds: [1, 2], cumulativeCounts: [1, 2] };
    const { engine } = await observeInTurn([
      (observer) => {
        observer.observeHistogram(raftWalFsyncDuration, { ...good, sum: Number.NaN }, {});
        observer.observeHistogram(raftWalFsyncDuration, { ...good, count: -1 }, {});
        observer.observeHistogram(raftWalFsyncDuration, { ...good, bounds: [2, 1] }, {});
        observer.observeHistogram(raftWalFsyncDuration, { ...good, cumulativeCounts: [1] }, {});
      },
    ]);
    assert.equal(countDropped(engine), 4);
  });

  test("a histogram with an infinite sum keeps its buckets", async () => {
    const { engine } = await observeInTurn([
      (observer) =>
        observer.observeHistogram(
          raftWalFsyncDuration,
          { sum: Number.POSITIVE_INFINITY, count: 3, bounds: [1, 2], cumulativeCounts: [1, 2] },
          {},
        ),
    ]);
    const [series] = seriesOf(engine, raftWalFsyncDuration);
    assert.ok(series?.kind === "histogram");
    assert.deepEqual([series.sum, ...series.bucketCounts], [Infinity, 1, 1, 1]);
  });

  test("decreasing cumulative counts never result in a negative bucket", async () => {
    const { engine } = await observeInTurn([
      (observer) =>
        observer.observeHistogram(
          raftWalFsyncDuration,
          { sum: 1, count: 5, bounds: [1, 2, 3], cumulativeCounts: [4, 2, 9] },
          {},
        ),
    ]);
    const [series] = seriesOf(engine, raftWalFsyncDuration);
    assert.ok(series?.kind === "histogram");
    assert.deepEqual([...series.bucketCounts], [4, 0, 1, 0]);
  });
});

test("a group reports a failure only after those that it tolerates in a row", async () => {
  const clock = createManualClock();
  let collections = 0;
  let reports = 0;
  const engine = createMetricsEngine({ clock, onCollectionError: () => void reports++ });
  using _group = engine.observeGroup({
    ...schedule,
    metrics: [vmUptime],
    toleratedFailures: 2,
    async collect() {
      if (++collections !== 3) throw new Error("it does not answer");
    },
  });
  await clock.advance(40_000);
  assert.deepEqual([collections, reports], [5, 0]);
  await clock.advance(30_000);
  assert.equal(reports, 1);
});
