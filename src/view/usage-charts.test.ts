import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { TimelineEntrySchema } from "#gen/api/blixard/v1/explain_pb.ts";
import { UsageSchema } from "#gen/api/blixard/v1/usage_pb.ts";
import { planCharts } from "./usage-charts.ts";

const MINUTE_MS = 60_000;
const at = (minute: number) => timestampFromMs((1_000 + minute) * MINUTE_MS);
const point = (minute: number, cpu?: number) =>
  create(UsageSchema, { time: at(minute), ...(cpu !== undefined && { cpu }) });
const event = (minute: number, message: string) => create(TimelineEntrySchema, { time: at(minute), message });

test("a time without figures is a gap, not zero, and what was never measured has no chart", () => {
  const { charts } = planCharts([point(0, 0.5), point(1), point(2, 0)], [], 15 * MINUTE_MS);
  assert.deepEqual(charts, [{ title: "CPU", unit: "cpus", series: [{ label: "used", values: [0.5, null, 0] }] }]);
});

test("the newest figures are the last measured ones, although the next step has begun", () => {
  assert.deepEqual(planCharts([point(0, 0.5), point(1)], [], 15 * MINUTE_MS).charts[0]?.series[0]?.values, [0.5]);
});

test("the charts of a young VM begin with its creation", () => {
  const points = Array.from({ length: 61 }, (_, minute) => point(minute, minute > 50 ? 1 : undefined));
  const { startMs, endMs } = planCharts(points, [event(50, "created")], 60 * MINUTE_MS);
  assert.deepEqual([startMs, endMs], [1_050 * MINUTE_MS, 1_060 * MINUTE_MS]);
});

test("events in the range are marked, and those that are close together share a mark", () => {
  const events = [event(-5, "too old"), event(10, "stopped"), event(11, "started"), event(40, "moved")];
  const { marks } = planCharts([point(0, 1), point(60, 1)], events, 60 * MINUTE_MS);
  assert.deepEqual(
    marks.map(({ number, entries }) => [number, ...entries.map(({ message }) => message)]),
    [
      [1, "stopped", "started"],
      [2, "moved"],
    ],
  );
});
