import assert from "node:assert/strict";
import { test } from "node:test";
import { aDiskSet, diskSetId } from "#test/support/placement-fixtures.ts";
import {
  type DiskSet,
  type DiskSetState,
  diskSetStates,
  enterDiskState,
  expireWithOwner,
  isDiskSetId,
  isRestorable,
  newDiskSetId,
  planDeletions,
  purgeDiskSet,
  retireDiskSet,
  type Successor,
} from "./disk-set.ts";

const expiredAt =
  (nowMs: number) =>
  ({ expiry }: DiskSet) =>
    expiry?.state === "kept" ? expiry.timeMs <= nowMs : expiry !== undefined;
const keptUntil = (timeMs: number) => ({ state: "kept", timeMs }) as const;
const NOW = 1000;
const cause = { reason: "something happened", timeMs: NOW };
const proven: Successor = { goodCopies: 2, wantedCopies: 2, isUsable: true };
const unproven: Successor = { ...proven, isUsable: false };
/** Each has its state as its ID. */
const oneOfEach = diskSetStates.filter((state) => state !== "obsolete").map((state) => aDiskSet({ id: state, state }));

function deletedOf(sets: readonly DiskSet[], successor: Successor, nowMs = NOW): readonly string[] {
  return planDeletions(sets, successor, nowMs, expiredAt(nowMs))
    .filter(({ state }) => state === "obsolete")
    .map(({ id }) => id);
}

test("a set enters a state only from those that may come before it", () => {
  const sources: readonly (readonly [Exclude<DiskSetState, "obsolete">, readonly DiskSetState[]])[] = [
    ["receiving", ["current", "older", "found"]],
    ["current", ["receiving", "older", "differing", "found"]],
    ["older", ["current"]],
    ["differing", ["current"]],
    ["found", ["current", "older", "differing", "abandoned", "obsolete"]],
    ["abandoned", ["receiving"]],
  ];
  for (const [to, allowed] of sources) {
    for (const from of diskSetStates) {
      const enter = () => enterDiskState(aDiskSet({ state: from }), to, cause);
      if (allowed.includes(from)) assert.deepEqual(enter(), aDiskSet({ state: to, ...cause }));
      else assert.throws(enter, { code: "INTERNAL" }, `from ${from} to ${to}`);
    }
  }
});

test("a user can go back to a retired set only if it was complete", () => {
  const receiving = aDiskSet({ state: "receiving", hasData: false });
  const complete = enterDiskState(receiving, "current", cause);
  assert.ok(complete.hasData);
  assert.ok(isRestorable(retireDiskSet(complete, cause)));
  assert.ok(!isRestorable(retireDiskSet(receiving, cause)));
});

test("a set that never became complete is deleted, but time alone deletes no other", () => {
  assert.deepEqual(deletedOf(oneOfEach, unproven, Number.MAX_SAFE_INTEGER), ["abandoned"]);
});

test("an older set is deleted when its successor is usable and has all its copies", () => {
  assert.deepEqual(deletedOf(oneOfEach, { ...proven, goodCopies: 1 }), ["abandoned"]);
  assert.deepEqual(deletedOf(oneOfEach, proven), ["older", "abandoned"]);
});

test("sets expire with their owner, unless they were found or a node still writes to them", () => {
  const sets = expireWithOwner(oneOfEach, keptUntil(NOW));
  assert.deepEqual(deletedOf(sets, unproven, NOW - 1), ["abandoned"]);
  assert.deepEqual(deletedOf(sets, unproven), ["current", "older", "differing", "abandoned"]);
  assert.deepEqual(deletedOf(expireWithOwner(sets, undefined), unproven), ["abandoned"], "the owner is restored");
});

test("a purged set is deleted at once, whatever happens to its owner", () => {
  const purged = oneOfEach.filter(isRestorable).map(purgeDiskSet);
  assert.ok(!purged.some(isRestorable));
  for (const expiry of [undefined, keptUntil(NOW + 1)]) {
    assert.deepEqual(deletedOf(expireWithOwner(purged, expiry), unproven), ["older", "differing", "found"]);
  }
});

test("of many older sets, the first four and the last four stay, and so does each differing or found one", () => {
  const many = (length: number, state: DiskSetState) =>
    Array.from({ length }, (_, index) => aDiskSet({ id: diskSetId(index + 1), state }));
  assert.deepEqual(deletedOf(many(8, "older"), unproven), []);
  assert.deepEqual(deletedOf(many(10, "older"), unproven), [5, 6].map(diskSetId));
  assert.deepEqual(deletedOf([...many(10, "differing"), ...many(10, "found")], proven), []);
});

test("planning the deletions again changes nothing", () => {
  const planned = planDeletions(expireWithOwner(oneOfEach, keptUntil(NOW)), proven, NOW, expiredAt(NOW));
  assert.deepEqual(planDeletions(planned, proven, NOW + 1, expiredAt(NOW + 1)), planned);
});

test("sets that begin at different times get different, valid IDs", () => {
  const ids = Array.from({ length: 1000 }, (_, timeMs) => newDiskSetId("vm-1", timeMs));
  assert.equal(new Set(ids.filter(isDiskSetId)).size, ids.length);
});
