import assert from "node:assert/strict";
import { test } from "node:test";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { livenessKey, nodeKey } from "#store/kv/keys.ts";
import { nodeCodec } from "#store/records/codecs.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { endGuestLeases } from "./end-guest-leases.ts";

test("guests count as frozen only when the last heartbeat before a late registration has run out", async (t) => {
  const clock = createManualClock();
  const store = createMemoryKeyValueStore({ clock });
  const nodes = createNodeRepository(store);
  const registration = aRegistration({ guestLease: { witnesses: ["a:1"] } });
  const request = { registration, instanceId: "daemon", leaseTtlMs: LEASE_TTL_MS };
  const { leaseId } = await nodes.register(request);

  // The server stalls after it has got the new lease, and dies after its write.
  const stalling = createNodeRepository({
    ...store,
    transact: (transaction) => clock.delay(14_000).then(() => store.transact(transaction)),
    revokeLease: () => Promise.reject(new Error("it has died")),
  });
  const late = assert.rejects(stalling.register(request), /it has died/);
  await clock.advance(13_000);
  await nodes.confirmHeartbeat(registration.id, leaseId);
  await nodes.renew(leaseId);
  await clock.advance(1_000);
  await late;

  const tables = createStoreTables(() => clock.monotonicMs());
  tables.put((await store.get(nodeKey(registration.id))) ?? assert.fail());
  await clock.advance(2_000);
  assert.equal(await store.get(livenessKey(registration.id)), undefined);
  const witness = endGuestLeases({
    server: () => ({ view: () => tables.view, endGuestLease: nodes.endGuestLease }),
    ownAddress: "a:1",
    readSilenceMs: async () => Infinity,
    clock,
    tasks: strictTasks(),
  });
  witness.start();
  t.after(() => witness.stop());
  async function hasEnded(): Promise<boolean> {
    const entry = (await store.get(nodeKey(registration.id))) ?? assert.fail();
    return nodeCodec.decode(entry).value.guestLease?.hasEnded === true;
  }
  await clock.advance(12_000);
  assert.equal(await hasEnded(), false);
  await clock.advance(2_000);
  assert.equal(await hasEnded(), true);
});
