import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { SETS } from "../test/job.ts";
import { planRun, type RunPlan } from "./plan-run.ts";

const request = { commit: "abc", seed: 7, names: [] };

describe("the plan of a long run", () => {
  it("has every set once in any five runs in a row, whatever their seeds", () => {
    const runs: RunPlan[] = [];
    for (const seed of [3, 3, 0, 11, 4, 9, 9, 1, 0, 2, 5, 8]) runs.push(planRun({ ...request, seed }, runs));
    for (let first = 0; first + SETS.length <= runs.length; first++) {
      const names = runs.slice(first, first + SETS.length).map((run) => run.names.join(" "));
      assert.deepEqual(names.toSorted(), SETS.map((set) => `long ${set}`).toSorted());
    }
  });

  it("lets the seed choose the set in a new checkout", () => {
    assert.deepEqual(
      SETS.map((_, seed) => planRun({ ...request, seed }, []).names[1]),
      SETS,
    );
  });

  it("takes the set that is named, which then waits longest", () => {
    const named = planRun({ ...request, set: "backends" }, []);
    assert.deepEqual(named, { commit: "abc", seed: 7, names: ["long", "backends"] });
    for (const seed of SETS.keys()) assert.notEqual(planRun({ ...request, seed }, [named]).names[1], "backends");
  });

  it("has only the files that are named", () => {
    assert.deepEqual(planRun({ ...request, names: ["test/web"] }, []).names, ["test/web"]);
  });
});
