import assert from "node:assert/strict";
import { test } from "node:test";
import { RECENT_TRAFFIC_MS } from "#model/network/traffic.ts";
import { findEpisode, isLasting } from "./find-failing-requests.ts";

/** @param texts for each node, its steps from old to new, such as "0/10 3/10" for failures and requests */
function lasts(...texts: string[]): boolean {
  const ofNodes = texts.map((text) => {
    const steps = text
      .trim()
      .split(" ")
      .toReversed()
      .map((step) => step.split("/").map(Number));
    return { failures: steps.map(([count = 0]) => count), requests: steps.map(([, count = 0]) => count) };
  });
  const episode = findEpisode(ofNodes, RECENT_TRAFFIC_MS);
  return episode !== undefined && isLasting(episode);
}

test("failures last if they go on, or if no good requests have followed them", () => {
  const cases = {
    "all of a busy service": "0/900 900/900 900/900 900/900",
    "a tenth": "0/100 10/100 9/100 11/100",
    "a tenth of a quiet service": "1/2 0/2 0/2 0/2 0/2 ".repeat(6),
    "one request each minute": "1/1 0/0 0/0 0/0 0/0 0/0 ".repeat(5),
    "the last requests that anybody has sent": "64/64 0/0 0/0 0/0",
  };
  for (const [name, steps] of Object.entries(cases)) assert.ok(lasts(steps), name);
});

test("single failures, a small share and failures that have ended do not last", () => {
  const cases = {
    "one request": "1/1 0/0 0/0 0/0",
    "four requests": "2/2 2/2 0/0 0/0",
    "a hundredth": "1/100 ".repeat(30),
    "they have just begun": "0/50 50/50 50/50",
    "a moment": "0/100 30/100 0/100 0/100",
    "an outage, and then a few good requests": `${"100/100 ".repeat(20)}0/3`,
    "an outage, and then the usual few failures": `${"900/900 ".repeat(20)}1/900`,
    "over five minutes ago": `64/64 ${"0/0 ".repeat(30)}`,
  };
  for (const [name, steps] of Object.entries(cases)) assert.ok(!lasts(steps), name);
});

test("the requests of all nodes count together", () => {
  assert.ok(lasts("1/1 1/1 1/1", "1/1 1/1 1/1"));
  assert.ok(!lasts("2/2 2/2 2/2", "0/900 0/900 0/900"));
});
