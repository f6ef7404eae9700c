import assert from "node:assert/strict";
import { test } from "node:test";
import { createTurns } from "#base/turns.ts";
import { FORMER_SERVER_MS, type ServerPart } from "#model/cluster/consensus.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ConsensusMember } from "#store/kv/consensus.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { createCacheScene } from "#test/support/cache-scene.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { isServer } from "../access/node-rights.ts";
import { createVotersReconciler, planServerParts } from "./voters-reconciler.ts";

test("a new member that never starts does not block others, also if nobody knows its node", async () => {
  await using scene = createCacheScene();
  const clock = createManualClock();
  const own = { id: "1", name: "own", peerUrl: "", learner: false, connected: true, own: true, leader: true };
  const learner = { id: "2", name: "", peerUrl: "https://gone:7002", learner: true, connected: false };
  let members: readonly ConsensusMember[] = [own, { ...learner, own: false, leader: false }];
  const reconciler = createVotersReconciler({
    consensus: {
      members: async () => members,
      remove: async (memberId) => void (members = members.filter(({ id }) => id !== memberId)),
      add: () => assert.fail("there is no other node"),
      promote: () => assert.fail("it has not started"),
    },
    servers: createServerRepository(scene.store),
    takeLeadership: async () => {},
    clock,
    telemetry: scene.telemetry,
  });
  const cache = await scene.openCache();
  const term = await takeOffice(scene.store);
  const turns = createTurns(clock);
  const decide = () =>
    reconciler.reconcile({ term, view: () => cache.snapshot(), vmIds: undefined, nodesChanged: true, turns });
  await decide();
  await clock.advance(60_000);
  await decide();
  assert.equal(members.length, 2, "it may still start");
  await clock.advance(300_000);
  await decide();
  assert.deepEqual(members, [own]);
});

test("a server that was given up while the clock was ahead loses its rights after the usual time", () => {
  const viewOf = (value: ServerPart) =>
    ({ serverParts: new Map([["b", { value }]]), registrations: new Map([["b", {}]]) }) as unknown as StoreView;
  const stored = { nodeId: "b", invitation: undefined, changeTimeMs: 30 * 86_400_000 };
  const [corrected = stored] = planServerParts(viewOf(stored), [], 0).changed;
  assert.equal(isServer(viewOf(corrected), "b", FORMER_SERVER_MS), false);
});
