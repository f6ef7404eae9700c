/**
 * How often and how fast the rule rejects releases, with random traffic. Every limit is so far from the measured rate that
 * the seed does not decide: about 2 of 1,000 good releases are rejected, and 1 of 400 bad ones is found late.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { aGoodRelease, type Behaviour, playRelease, type ReleaseStory } from "#test/support/simulated-release.ts";

const random = createSeededRandom(testSeed());
const usual: Behaviour = { failing: 0.005, medianMs: 20 };

function play(ofCanary: Partial<Behaviour>, story: Partial<ReleaseStory> = {}) {
  const behave = (member: number) => (member === 0 ? { ...usual, ...ofCanary } : usual);
  return playRelease({ requestsPerSecond: 10, sources: ["edge"], behave, ...story }, random);
}

describe("the rule of releases", () => {
  test("rejects at most 2 % of 1,000 good releases, from 0.1 to 100 requests a second", async (context) => {
    const results = await Array.fromAsync({ length: 1000 }, () => playRelease(aGoodRelease(random), random));
    const rejected = results.filter(({ rejectedAfterSeconds }) => rejectedAfterSeconds < Infinity);
    context.diagnostic(`${rejected.length} were rejected`);
    assert.ok(rejected.length <= 20, rejected.map(({ evidence }) => evidence.message).join("\n"));
    const afterWait = rejected.filter(({ rejectedAfterSeconds }) => rejectedAfterSeconds > 360);
    assert.ok(afterWait.length <= 6, `waiting for more requests has rejected ${afterWait.length}`);
  });

  test("rejects at most 2 % of 500 good versions that replace their predecessor in place", async (context) => {
    const story = () => ({ ...aGoodRelease(random, false), canarySeconds: 60, predecessorSeconds: 120 });
    const results = await Array.fromAsync({ length: 500 }, () => playRelease(story(), random));
    const rejected = results.filter(({ rejectedAfterSeconds }) => rejectedAfterSeconds < Infinity);
    context.diagnostic(`${rejected.length} were rejected`);
    assert.ok(rejected.length <= 10, rejected.map(({ evidence }) => evidence.message).join("\n"));
  });

  for (const [where, story] of [
    ["beside old members", { oldMembers: 2 }],
    ["after its predecessor", { predecessorSeconds: 300 }],
  ] as const) {
    test(`${where}, no version with failures that the old one lacks passes for want of traffic`, async () => {
      for (let run = 0; run < 150; run++) {
        const failing = random.pick([1, 0.5, 0.2, 0.05]);
        const behave = (member: number, second: number) => ({
          failing: member === 0 && second >= 20 ? failing : 0,
          medianMs: 20,
        });
        const quiet = { requestsPerSecond: random.pick([0.05, 0.2, 0.5]), canarySeconds: 60, behave };
        const { evidence, rejectedAfterSeconds } = await play({}, { ...quiet, ...story });
        const { failures = 0, requests = 0 } = evidence.sources[0]?.newTotal ?? {};
        const isOutweighed = failures === 0 || (requests >= 100 && failures <= requests / 5);
        assert.ok(rejectedAfterSeconds < Infinity || isOutweighed, evidence.message);
      }
    });
  }

  test("finds errors and slowness by the requests of a predecessor", async () => {
    const inPlace = { predecessorSeconds: 120, canarySeconds: 60 };
    const [failing, slow] = [await play({ failing: 0.3 }, inPlace), await play({ medianMs: 400 }, inPlace)];
    assert.deepEqual([failing.evidence.verdict, failing.rejectedAfterSeconds], [Verdict.MORE_ERRORS, 30]);
    assert.equal(slow.evidence.verdict, Verdict.SLOWER);
  });

  test("a version without one good answer waits, also if the old one has none, and passes after the outage", async () => {
    const outage = (seconds: number): Partial<ReleaseStory> => ({
      requestsPerSecond: 1,
      canarySeconds: 60,
      behave: (_, second) => ({ failing: second < seconds ? 1 : 0, medianMs: 20 }),
    });
    const [endless, short] = [await play({}, outage(Infinity)), await play({}, outage(120))];
    assert.deepEqual([endless.evidence.verdict, endless.rejectedAfterSeconds >= 600], [Verdict.UNPROVED, true]);
    assert.deepEqual([short.second > 120, short.rejectedAfterSeconds], [true, Infinity]);
  });

  for (const source of ["edge", "metrics", "spans"] as const) {
    test(`finds 20 % errors at 10 requests a second within 50 s, by ${source}`, async () => {
      const results = await Array.fromAsync({ length: 200 }, () => play({ failing: 0.2 }, { sources: [source] }));
      const late = results.filter(({ rejectedAfterSeconds }) => rejectedAfterSeconds > 50);
      assert.ok(late.length <= 8, `${late.length} of 200 took longer`);
      for (const { evidence } of results)
        assert.match(evidence.message, /^version 7 failed \d+ of \d+ requests, version 6 (none|one|\d+) of \d+/);
    });
  }

  const faults: readonly [string, Partial<Behaviour>, Partial<ReleaseStory>, number, RegExp][] = [
    ["requests that hang", { hanging: 1 }, {}, 40, /^version 7 left \d+ requests without an answer, version 6 /],
    [
      "slow requests",
      { medianMs: 400 },
      {},
      80,
      /^version 7 took longer than .* for \d+ of \d+ requests, version 6 for /,
    ],
    ["a few very slow requests", { stalling: 0.15 }, {}, 300, /^version 7 (took longer than|left)/],
    ["errors in a short canary time", { failing: 1 }, { canarySeconds: 10 }, 40, /^version 7 failed/],
    ["errors in rare exports", { failing: 1 }, { sources: ["metrics"], exportSeconds: 60 }, 250, /'s metrics$/],
  ];
  for (const [name, fault, story, seconds, message] of faults) {
    test(`finds ${name}`, async () => {
      const behave = (member: number) => ({ failing: 0, medianMs: 1, ...(member === 0 && fault) });
      const { evidence, rejectedAfterSeconds } = await play({}, { behave, requestsPerSecond: 20, ...story });
      assert.ok(rejectedAfterSeconds <= seconds, `after ${rejectedAfterSeconds} s: ${evidence.message}`);
      assert.match(evidence.message, message);
    });
  }

  test("accepts a version that is ten times as slow, and still fast", async () => {
    const { evidence } = await play({}, { behave: (member) => ({ failing: 0, medianMs: member === 0 ? 20 : 2 }) });
    assert.equal(evidence.verdict, Verdict.NOT_WORSE);
  });

  test("says when there is too little traffic, and shows the counts", async () => {
    const { evidence } = await play({ failing: 0 }, { requestsPerSecond: 0.4 });
    assert.equal(evidence.verdict, Verdict.TOO_LITTLE_TRAFFIC);
    assert.match(evidence.message, /^too little traffic to compare: version 7 failed none of \d+/);
    assert.match((await play({}, { sources: [] })).evidence.message, /no request was seen$/);
  });
});
