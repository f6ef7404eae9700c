import assert from "node:assert/strict";
import { test } from "node:test";
import { findEndedGuests, type StartedRelease } from "./ended-guests.ts";
import { findGrowth, type Sample } from "./levels.ts";

/** Two nodes for two hours. The first one has the descriptors that the function returns. */
function sample(descriptorsAt: (minute: number) => number): Sample[] {
  const level = {
    "MiB of the daemon": 100,
    "MiB of other programs": 90,
    processes: 9,
    "KiB of records": 0,
    "KiB in the store": 0,
    "MiB on the disk": 5,
  };
  return Array.from({ length: 120 }, (_, index) => index + 1).flatMap((minute) => [
    { minute, nodeId: "node-1", values: { ...level, descriptors: descriptorsAt(minute) } },
    { minute, nodeId: "node-2", values: { ...level, descriptors: 100 } },
  ]);
}

test("a node that leaks one descriptor in every third minute is found", () => {
  assert.deepEqual(findGrowth(sample((minute) => 100 + minute / 3)), [
    "node-1, descriptors: 120 at first, 135 at the end",
  ]);
});

test("a warm-up and a short peak are no growth", () => {
  assert.deepEqual(findGrowth(sample((minute) => (minute === 119 ? 900 : Math.min(10 * minute, 100)))), []);
});

test("only an outage of its own node, a release or the end of a job explains the end of a guest", () => {
  const exit = (second: number, name: string, cause: string) =>
    JSON.stringify({
      time: new Date(second * 1000),
      event_name: "blixard.vm.exited",
      "blixard.vm.name": name,
      "blixard.vm.exit_cause": cause,
    });
  const explained = [
    exit(15, "db", "fenced"),
    exit(31, "migrate-r2-a", "completed"),
    exit(32, "web-v2-a", "completed"),
  ];
  const others = [exit(21, "db", "fenced"), exit(33, "web-v1-a", "completed"), exit(34, "web-v2-b", "liveness_failed")];
  const outages = [
    { nodeId: "node-1", startTimeMs: 10_000, endTimeMs: 20_000 },
    { nodeId: "node-2", startTimeMs: 20_000, endTimeMs: 40_000 },
  ];
  const releases: StartedRelease[] = [{ version: 2, kind: "bad", startTimeMs: 30_000 }];
  const log = [...explained, ...others].join("\n");
  assert.deepEqual(findEndedGuests([{ nodeId: "node-1", log }], outages, releases), [
    "1970-01-01T00:00:21.000Z db on node-1: fenced",
    "1970-01-01T00:00:33.000Z web-v1-a on node-1: completed",
    "1970-01-01T00:00:34.000Z web-v2-b on node-1: liveness_failed",
  ]);
});
