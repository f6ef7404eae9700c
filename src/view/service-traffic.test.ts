import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { GetServiceTrafficResponseSchema as Answer } from "#gen/api/blixard/v1/usage_pb.ts";
import { createTrafficSum } from "#wire/traffic-message.ts";
import { memberFigures, planTrafficCharts, trafficProperties } from "./service-traffic.ts";

const NOW_MS = 1_800_000_004_000;
const stepsAgo = (steps: number) => timestampFromMs(NOW_MS - 4000 - steps * 10_000);

function sumOf(...ofNodes: readonly MessageInitShape<typeof Answer>[]) {
  const sum = createTrafficSum(900_000, NOW_MS);
  for (const answer of ofNodes) sum.add(create(Answer, answer));
  return create(Answer, sum.toMessage());
}

test("the figures are those of all nodes together, and so are the percentiles", () => {
  const fast = { answered: 80, durations: [0, 0, 0, 80] };
  const slow = { answered: 15, failed: 3, timeout: 2, durations: [0, 0, 0, 0, 0, 0, 0, 0, 20] };
  const sum = sumOf(
    ...[fast, slow].map((recent) => ({ recent, members: [{ vmName: "web-1", recent, inProgress: 2 }] })),
  );
  assert.deepEqual(
    trafficProperties(sum).filter(([, text]) => text !== ""),
    [
      ["Requests", "100 in the last 5 minutes"],
      ["Failed", "5 (5%): 3 with a server error, 2 timed out"],
      ["Duration", "median 8.1 ms, p90 180 ms, p99 240 ms"],
    ],
  );
  assert.deepEqual(
    sum.members.map((member) => memberFigures.map(([, text]) => text(member))),
    [["100", "5", "0", "0", "180 ms", "4"]],
  );
});

test("charts have rates of the steps that have ended, and only for what the service gets", () => {
  const points = [0, 2].map((steps) => ({ time: stepsAgo(steps), connections: 15 }));
  const { charts } = planTrafficCharts(sumOf({ points }, { points }));
  assert.deepEqual(
    charts.map(({ title, series }) => [title, series[0]?.values.slice(-3)]),
    [["Connections", [0, 3, 0]]],
  );
  assert.deepEqual(planTrafficCharts(sumOf({})).charts, []);
});
