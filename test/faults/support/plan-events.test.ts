import assert from "node:assert/strict";
import { test } from "node:test";
import { EVENTS_DURING_RELEASE, GOOD_RELEASE, LOSSES, OTHER_EVENTS, planEvents, ROLES } from "./plan-events.ts";

const KINDS = [...LOSSES, ...Object.keys(OTHER_EVENTS), GOOD_RELEASE];
const plans = Array.from({ length: 300 }, (_, seed) => planEvents(seed, 1));
const lossesOf = (plan: (typeof plans)[number]) => plan.filter(({ kind }) => LOSSES.some((loss) => loss === kind));

test("a seed repeats its plan, and further rounds continue it in another order", () => {
  const twice = planEvents(7, 2);
  assert.deepEqual(twice.slice(0, KINDS.length), planEvents(7, 1));
  assert.equal(twice.length, 2 * KINDS.length);
  assert.notDeepEqual(twice.slice(KINDS.length), planEvents(7, 1));
});

test("every round has each kind of event once, and loses a node in each role", () => {
  for (const plan of plans) {
    assert.deepEqual(plan.map(({ kind }) => kind).toSorted(), KINDS.toSorted());
    assert.deepEqual(new Set(lossesOf(plan).map(({ role }) => role)), new Set(ROLES));
  }
});

test("over many seeds, each kind comes first, and each loss meets each role", () => {
  assert.deepEqual(new Set(plans.map(([first]) => first?.kind)), new Set(KINDS));
  const pairs = new Set(plans.flatMap(lossesOf).map(({ kind, role }) => `${role} ${kind}`));
  assert.equal(pairs.size, LOSSES.length * ROLES.length);
});

test("a good release goes on during other events, and no release has to wait for it", () => {
  for (const plan of plans) {
    const next = plan.findIndex(({ kind }) => kind === GOOD_RELEASE) + 1;
    const following = plan.slice(next, next + EVENTS_DURING_RELEASE).map(({ kind }) => kind);
    assert.equal(following.length, EVENTS_DURING_RELEASE);
    assert.ok(!following.includes("a bad release goes back"));
  }
});
