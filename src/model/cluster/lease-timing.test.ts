import assert from "node:assert/strict";
import { test } from "node:test";
import { planFenceDeadline } from "./fencing.ts";
import { electionTimers, heartbeatTiming, LEASE_TTL_MS, longestElectionMs, longestRecoveryMs } from "./lease-timing.ts";

for (const [name, timers] of Object.entries(electionTimers)) {
  test(`the longest election ends before healthy nodes must end their guests (timers: ${name})`, () => {
    const gapMs = heartbeatTiming.intervalMs + longestElectionMs(timers) + longestRecoveryMs();
    const deadlineMs = planFenceDeadline({ sentUptimeMs: 0, ttlMs: LEASE_TTL_MS });
    assert.ok(gapMs < deadlineMs, `no heartbeat for ${gapMs} ms, but guests end after ${deadlineMs} ms`);
  });
}

test("a heartbeat that is lost with the leader has timed out before the longest election ends", () => {
  assert.ok(heartbeatTiming.timeoutMs <= longestElectionMs(electionTimers.withPeers));
});
