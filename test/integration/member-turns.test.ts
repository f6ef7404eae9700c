/** When a member of a service may be stopped, and how. The tests give the nodes' reports and the leader's verdicts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { planAssignments } from "#model/vm/vm-assignments.ts";
import { GUEST_SENT } from "#model/vm/vm-migration.ts";
import { prepareShop } from "#test/support/network-api.ts";
import { aPlacement, primaryAssignment } from "#test/support/placement-fixtures.ts";

test("a member stays in its service while its guest is between two nodes", async (context) => {
  const { succeed, run } = await prepareShop(context);
  await succeed("service create web --network shop --select app=web --port 80");
  await run("web-1", "node-1", { state: "paused", reason: GUEST_SENT });
  assert.match(await succeed("service list"), /1 of 1/);
  await run("web-1", "node-1", { state: "paused", reason: "disk_full" });
  assert.match(await succeed("service list"), /0 of 1/);
});

test("a VM that leaves a drained node is not killed because its last restart was forced", async (context) => {
  const { succeed, vmOf } = await prepareShop(context);
  async function isKilledAfter(verb: string) {
    await succeed(`vm ${verb} db --force`);
    const { intent } = vmOf("db");
    const placement = aPlacement({ vmId: intent.id, nodeId: "node-2", isLeaving: true });
    return planAssignments(intent, placement, new Map([["node-2", primaryAssignment(intent)]])).get("node-2")?.force;
  }
  assert.equal(await isKilledAfter("restart"), false);
  assert.equal(await isKilledAfter("delete"), true);
});
