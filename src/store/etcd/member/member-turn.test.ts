import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { takeOffice } from "#test/support/take-office.ts";
import type { ConsensusMember } from "../../kv/consensus.ts";
import { createLeadership } from "../../writes/leadership.ts";
import { createMemberTurns, RESTART_ROLE } from "./member-turn.ts";

/** @param members a letter for each: `v` a voter, `d` a voter that is down, `l` a learner */
async function takeTurns(members: string, nodeIds: readonly string[]): Promise<readonly string[]> {
  const clock = createManualClock();
  const store = createMemoryKeyValueStore({ clock });
  const common = { store, clock, random: () => 0, logger: createMemoryTelemetry().logger, role: RESTART_ROLE };
  // The leader of the control loops has another role, so it neither delays a turn nor loses its term.
  const term = await takeOffice(store);
  const known = members
    .split("")
    .map((kind) => ({ learner: kind === "l", connected: kind !== "d" }) as ConsensusMember);
  const events: string[] = [];
  const turns = nodeIds.map((nodeId) =>
    createMemberTurns({
      consensus: { members: async () => known },
      createLock: () => createLeadership({ ...common, nodeId, instanceId: nodeId, tasks: strictTasks() }),
      clock,
    })(async () => {
      events.push("stops");
      await clock.delay(2_000);
      events.push("serves");
    }, new AbortController().signal),
  );
  await clock.advance(20_000);
  await Promise.all(turns);
  assert.equal((await store.get(term.key))?.createRevision, term.createRevision);
  await store.close();
  return events;
}

test("members that restart or defragment do so one after the other", async () => {
  assert.deepEqual(await takeTurns("vvv", ["one", "two"]), ["stops", "serves", "stops", "serves"]);
});

test("no member restarts or defragments while a voter is down or being replaced", async () => {
  for (const members of ["vvd", "vvvvd", "vvvl", "vvvv", "vv"]) {
    assert.deepEqual(await takeTurns(members, ["one"]), [], members);
  }
});
