import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Calm, type MemberLoad, planScale, type ScaleInput } from "./plan-scale.ts";

const spec = { min: 1, max: 10, cpuTarget: 50, requestTarget: 0 };

function using(percent: number | undefined, runningMs = 60_000): MemberLoad {
  return { vcpus: 2, runningMs, reading: { vmId: "", cpu: percent && percent / 50, isDisturbed: false, sources: [] } };
}

/** Looks every 10 s for 20 minutes. Returns the changes as `SECOND:COUNT`. */
function changesOf(count: number, inputAt: (second: number) => Partial<ScaleInput>): string[] {
  const changes: string[] = [];
  let state: { count: number; calm: Calm | undefined } = { count, calm: undefined };
  for (let second = 0; second < 1200; second += 10) {
    const usual = { spec, isReleasing: false, isComplete: true, members: [], monotonicMs: 1e6 + second * 1000 };
    const { change, calm } = planScale({ ...usual, ...state, ...inputAt(second) });
    state = { count: change?.count ?? state.count, calm };
    if (change !== undefined) changes.push(`${second}:${change.count}`);
  }
  return changes;
}

describe("a group that scales by CPU", () => {
  const idle = [using(5), using(5), using(5)];
  const cases: readonly [string, number, (second: number) => Partial<ScaleInput>, string[]][] = [
    [
      "grows at once, and not again while new members boot",
      2,
      () => ({ members: [using(90), using(90), using(100, 0)] }),
      ["0:4"],
    ],
    ["stops at its maximum", 2, () => ({ spec: { ...spec, max: 3 }, members: [using(99), using(99)] }), ["0:3"]],
    ["grows with a high target", 1, () => ({ spec: { ...spec, cpuTarget: 95 }, members: [using(99)] }), ["0:2"]],
    ["ignores a load just above its target", 2, () => ({ members: [using(54), using(54)] }), []],
    ["shrinks after 5 minutes", 3, () => ({ members: idle }), ["300:1"]],
    [
      "waits again after a peak",
      3,
      (second) => ({ members: second === 200 ? [using(60), using(60)] : idle }),
      ["510:1"],
    ],
    [
      "follows a load that falls in steps",
      3,
      (second) => ({ members: second <= 20 ? [using(80)] : idle }),
      ["300:2", "320:1"],
    ],
    ["grows during a release", 1, () => ({ isReleasing: true, members: [using(90)] }), ["0:2"]],
    ["does not shrink during a release", 3, (second) => ({ isReleasing: second < 400, members: idle }), ["700:1"]],
    ["keeps its count without figures", 3, () => ({ members: [using(undefined)] }), []],
    ["keeps a member for each one without figures", 4, () => ({ members: [...idle, using(undefined)] }), ["300:2"]],
    [
      "does not shrink while its other target has no figures",
      3,
      () => ({ spec: { ...spec, requestTarget: 5 }, members: idle }),
      [],
    ],
    ["does not count a time in which nobody looked", 3, (second) => ({ members: idle, monotonicMs: second * 1e5 }), []],
  ];
  for (const [name, count, inputAt, expected] of cases)
    test(name, () => assert.deepEqual(changesOf(count, inputAt), expected));
});
