import assert from "node:assert/strict";
import { test } from "node:test";
import { aStoredVm } from "#test/support/stored-vm.ts";
import type { VmStatus } from "../vm/vm.ts";
import { NO_HISTORY, type ObservedMember, observeMembers, type ServingHistory } from "./serving-history.ts";

function serving(name: string, status: Partial<VmStatus> = {}): ObservedMember {
  const vm = aStoredVm(name, { status: { stateTimeMs: 1, ...status } });
  return { vm, phase: "serving", problem: "", deathTimeMs: undefined };
}

/** Returns the outages after the leader has seen these members at these times. */
function outagesAfter(...looks: readonly (readonly [nowMs: number, ...ObservedMember[]])[]) {
  const observe = (known: ServingHistory, [nowMs, ...members]: (typeof looks)[number]) =>
    observeMembers(known, { members, isWanted: true, nowMs });
  return looks.reduce(observe, NO_HISTORY).outages.map((one) => [one.startTimeMs, one.endTimeMs, one.mayBeLonger]);
}

const exitAt = (timeMs: number, cause: "crash" | "host_rebooted") =>
  ({ cause, timeMs, exitCode: undefined, signal: undefined, detail: "" }) as const;

test("a restart that the leader has missed counts with the times of its node", () => {
  const restarted = serving("a", { lastExit: exitAt(200, "crash"), stateTimeMs: 300 });
  assert.deepEqual(outagesAfter([100, serving("a")], [900, restarted], [950, restarted]), [[200, 300, false]]);
  assert.deepEqual(outagesAfter([100, serving("a"), serving("b")], [900, restarted, serving("b")]), []);
});

test("nobody knows when a machine that has rebooted went down", () => {
  const restarted = serving("a", { lastExit: exitAt(200, "host_rebooted"), stateTimeMs: 300 });
  assert.deepEqual(outagesAfter([100, serving("a")], [400, restarted]), [[200, 300, true]]);
});

test("a VM that has run for long ends an outage only when a label or another check lets it serve", () => {
  assert.deepEqual(outagesAfter([100, serving("a")], [200], [900, serving("b", { stateTimeMs: 500 })]), [
    [200, 900, false],
  ]);
  const failing = { ...serving("a"), phase: "unhealthy" } as const;
  assert.deepEqual(outagesAfter([100, serving("a")], [200, failing], [900, serving("a")]), [[200, 900, false]]);
});

test("an outage counts from the first of several exits that the leader has missed", () => {
  const earlierExits = [exitAt(200, "crash"), exitAt(50, "crash")];
  const before = serving("a", { lastExit: exitAt(50, "crash") });
  const after = serving("a", { lastExit: exitAt(700, "crash"), earlierExits, stateTimeMs: 800 });
  const known = observeMembers(NO_HISTORY, { members: [before], isWanted: true, nowMs: 100 });
  const { outages } = observeMembers(known, { members: [after], isWanted: true, nowMs: 900 });
  assert.partialDeepStrictEqual(outages, [{ startTimeMs: 200, endTimeMs: 800, mayBeShorter: true }]);
});

test("after a time without a leader, a lost member counts from its beginning, and one that a user has deleted does not", () => {
  const known = observeMembers(NO_HISTORY, { members: [serving("a")], isWanted: true, nowMs: 100 });
  const startAfter = (member: ObservedMember) =>
    observeMembers(known, { members: [member], isWanted: true, nowMs: 900, unwatchedSinceMs: 200 }).outages.map(
      ({ startTimeMs, mayBeShorter }) => [startTimeMs, mayBeShorter],
    );
  const lost = serving("a", { state: "lost" });
  assert.deepEqual(startAfter({ ...lost, phase: "lost" }), [[200, true]]);
  assert.deepEqual(startAfter({ ...lost, phase: "leaving" }), [[200, true]]);
  assert.deepEqual(startAfter({ ...serving("a"), phase: "leaving" }), [[900, false]]);
});
