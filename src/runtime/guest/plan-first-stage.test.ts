import assert from "node:assert/strict";
import { test } from "node:test";
import { planFirstStage } from "./plan-first-stage.ts";
import type { GuestPlan, ProgramPlan } from "./plan-format.ts";

/** The web server waits for the migration, and that for the database. The numbers are their versions. */
function planOf(db: number, migrate: number, web: number): GuestPlan {
  const programs: Partial<ProgramPlan>[] = [
    { name: "db", id: `db${db}`, after: [] },
    { name: "migrate", id: `migrate${migrate}`, after: [{ program: "db", state: "ready" }] },
    { name: "web", id: `web${web}`, after: [{ program: "migrate", state: "completed" }] },
  ];
  const plan: Partial<GuestPlan> = { programs: programs as ProgramPlan[], cleanUp: [["prune"]] };
  return plan as GuestPlan;
}

test("a new migration runs first, beside the old web server, and nothing is cleaned up yet", () => {
  const { plan, awaited } = planFirstStage(planOf(1, 1, 1), planOf(1, 2, 2)) ?? assert.fail();
  const ids = [plan.programs, awaited].map((programs) => programs.map(({ id }) => id));
  assert.deepEqual([ids, plan.cleanUp], [[["db1", "migrate2", "web1"], ["migrate2"]], []]);
});

test("a migration does not run ahead of its new database, or again for a new web server", () => {
  assert.equal(planFirstStage(planOf(1, 1, 1), planOf(2, 2, 2)), undefined);
  assert.equal(planFirstStage(planOf(1, 1, 1), planOf(1, 1, 2)), undefined);
});
