/** The leader keeps the consensus at three voters, with real members that nodes start when they are invited. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { createControlLoop } from "#control/loop/control-loop.ts";
import { createVotersReconciler } from "#control/cluster/voters-reconciler.ts";
import { raftPeerDisconnects, raftPeerUp, raftQuorumMargin } from "#gen/telemetry/metrics.ts";
import { createEtcdConsensus } from "#store/etcd/member/etcd-consensus.ts";
import { endpointAddress } from "#store/etcd/client/endpoint.ts";
import { registerRaftMetrics } from "#store/etcd/member/member-facts.ts";
import { acceptInvitation, readMembership } from "#store/etcd/member/membership.ts";
import { createEtcdSupervisor } from "#store/etcd/member/supervisor.ts";
import { createLeadership } from "#store/writes/leadership.ts";
import { nodeIdOfMember } from "#store/cache/node-members.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { createWatchCache } from "#store/cache/watch-cache.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createTestCluster, joinCluster, type TestMember, untilAccepted } from "#test/support/etcd-cluster.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

const clock = createSystemClock();

interface Server {
  readonly telemetry: MemoryTelemetry;
  readonly logs: () => readonly string[];
  /** Simulates a power failure. */
  fail(): Promise<void>;
}

/** Parts of a server besides guests: it takes part in elections, and as the leader it manages the voters. */
async function serve(
  t: TestContext,
  id: string,
  member: TestMember,
  others: ReadonlyMap<string, TestMember> = new Map(),
): Promise<Server> {
  const telemetry = createMemoryTelemetry();
  const store = member.store();
  const environment = { store, clock, random: Math.random, logger: telemetry.logger, tasks: telemetry.tasks };
  const cache = createWatchCache(environment);
  const loop = createControlLoop({
    cache,
    clock,
    telemetry,
    periodMs: 500,
    reconcilers: [
      createVotersReconciler({
        consensus: createEtcdConsensus({
          maintenance: member.maintenance,
          members: member.members,
          supervisor: member.supervisor,
          socketPath: endpointAddress(member.endpoint),
          peerTls: member.options.peers?.tls,
        }),
        servers: createServerRepository(store),
        async takeLeadership(fromNodeId) {
          const { memberId } = await member.maintenance.status();
          await others.get(fromNodeId)?.members.moveLeader(memberId);
        },
        clock,
        telemetry,
        limits: { graceMs: 3000, learnerTimeoutMs: 120_000 },
      }),
    ],
  });
  const leadership = createLeadership({
    ...environment,
    nodeId: id,
    instanceId: id,
    leaseTtlMs: 3000,
  });
  await cache.start();
  const metrics = registerRaftMetrics(telemetry, {
    nodeId: id,
    maintenance: member.maintenance,
    members: member.members,
    nodeIdOf: (memberId) => nodeIdOfMember(cache.snapshot(), memberId),
    socketPath: endpointAddress(member.endpoint),
    peerTls: member.options.peers?.tls,
  });
  t.after(() => metrics[Symbol.dispose]());
  leadership.start((term) => loop.act(term));
  const fail = async (): Promise<void> => {
    await member.supervisor.stop();
    await Promise.all([leadership.stop(), cache.stop()]);
  };
  t.after(fail);
  return { telemetry, fail, logs: () => telemetry.logs.map(({ message }) => message) };
}

/** An agent that asks a server for its node's role, and starts its member when it is invited. */
async function joinWhenInvited(t: TestContext, id: string, member: TestMember, through: TestMember): Promise<Server> {
  const cache = createWatchCache({
    store: through.store(),
    clock,
    tasks: strictTasks(),
    random: Math.random,
    logger: createMemoryTelemetry().logger,
  });
  t.after(() => cache.stop());
  await cache.start();
  const invitation = await waitFor(
    `the invitation of ${id}`,
    () => cache.snapshot().serverParts.get(id)?.value.invitation,
  );
  assert.equal(await acceptInvitation(member.dataDir, invitation, Date.now()), true);
  await member.supervisor.start();
  assert.equal(await acceptInvitation(member.dataDir, invitation, Date.now()), false, "it has that member already");
  return await serve(t, id, member);
}

test("a cluster automatically grows to three voters and replaces lost ones, including the leader", async (t) => {
  const cluster = await createTestCluster(t);
  async function register(id: string, member: TestMember, through: TestMember): Promise<string> {
    const registration = aRegistration({ id, peerUrl: member.peerUrl });
    const nodes = createNodeRepository(through.store({ timeoutMs: 20_000 }));
    return (await nodes.register({ registration, instanceId: id, leaseTtlMs: 600_000 })).leaseId;
  }
  const votersSeenBy = async ({ members }: TestMember): Promise<string[]> =>
    (await members.list())
      .filter(({ learner }) => !learner)
      .flatMap(({ peerUrls }) => peerUrls)
      .toSorted();

  const first = await cluster.first();
  const [second, third, fourth] = [await cluster.prepare(2), await cluster.prepare(3), await cluster.prepare(4)];
  const one = await serve(t, "one", first);
  const leaseOfOne = await register("one", first, first);
  await register("two", second, first);
  await register("three", third, first);
  const [two, three] = await Promise.all([
    joinWhenInvited(t, "two", second, first),
    joinWhenInvited(t, "three", third, first),
  ]);
  assert.deepEqual(await votersSeenBy(first), [first, second, third].map(({ peerUrl }) => peerUrl).toSorted());

  await waitFor("the members to be connected", async () => {
    await one.telemetry.collect();
    return one.telemetry.value(raftQuorumMargin, {}) === 1;
  });
  for (const id of ["two", "three"]) {
    assert.equal(one.telemetry.value(raftPeerUp, { "blixard.raft.peer.node_id": id }), 1, id);
    assert.equal(one.telemetry.value(raftPeerDisconnects, { "blixard.raft.peer.node_id": id }), 0, id);
  }
  await first
    .store()
    .transact({ compare: [], success: [{ kind: "put", key: "/written-before", value: Buffer.from("x") }] });

  // The leader's machine is lost, and a fourth node can replace it.
  await register("four", fourth, second);
  await one.fail();
  await second.store({ timeoutMs: 20_000 }).revokeLease(leaseOfOne);
  await joinWhenInvited(t, "four", fourth, second);
  assert.deepEqual(await votersSeenBy(second), [second, third, fourth].map(({ peerUrl }) => peerUrl).toSorted());
  assert.notEqual(await fourth.store().get("/written-before"), undefined, "nothing is lost");
  const said = [...two.logs(), ...three.logs()].filter((message) => message.includes("the consensus"));
  assert.match(said.join("\n"), /node one leaves the consensus: .*node four takes its place/);

  // It returns, notices that it was replaced, and removes its member.
  const returned = createEtcdSupervisor(first.options);
  t.after(() => returned.stop());
  await assert.rejects(returned.start(), /removed from its cluster/);
  assert.equal(await readMembership(first.dataDir), "removed");
});

test("a cluster accepts writes while it removes a voter, even if this is the leader", async (t) => {
  const cluster = await createTestCluster(t);
  const [first, second] = [await cluster.first(), await cluster.prepare(2)];
  await first.supervisor.openToPeers();
  const secondId = await joinCluster(second, first);
  await untilAccepted("the second member leads", () => first.members.moveLeader(secondId));
  const nodes = createNodeRepository(first.store({ timeoutMs: 20_000 }));
  for (const [id, { peerUrl }] of [
    ["one", first],
    ["two", second],
  ] as const) {
    await nodes.register({ registration: aRegistration({ id, peerUrl }), instanceId: id, leaseTtlMs: 600_000 });
  }
  await serve(t, "one", first, new Map([["two", second]]));
  await waitFor("the second member to be removed", async () => (await first.members.list()).length === 1);
  // A write to a removed leader would be lost without an error.
  const write = { kind: "put", key: "/written-after", value: Buffer.from("x") } as const;
  await first.store({ timeoutMs: 30_000 }).transact({ compare: [], success: [write] });
});
