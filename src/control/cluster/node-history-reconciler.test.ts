import assert from "node:assert/strict";
import { test } from "node:test";
import { createTurns } from "#base/turns.ts";
import type { MemberInvitation } from "#model/cluster/consensus.ts";
import { serverPartKey } from "#store/kv/keys.ts";
import { serverPartCodec } from "#store/records/codecs.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createCacheScene } from "#test/support/cache-scene.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { createNodeHistoryReconciler } from "./node-history-reconciler.ts";

test("a server that restarts keeps its role in its history, and loses it only with its member", async () => {
  await using scene = createCacheScene();
  const { store } = scene;
  const [cache, term, clock] = [await scene.openCache(), await takeOffice(store), createSystemClock()];
  const nodes = createNodeRepository(store);
  const reconciler = createNodeHistoryReconciler(nodes, clock);
  const pass = { term, view: () => cache.snapshot(), vmIds: undefined, nodesChanged: true, turns: createTurns(clock) };

  async function setMember(invitation: MemberInvitation | undefined): Promise<void> {
    const part = { nodeId: "node-1", invitation, changeTimeMs: 0 };
    await store.transact({ compare: [], success: [putRecord(serverPartKey("node-1"), serverPartCodec, part)] });
  }

  /** Returns the kinds of all events afterwards, the oldest first. */
  async function register(server: boolean, startTimeMs: number): Promise<readonly string[] | undefined> {
    await nodes.register({ registration: aRegistration({ server, startTimeMs }), instanceId: "a", leaseTtlMs: 60_000 });
    await cache.waitForRevision(store.revision);
    await reconciler.reconcile(pass);
    await cache.waitForRevision(store.revision);
    const events = cache.snapshot().nodeHistories.get("node-1")?.value.events;
    return events?.map(({ kind }) => kind).toReversed();
  }

  await register(false, 1);
  await setMember({ memberId: "a1", peerUrl: "https://node-1:7002", members: [] });
  assert.deepEqual(await register(false, 1), ["joined"]);
  await register(true, 1);
  await register(false, 2);
  assert.deepEqual(await register(true, 2), ["joined", "became_server", "restarted"]);
  await setMember(undefined);
  assert.deepEqual(await register(false, 2), ["joined", "became_server", "restarted", "became_agent"]);
});
