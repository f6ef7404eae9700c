import assert from "node:assert/strict";
import { test } from "node:test";
import { findEndedGuests, type StartedRelease } from "./ended-guests.ts";

test("only an outage of its own node, a release, a user or the end of a job explains the end of a guest", () => {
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
    exit(35, "vm-1", "killed"),
    exit(55, "roamer", "killed"),
    JSON.stringify({ time: new Date(22_000), "blixard.vm.name": "web-v1-b" }),
    exit(29, "web-v1-b", "shutdown"),
  ];
  const others = [
    exit(21, "db", "fenced"),
    exit(33, "web-v1-a", "completed"),
    exit(34, "web-v2-b", "liveness_failed"),
    exit(36, "vm-1", "fenced"),
    exit(56, "db", "killed"),
  ];
  const outages = [
    { nodeId: "node-1", startTimeMs: 10_000, endTimeMs: 20_000 },
    { nodeId: "node-2", startTimeMs: 20_000, endTimeMs: 40_000 },
    { nodeId: "node-1", vm: "roamer", startTimeMs: 50_000, endTimeMs: 60_000 },
  ];
  const releases: StartedRelease[] = [{ version: 2, kind: "bad", startTimeMs: 30_000 }];
  const log = [...explained, ...others].join("\n");
  assert.deepEqual(findEndedGuests([{ nodeId: "node-1", log }], outages, releases), [
    "1970-01-01T00:00:21.000Z db on node-1: fenced",
    "1970-01-01T00:00:33.000Z web-v1-a on node-1: completed",
    "1970-01-01T00:00:34.000Z web-v2-b on node-1: liveness_failed",
    "1970-01-01T00:00:36.000Z vm-1 on node-1: fenced",
    "1970-01-01T00:00:56.000Z db on node-1: killed",
  ]);
});
