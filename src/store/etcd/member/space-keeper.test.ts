import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import type { MemberStatus } from "../../kv/key-value-store.ts";
import { createSpaceKeeper } from "./space-keeper.ts";

/** Members "1", "2" … of one cluster, each with its own keeper; those in `full` have raised the alarm. */
function aCluster({ full, leader, dead = [] }: { full: string[]; leader: string; dead?: readonly string[] }) {
  const clock = createManualClock();
  const alarms = new Set(full);
  const done: string[] = [];
  let leaderId = leader;
  const ids = ["1", "2", "3"].filter((id) => !dead.includes(id));
  const keepers = ids.map((memberId) =>
    createSpaceKeeper({
      limitBytes: 4_000,
      clock,
      tasks: strictTasks(),
      takeTurn: () => assert.fail("a full store grants no lock"),
      logger: createMemoryTelemetry().logger,
      maintenance: {
        status: async () =>
          ({
            memberId,
            leaderId,
            alarms: alarms.size > 0 ? ["NOSPACE"] : [],
            databaseSizeBytes: 0n,
          }) as unknown as MemberStatus,
        fullMembers: async () => [...alarms],
        async recoverSpace(memberIds) {
          assert.notEqual(memberId, leaderId, "a leader that stands still stops everybody");
          done.push(memberId);
          for (const id of memberIds) alarms.delete(id);
        },
      },
      async handOverLeadership() {
        leaderId = ids.find((id) => id !== memberId) ?? memberId;
      },
    }),
  );
  for (const keeper of keepers) keeper.start();
  return { clock, alarms, done, stop: () => Promise.all(keepers.map((keeper) => keeper.stop())) };
}

test("space is freed on one full member after the other, and the leader hands over first", async () => {
  const cluster = aCluster({ full: ["1", "2", "3"], leader: "1" });
  await cluster.clock.advance(60_000);
  assert.deepEqual(cluster.done, ["2", "3", "1"]);
  assert.equal(cluster.alarms.size, 0);
  await cluster.stop();
});

/** A member whose file consists mostly of free pages. `cleared` has the alarms that each defragmentation has cleared. */
function aLargeMember(sizeBytes: bigint, canBeSpared: boolean) {
  const clock = createManualClock();
  const status = { memberId: "1", leaderId: "2", alarms: [], databaseSizeBytes: sizeBytes, databaseInUseBytes: 1_000n };
  const cleared: (readonly string[])[] = [];
  const keeper = createSpaceKeeper({
    limitBytes: 4_000,
    clock,
    tasks: strictTasks(),
    async takeTurn(work) {
      if (canBeSpared) await work();
      return canBeSpared;
    },
    logger: createMemoryTelemetry().logger,
    maintenance: {
      status: async () => status as unknown as MemberStatus,
      fullMembers: async () => [],
      async recoverSpace(memberIds) {
        cleared.push(memberIds);
        status.databaseSizeBytes = 1_000n;
      },
    },
    handOverLeadership: () => assert.fail("it does not lead"),
  });
  keeper.start();
  return { clock, status, cleared, [Symbol.asyncDispose]: () => keeper.stop() };
}

test("a file of mostly free pages is defragmented before the store is full", async () => {
  await using member = aLargeMember(3_000n, true);
  await member.clock.advance(600_000);
  assert.deepEqual(member.cleared, [[]], "once, and without an alarm to clear");
});

test("a member that the quorum needs is not defragmented until its store is almost full", async () => {
  await using member = aLargeMember(3_000n, false);
  await member.clock.advance(600_000);
  assert.deepEqual(member.cleared, []);
  member.status.databaseSizeBytes = 3_700n;
  await member.clock.advance(10_000);
  assert.deepEqual(member.cleared, [[]]);
});

test("a full member that is down does not prevent new writes to the store", async () => {
  const cluster = aCluster({ full: ["1", "2"], leader: "3", dead: ["1"] });
  await cluster.clock.advance(60_000);
  assert.deepEqual(cluster.done, [], "it may come back");
  await cluster.clock.advance(120_000);
  assert.equal(cluster.alarms.size, 0);
  await cluster.stop();
});
