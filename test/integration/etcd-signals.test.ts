/** Metrics of a real etcd member, telemetry of calls to it, and recovery from a full database. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import {
  dbClientOperationDuration,
  raftApplyDuration,
  raftHasLeader,
  raftIsLeader,
  raftLeaderChanges,
  raftLogIndex,
  raftMemberCount,
  raftProposals,
  raftQuorumMargin,
  raftStorageLimit,
  raftStorageUsage,
  raftTerm,
  raftWalFsyncDuration,
} from "#gen/telemetry/metrics.ts";
import { nodeStartStore } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createEtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { createEtcdMembers } from "#store/etcd/client/etcd-members.ts";
import { readEtcdVersion } from "#store/etcd/member/etcd-version.ts";
import { registerRaftMetrics } from "#store/etcd/member/member-facts.ts";
import { createSpaceKeeper } from "#store/etcd/member/space-keeper.ts";
import { createInstrumentedKeyValueStore } from "#store/etcd/client/instrumented-key-value-store.ts";
import { findTestEtcd, startTestEtcd, type TestEtcd } from "#test/support/etcd.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { waitFor } from "#test/support/wait-for.ts";

const QUOTA_BYTES = 16 * 1024 * 1024;

let etcd: TestEtcd;
before(async () => {
  etcd = await startTestEtcd({ quotaBytes: QUOTA_BYTES });
});
after(async () => etcd[Symbol.asyncDispose]());

test("the raft metrics have real values from the member", async () => {
  const telemetry = createMemoryTelemetry();
  const store = etcd.store();
  for (let index = 0; index < 20; index++) {
    await store.transact({ compare: [], success: [{ kind: "put", key: "/a", value: Buffer.from(String(index)) }] });
  }
  using _registration = registerRaftMetrics(telemetry, {
    peerTls: undefined,
    nodeId: "node-1",
    maintenance: createEtcdMaintenance(etcd.connect()),
    members: createEtcdMembers(etcd.connect()),
    nodeIdOf: () => undefined,
    socketPath: etcd.endpoint.kind === "unix" ? etcd.endpoint.path : "",
  });
  await telemetry.collect();

  assert.equal(telemetry.value(raftIsLeader, {}), 1);
  assert.equal(telemetry.value(raftHasLeader, {}), 1);
  assert.ok((telemetry.value(raftTerm, {}) ?? 0) >= 2);
  assert.ok((telemetry.value(raftLogIndex, { "blixard.raft.index_type": "committed" }) ?? 0) >= 20);
  assert.ok((telemetry.value(raftLogIndex, { "blixard.raft.index_type": "applied" }) ?? 0) >= 20);
  assert.ok((telemetry.value(raftStorageUsage, { "blixard.raft.storage_state": "in_use" }) ?? 0) > 0);
  assert.equal(telemetry.value(raftStorageLimit, {}), 16 * 1024 * 1024);
  assert.ok((telemetry.value(raftLeaderChanges, {}) ?? 0) >= 1);
  assert.ok((telemetry.value(raftProposals, {}) ?? 0) >= 20);
  assert.equal(telemetry.value(raftProposals, { "error.type": "proposal_failed" }), 0);
  assert.ok((telemetry.value(raftWalFsyncDuration, {}) ?? 0) > 0);
  assert.equal(telemetry.value(raftQuorumMargin, {}), 0);
  const voters = { "blixard.raft.member_role": "voter", "blixard.raft.member_health": "healthy" } as const;
  assert.equal(telemetry.value(raftMemberCount, voters), 1);
  // etcd 3.4 does not provide this value, so it is absent instead of 0.
  const has = (await readEtcdVersion(findTestEtcd())).minor !== 4;
  assert.equal(telemetry.series(raftApplyDuration).length, has ? 1 : 0);
});

test("a call within a span has its own client span; calls in the background are only measured", async () => {
  const telemetry = createMemoryTelemetry();
  const store = createInstrumentedKeyValueStore(etcd.store(), {
    telemetry,
    clock: createSystemClock(),
    endpoint: () => etcd.endpoint,
  });
  await store.get("/blixard/v1/vms/background");
  assert.equal(telemetry.spans.length, 0);
  await telemetry.tracing.span(nodeStartStore, { attributes: {} }, async () => {
    await store.transact({
      compare: [],
      success: [{ kind: "put", key: "/blixard/v1/vms/a", value: Buffer.from("x") }],
    });
  });
  const [span] = telemetry.spansNamed("txn vms");
  const [root] = telemetry.spansNamed(nodeStartStore.name);
  assert.ok(span !== undefined && root !== undefined);
  assert.equal(span.parentSpanId, root.spanId);
  assert.equal(span.kind, "client");
  assert.equal(span.attributes["db.system.name"], "etcd");
  assert.equal(span.attributes["blixard.store.succeeded"], true);
  const measured = telemetry
    .series(dbClientOperationDuration)
    .map(({ attributes, values }) => [
      attributes["db.operation.name"],
      attributes["db.collection.name"],
      values.length,
    ]);
  assert.deepEqual(measured, [
    ["range", "vms", 1],
    ["txn", "vms", 1],
  ]);
});

test("a full store reports this, and accepts writes again after it was compacted", async () => {
  const store = etcd.store();
  const value = new Uint8Array(1024 * 1024);
  // The same key each time, so all of this is history that can be removed.
  const fill = async (): Promise<void> => {
    for (let index = 0; index < 40; index++) {
      await store.transact({ compare: [], success: [{ kind: "put", key: "/full/a", value }] });
    }
  };
  await assert.rejects(
    fill(),
    (error) => error instanceof BlixardError && error.code === "STORE_FULL" && error.hint !== undefined,
  );
  await assert.rejects(store.grantLease(5000), (error) => error instanceof BlixardError && error.code === "STORE_FULL");
  assert.notEqual(await store.get("/full/a"), undefined);

  const maintenance = createEtcdMaintenance(etcd.connect());
  assert.deepEqual((await maintenance.status()).alarms, ["NOSPACE"]);
  await using keeper = createSpaceKeeper({
    maintenance,
    handOverLeadership: async () => undefined,
    takeTurn: async () => false,
    limitBytes: QUOTA_BYTES,
    clock: createSystemClock(),
    tasks: etcd.telemetry.tasks,
    logger: etcd.telemetry.logger,
    intervalMs: 50,
  });
  keeper.start();
  await waitFor("the alarm to be lifted", async () => (await maintenance.status()).alarms.length === 0);
  const result = await store.transact({ compare: [], success: [{ kind: "put", key: "/full/a", value }] });
  assert.equal(result.succeeded, true);
});
