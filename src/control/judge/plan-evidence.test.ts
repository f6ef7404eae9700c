import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { EvidenceSchema, Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import { bucketOfDuration, type MemberReading, sumCounts } from "#model/group/request-counts.ts";
import { JUDGE_INTERVAL_MS, planEvidence } from "./plan-evidence.ts";

/** One old and one new member share these in each round. */
const REQUESTS = 100;
/** These are the numbers of rounds. The old member is away from the beginning of the outage until it returns. */
const OUTAGE_BEGINS = 3;
const OLD_RETURNS = 33;
const OUTAGE_ENDS = 63;
const LAST_ROUND = 80;

interface Story {
  /** This share of the requests waits for the database. */
  readonly hanging: number;
  /** They fail after so many rounds. */
  readonly timeoutRounds: number;
  /** From the return of the old member on, only the new one has this fault. */
  readonly fault?: "hangs" | "fails";
}

function createMember({ timeoutRounds }: Story) {
  let waiting: { readonly round: number; readonly count: number }[] = [];
  return (round: number, requests: number, shares: { hanging: number; failing: number }): MemberReading => {
    const counts = sumCounts([]);
    function end(count: number, failures: number, durationMs: number): void {
      const bucket = bucketOfDuration(durationMs);
      counts.requests += count;
      counts.failures += failures;
      counts.durationSumMs += count * durationMs;
      counts.durations[bucket] = (counts.durations[bucket] ?? 0) + count;
    }
    const isLate = (since: number): boolean => round - since >= timeoutRounds;
    const ended = waiting.filter((each) => isLate(each.round) || shares.hanging === 0);
    for (const { round: since, count } of ended)
      end(count, isLate(since) ? count : 0, (round - since) * JUDGE_INTERVAL_MS);
    waiting = [...waiting.filter((each) => !ended.includes(each)), { round, count: requests * shares.hanging }];
    end(requests * (1 - shares.hanging), requests * shares.failing, 20);
    const source = {
      source: "edge",
      requestsPerSecond: 0,
      waiting: waiting.reduce((sum, { count }) => sum + count, 0),
    };
    return { vmId: "vm", isDisturbed: false, sources: [{ ...counts, ...source }] };
  };
}

/** Returns the round in which the new version is found worse, and why. */
function findRejection(story: Story): { readonly round: number; readonly message: string } | undefined {
  const [young, old] = [createMember(story), createMember(story)];
  let evidence = create(EvidenceSchema);
  for (let round = 0; round <= LAST_ROUND; round++) {
    const isAlone = round >= OUTAGE_BEGINS && round < OLD_RETURNS;
    const fault = round >= OLD_RETURNS ? story.fault : undefined;
    const isOutage = round >= OUTAGE_BEGINS && round < OUTAGE_ENDS && fault === undefined;
    const shared = { hanging: isOutage ? story.hanging : 0, failing: 0 };
    const own = { ...shared, ...(fault === "hangs" && { hanging: 1 }), ...(fault === "fails" && { failing: 0.2 }) };
    // The leader sees the old member serve at the end of a round, in which the new one has still got everything.
    const oldRequests = isAlone || round === OLD_RETURNS ? 0 : REQUESTS / 2;
    const newMembers = [young(round, REQUESTS - oldRequests, own)];
    const oldMembers = isAlone ? [] : [old(round, oldRequests, shared)];
    evidence = planEvidence(evidence, { newMembers, oldMembers }, { newName: "version 2", oldName: "version 1" });
    if (evidence.verdict === Verdict.MORE_ERRORS || evidence.verdict === Verdict.SLOWER)
      return { round, message: evidence.message };
  }
  return undefined;
}

describe("when the first old member returns", () => {
  for (const hanging of [1, 0.2]) {
    for (const timeoutRounds of [3, 6, 30, Infinity]) {
      const outage = `${100 * hanging} % of the requests wait for up to ${timeoutRounds} rounds`;

      test(`in an outage in which ${outage}, a good version stays`, () => {
        assert.equal(findRejection({ hanging, timeoutRounds }), undefined);
      });

      test(`after an outage in which ${outage}, a bad version is still found`, () => {
        for (const fault of ["hangs", "fails"] as const) {
          const { round = Infinity } = findRejection({ hanging, timeoutRounds, fault }) ?? {};
          assert.ok(round <= OLD_RETURNS + 6, `a version that ${fault} is found in round ${round}`);
        }
      });
    }
  }
});
