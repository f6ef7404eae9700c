/** How the rule judges releases by the calls that nodes read from the traffic. `release-rule.test.ts` has the other sources. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { aGoodReleaseWithDatabase, FIND_ORDERS, FIND_PRODUCT } from "#test/support/simulated-queries.ts";
import { type Behaviour, playRelease, type Queries, type ReleaseStory } from "#test/support/simulated-release.ts";

const random = createSeededRandom(testSeed());
const orders: Queries = { text: FIND_ORDERS, count: 3, eachMs: 1 };
const page: Behaviour = { failing: 0, medianMs: 8, ofRequest: [orders] };
const worker: Behaviour = { failing: 0, medianMs: 0, background: [orders] };
const places = [
  ["beside old members", {}],
  ["after its predecessor", { predecessorSeconds: 120, canarySeconds: 60 }],
] as const;

function play(usual: Behaviour, ofCanary: (second: number) => Partial<Behaviour>, story: Partial<ReleaseStory> = {}) {
  const behave = (member: number, second: number) => (member === 0 ? { ...usual, ...ofCanary(second) } : usual);
  const requestsPerSecond = usual === worker ? 0 : 10;
  return playRelease({ requestsPerSecond, sources: ["calls"], behave, ...story }, random);
}

async function assertRejected(playing: ReturnType<typeof play>, seconds: number, message: RegExp): Promise<void> {
  const { evidence, rejectedAfterSeconds } = await playing;
  assert.ok(rejectedAfterSeconds <= seconds, `after ${rejectedAfterSeconds} s: ${evidence.message}`);
  assert.match(evidence.message, message);
}

async function assertAccepted(playing: ReturnType<typeof play>): Promise<void> {
  const { evidence, rejectedAfterSeconds } = await playing;
  assert.equal(rejectedAfterSeconds, Infinity, evidence.message);
}

for (const [where, story] of places) {
  describe(`a version ${where}`, () => {
    test("is rejected in at most 2 % of 200 good releases, whatever its databases and batches do", async (context) => {
      const aStory = () => aGoodReleaseWithDatabase(random, "predecessorSeconds" in story);
      const results = await Array.fromAsync({ length: 200 }, () => playRelease(aStory(), random));
      const rejected = results.filter(({ rejectedAfterSeconds }) => rejectedAfterSeconds < Infinity);
      context.diagnostic(`${rejected.length} were rejected`);
      assert.ok(rejected.length <= 4, rejected.map(({ evidence }) => evidence.message).join("\n"));
    });

    test("goes back if its pages make 40 queries instead of 3, even if they still take less than 100 ms", async () => {
      const ofRequest = [orders, { text: FIND_PRODUCT, count: 37, eachMs: 0.5 }];
      const message =
        /^version 7 took \d+ ms for a request on average, version 6 \d+ ms; a request makes 40 queries instead of 3, most often `SELECT \* FROM products WHERE id = \?`$/;
      for (const sources of [["calls"], ["edge", "calls"], ["edge", "spans", "calls"]] as const)
        await assertRejected(
          play(page, () => ({ ofRequest }), { ...story, sources }),
          160,
          message,
        );
    });

    test("goes back sooner if those queries make its pages much slower", async () => {
      const ofRequest = [orders, { text: FIND_PRODUCT, count: 37, eachMs: 10 }];
      const message =
        /^version 7 took longer than 100 ms .*; a request makes 40 queries instead of 3, most often .*products/;
      await assertRejected(
        play(page, () => ({ ofRequest }), { ...story, sources: ["edge", "calls"] }),
        80,
        message,
      );
    });

    test("stays if its pages make 40 queries and are no slower", async () => {
      const ofRequest = [{ text: FIND_PRODUCT, count: 40, eachMs: 0.1 }];
      await assertAccepted(play(page, () => ({ ofRequest }), story));
    });

    test("stays if its cache fills for minutes, or a batch runs beside its pages", async () => {
      const misses = (second: number) => ({ text: FIND_PRODUCT, count: 37 * Math.exp(-second / 240), eachMs: 0.5 });
      await assertAccepted(play(page, (second) => ({ ofRequest: [orders, misses(second)] }), story));
      const background = [{ text: FIND_PRODUCT, count: 400, eachMs: 2 }];
      await assertAccepted(play(page, () => ({ medianMs: 20, background }), story));
    });

    test("goes back if one slow query delays its pages, and the message names that", async () => {
      const ofRequest = [orders, { text: "SELECT count(*) FROM events", count: 1, eachMs: 400 }];
      const message =
        /; the queries of a request take 40\d ms instead of 3 ms, above all `SELECT count\(\*\) FROM events`$/;
      await assertRejected(
        play(page, () => ({ ofRequest }), story),
        80,
        message,
      );
    });

    test("goes back if it fails the requests of other VMs, without a route or an SDK", async () => {
      await assertRejected(
        play(page, () => ({ failing: 0.3 }), story),
        80,
        /^version 7 failed \d+ of \d+ requests/,
      );
    });

    for (const errorCode of ["42703", "23502"]) {
      test(`goes back if it is a worker whose statement fails with ${errorCode}`, async () => {
        const background = [orders, { text: "UPDATE jobs SET done = ?", count: 1, eachMs: 1, failing: 1, errorCode }];
        const message = new RegExp(
          `^version 7 failed \\d+ of \\d+ queries, version 6 none of \\d+; the database answered \`UPDATE jobs SET done = \\?\` with error ${errorCode}$`,
        );
        await assertRejected(
          play(worker, () => ({ background }), story),
          80,
          message,
        );
      });
    }

    test("stays if it is a worker that runs slow queries, or whose database is away", async () => {
      const slow = [{ ...orders, eachMs: 5000 }];
      await assertAccepted(play(worker, () => ({ background: slow }), story));
      await assertAccepted(
        play(worker, () => ({ background: [{ ...orders, failing: 1, errorCode: "57P03" }] }), story),
      );
    });

    test("stays if it refuses the few requests of other VMs while it starts", async () => {
      const starting = (second: number) => ({ failing: second < 25 ? 1 : 0 });
      await assertAccepted(play(page, starting, { ...story, requestsPerSecond: 0.3 }));
    });
  });
}

test("a worker that fails all of its few queries does not pass for want of traffic", async () => {
  const everyHalfMinute = (member: number, second: number): Behaviour => ({
    ...worker,
    background: second % 30 === 0 ? [{ ...orders, count: 1, failing: member === 0 ? 1 : 0, errorCode: "42601" }] : [],
  });
  const story = { behave: everyHalfMinute, canarySeconds: 120 };
  await assertRejected(
    play(worker, () => ({}), story),
    900,
    /failed (\d+) of \1 queries.* with error 42601$/,
  );
});

test("requests that a route has counted are not judged a second time", async () => {
  const { evidence } = await play(page, () => ({}), { sources: ["edge", "calls"] });
  const edge = evidence.sources.find(({ source }) => source === "edge");
  assert.equal(evidence.verdict, Verdict.NOT_WORSE);
  assert.match(evidence.message, new RegExp(`^version 7 failed none of ${edge?.newTotal?.requests} requests`));
});
