import assert from "node:assert/strict";
import { test } from "node:test";
import { olderUsage, recentUsage } from "#model/usage.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryHistory } from "#test/support/memory-history.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createServiceTallies, trafficOf } from "./service-tallies.ts";
import { spread } from "./traffic-chart.ts";
import { TrafficRing } from "./traffic-ring.ts";

test("what was counted while no daemon ran is spread over that time, and none of it is lost", () => {
  const ofSteps = Map.groupBy(spread(40_003, 0, 39_999), ({ timeMs }) => Math.floor((timeMs - 1) / 10_000));
  const sums = [...ofSteps.values()].map((parts) => parts.reduce((sum, { part }) => sum + part, 0));
  assert.deepEqual(sums, [10_000, 10_001, 10_001, 10_001]);
  assert.deepEqual(spread(7, 5000, 5000), [{ timeMs: 5000, part: 7 }]);
});

test("the chart that version 0.1.0 has saved goes on after the upgrade, with each request once", async () => {
  const [clock, telemetry] = [createManualClock(), createMemoryTelemetry()];
  const rings = [new TrafficRing(recentUsage), new TrafficRing(olderUsage)];
  for (let ageMs = 3_600_000; ageMs > 0; ageMs -= 4000) for (const ring of rings) ring.add(clock.now() - ageMs, 0, 1);
  const { charts } = createMemoryHistory({ clock, telemetry });
  const tallies = createServiceTallies({ metrics: telemetry.metrics, charts, findVm: () => undefined });
  const service = { id: "id", name: "web", project: "shop", members: [], listeners: [], routes: [] };
  tallies.update([service], { id: { totals: {}, rings: rings.map((ring) => ring.save()) } });
  const { points } = await trafficOf(tallies.services.get("id") ?? assert.fail(), 2 * 3_600_000, clock.now());
  assert.equal(
    points.reduce((sum, { answered }) => sum + answered, 0),
    900,
  );
  assert.equal(tallies.save()["id"]?.rings.length, 1, "the next daemon does not add it again");
});
