import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberReading, type RequestCounts, sumCounts } from "#model/group/request-counts.ts";
import { looksAsBefore } from "./looks-as-before.ts";

type Traffic = Partial<Record<"calls" | "queries", RequestCounts>>;

function counts(requests: number, failures = 0, eachMs = 5): RequestCounts {
  return { requests, failures, durations: [requests], durationSumMs: requests * eachMs };
}

function member(traffic: Traffic, isCold = false): readonly MemberReading[] {
  const sources = Object.entries(traffic).map(([source, own]) => {
    return { source, requestsPerSecond: 0, waiting: 0, ...(isCold ? { ...sumCounts([]), cold: own } : own) };
  });
  return [{ vmId: "vm-1", isDisturbed: false, sources }];
}

function clears(ofNew: Traffic, all: readonly MemberReading[], recent = all): boolean {
  return looksAsBefore(member(ofNew, true), { all, recent }, 20_000);
}

test("a worker is cleared when it has begun its work, and fails no more than before", () => {
  const old = member({ queries: counts(300) });
  assert.equal(clears({ queries: counts(25) }, old), true);
  assert.equal(clears({ queries: counts(24) }, old), false);
  assert.equal(clears({ queries: counts(100, 1) }, old), false);
  assert.equal(clears({ queries: counts(100, 1) }, member({ queries: counts(300, 3) })), true);
});

test("nobody waits for traffic that the predecessor had only long ago, or only at its start", () => {
  assert.equal(clears({}, member({ calls: counts(500), queries: counts(5000) }), member({})), true);
  assert.equal(clears({ queries: counts(2) }, member({ queries: counts(400, 3) }, true)), true);
});

test("a service is not cleared if its requests are slower, or make many more queries", () => {
  const old = member({ calls: counts(120), queries: counts(360) });
  assert.equal(clears({ calls: counts(40, 0, 20), queries: counts(150) }, old), true);
  assert.equal(clears({ calls: counts(40, 0, 200), queries: counts(120) }, old), false);
  assert.equal(clears({ calls: counts(40, 0, 20), queries: counts(1600) }, old), false);
});
