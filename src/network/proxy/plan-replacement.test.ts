import assert from "node:assert/strict";
import { test } from "node:test";
import {
  planOptionalReplacement,
  planReplacedLimits,
  planReplacement,
  PROTECTED_MS,
  type ReplacedProcess,
} from "./plan-replacement.ts";

const limits = { perProject: 2, total: 4 };
const old = (payer: string, projects: string[], ageMs = 0): ReplacedProcess => ({ payer, projects, ageMs });
const shared = old("shop", ["shop", "blog"]);

test("a project beyond its share ends an idle process, then its own connections, and only then old ones of others", () => {
  const [aged, own, idle] = [old("shop", ["blog"], PROTECTED_MS), old("shop", ["shop"]), old("shop", [])];
  const toEnd = (...replaced: ReplacedProcess[]) => planReplacement(["shop"], replaced, limits)?.toEnd;
  assert.equal(toEnd(own), undefined);
  assert.equal(toEnd(own, idle), idle);
  assert.equal(toEnd(aged, own), own);
  assert.equal(toEnd(aged, shared), aged);
});

test("its change waits rather than end newer connections of others, unless somebody else needs a new process", () => {
  const replaced = [old("shop", ["blog"], PROTECTED_MS - 1), shared];
  assert.equal(planReplacement(["shop"], replaced, limits), undefined);
  for (const payer of ["blog", undefined]) {
    assert.deepEqual(planReplacement(["shop", payer], replaced, limits), { payer, toEnd: undefined });
  }
});

test("a process that only saves time ends no connection, and leaves room for changes", () => {
  const plan = (...payers: string[]) =>
    planOptionalReplacement(
      ["shop"],
      payers.map((payer) => old(payer, [payer])),
      limits,
    );
  assert.deepEqual([plan("blog")?.payer, plan("shop"), plan("blog", "news")], ["shop", undefined, undefined]);
});

test("large processes have lower limits", () => {
  assert.deepEqual(
    [10, 5_000, 1_000_000].map((serverCount) => planReplacedLimits(serverCount).total),
    [128, 20, 8],
  );
  assert.equal(planReplacedLimits(5_000, 1_800).total, 8);
});

test("all projects together have a limit too", () => {
  const replaced = ["a", "b", "c", "d"].map((payer) => old(payer, [payer]));
  assert.equal(planReplacement(["shop"], replaced, limits), undefined);
  assert.equal(planReplacement(["c"], replaced, limits)?.toEnd, replaced[2]);
});
