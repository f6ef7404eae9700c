import assert from "node:assert/strict";
import { test } from "node:test";
import { timeAgo, timeFor } from "./relative-time.ts";

test("relative times change in steps, and small differences of clocks do not show", () => {
  const now = 1_000_000_000;
  const agoTexts = [-5, 0, 9, 47, 90, 7_200, 3 * 86_400].map((seconds) => timeAgo(now - seconds * 1_000, now));
  assert.deepEqual(agoTexts, ["just now", "just now", "just now", "40 s ago", "1 min ago", "2 h ago", "3 days ago"]);
  assert.equal(timeAgo(now + 300_000, now), "in 5 min");
  assert.equal(timeFor(now - 3_600_000, now), "for 1 h");
  assert.equal(timeFor(now + 1_000, now), "for a few seconds");
  assert.equal(timeFor(now + 3_600_000, now), "since a time in the future");
});
