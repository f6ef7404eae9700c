import assert from "node:assert/strict";
import { test } from "node:test";
import { planFenceDeadline } from "./fencing.ts";
import { type ElectionTimers, electionTimers, heartbeatTiming, LEASE_TTL_MS, STORE_RETRY_MS } from "./lease-timing.ts";

/** Time that the budget allows for one heartbeat through a healthy server. It usually takes milliseconds. */
const ANSWER_MS = 500;

/** Longest time without a serving leader, with one split vote. Source: etcd's raft, with check-quorum and pre-vote. */
function longestElectionMs({ electionMs }: ElectionTimers): number {
  // A leader that can send but not hear keeps its followers quiet, until a whole period has passed without their answers.
  const stepDownMs = 2 * electionMs;
  const roundMs = 2 * electionMs;
  return stepDownMs + 2 * roundMs;
}

/** Longest time from the moment when the store serves again until a node has a confirmed heartbeat. */
function longestRecoveryMs(): number {
  // The heartbeat under way times out just before its answer. The next one first goes to the server that has failed.
  const wastedMs = STORE_RETRY_MS + ANSWER_MS;
  return wastedMs + heartbeatTiming.retryMs + heartbeatTiming.askOthersAfterMs + ANSWER_MS;
}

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
