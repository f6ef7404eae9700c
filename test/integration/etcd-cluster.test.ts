/** Adds and removes real etcd members that use mutual TLS. */
import assert from "node:assert/strict";
import { rm, stat, writeFile } from "node:fs/promises";
import { get } from "node:https";
import { join } from "node:path";
import { test } from "node:test";
import type { Authority } from "#model/access/authority.ts";
import { createAuthorityReloader } from "#store/etcd/member/authority-reloader.ts";
import { findConnectedMembers } from "#store/etcd/member/connected-members.ts";
import { createMemberTurns, RESTART_ROLE } from "#store/etcd/member/member-turn.ts";
import { endpointAddress } from "#store/etcd/client/endpoint.ts";
import { createEtcdConsensus } from "#store/etcd/member/etcd-consensus.ts";
import { readMembership } from "#store/etcd/member/membership.ts";
import { peerUrlOf } from "#store/etcd/member/peer-listener.ts";
import { recoverMember } from "#store/etcd/member/recover-member.ts";
import type { MemberExit } from "#store/etcd/member/keep-member.ts";
import { createEtcdSupervisor } from "#store/etcd/member/supervisor.ts";
import { joinReads } from "#store/kv/joined-reads.ts";
import { createLeadership } from "#store/writes/leadership.ts";
import { BlixardError } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createTestCluster, joinCluster, type TestMember, untilAccepted } from "#test/support/etcd-cluster.ts";
import { freePort } from "#test/support/free-port.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { issueNodeCertificate, createAuthority } from "#trust/certificates.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

function put(member: TestMember, key: string): Promise<unknown> {
  return member
    .store({ timeoutMs: 20_000 })
    .transact({ compare: [], success: [{ kind: "put", key, value: Buffer.from("x") }] });
}

test("a lone member lets others join without losing data or clients", async (t) => {
  const cluster = await createTestCluster(t);
  const exits: MemberExit[] = [];
  const member = await cluster.first({ onExit: (exit) => exits.push(exit) });
  await put(member, "/before");
  const store = member.store({ timeoutMs: 20_000 });
  const { pid } = member.supervisor;

  await member.supervisor.openToPeers();
  assert.notEqual(member.supervisor.pid, pid);
  assert.equal(member.supervisor.state.kind, "ready");
  assert.notEqual(await store.get("/before"), undefined);
  assert.deepEqual((await member.members.list())[0]?.peerUrls, [member.peerUrl]);
  assert.deepEqual(exits, [], "a restart on purpose is no failure");

  // Repeating it, or restarting the daemon, changes nothing.
  const { pid: openPid } = member.supervisor;
  await member.supervisor.openToPeers();
  assert.equal(member.supervisor.pid, openPid);
  await member.supervisor.stop();
  const again = createEtcdSupervisor(member.options);
  t.after(() => again.stop());
  await again.start();
  assert.deepEqual((await member.members.list())[0]?.peerUrls, [member.peerUrl]);
});

test("a running member that is removed stops permanently, and can join again as a new one", async (t) => {
  const cluster = await createTestCluster(t);
  const exits: MemberExit[] = [];
  const first = await cluster.first();
  await first.supervisor.openToPeers();
  const second = await cluster.prepare(2, { onExit: (exit) => exits.push(exit) });
  const secondId = await joinCluster(second, first);
  // As after a late failure, when etcd's metrics name no active peer.
  const findConnected = async (): Promise<readonly string[]> => {
    const others = [{ id: secondId, peerUrls: [second.peerUrl] }];
    return [...(await findConnectedMembers(others, [], first.options.peers?.tls, t.signal))];
  };
  await waitFor("an answer of the second member", async () => (await findConnected()).includes(secondId));
  await untilAccepted("the removal", () => first.members.remove(secondId));
  await waitFor("the member to know that it was removed", () => exits.length > 0);
  assert.deepEqual(await findConnected(), []);
  assert.equal(second.supervisor.state.kind, "removed");
  assert.deepEqual(
    exits.map(({ restarting }) => restarting),
    [false],
  );
  assert.equal(await readMembership(second.dataDir), "removed");

  const successor = createEtcdSupervisor(second.options);
  t.after(() => successor.stop());
  const newId = await joinCluster({ ...second, supervisor: successor }, first);
  assert.notEqual(newId, secondId);
  assert.equal(await readMembership(second.dataDir), "member");
});

test("members restart one after the other for a new peer authority, while the cluster accepts writes", async (t) => {
  const clusterId = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";
  const make = () => createAuthority({ clusterId, signs: "peers", nowMs: Date.now() });
  const [old, next] = [await make(), await make()];
  const directory = await createTestFolder("blixard-authorities-");
  const certify = async (authority: Authority, number: number) => {
    const { publicKey, privateKeyPem } = createKeyPair();
    const addresses = [`127.0.0.${number}`];
    const subject = { authority, clusterId, publicKey, nowMs: Date.now(), nodeId: `node-${number}`, addresses };
    return { cert: await issueNodeCertificate(subject), key: privateKeyPem.reveal() };
  };
  const cluster = await createTestCluster(t);
  const members: TestMember[] = [];
  const trustFiles: string[] = [];
  for (const number of [1, 2, 3]) {
    const host = `127.0.0.${number}`;
    const [certificateFile, certificateAuthoritiesFile] = ["own", "trusted"].map((name) =>
      join(directory, `${name}-${number}.pem`),
    ) as [string, string];
    const { cert, key } = await certify(old, number);
    await writeFile(certificateFile, cert + key, { mode: 0o600 });
    await writeFile(certificateAuthoritiesFile, old.certificatePem);
    trustFiles.push(certificateAuthoritiesFile);
    const tls = { certificateAuthoritiesFile, certificateFile, keyFile: certificateFile };
    const peers = { host, port: await freePort(host), advertisedHost: host, tls };
    const member = { ...(await cluster.prepare(number, { peers })), peerUrl: peerUrlOf(peers) };
    members.push(member);
    if (number > 1) await joinCluster(member, members[0] ?? member);
    else await member.supervisor.start().then(() => member.supervisor.openToPeers());
  }
  const certified = await certify(next, 1);
  /** A peer whose certificate the new authority has signed. */
  const isTrusted = ({ peerUrl }: TestMember): Promise<boolean> =>
    new Promise((resolve) => {
      const options = { ...certified, ca: old.certificatePem, agent: false };
      get(`${peerUrl}/version`, options, (answer) => resolve(answer.resume().statusCode === 200)).on("error", () =>
        resolve(false),
      );
    });
  assert.deepEqual(await Promise.all(members.map(isTrusted)), [false, false, false]);

  for (const file of trustFiles) await writeFile(file, old.certificatePem + next.certificatePem);
  const reloaders = members.map(({ supervisor, maintenance, members: known, telemetry, ...member }, index) => {
    const common = { clock: createSystemClock(), logger: telemetry.logger };
    const store = member.store();
    const identity = { nodeId: `node-${index + 1}`, instanceId: "test", random: Math.random, role: RESTART_ROLE };
    const consensus = createEtcdConsensus({
      maintenance,
      members: known,
      supervisor,
      socketPath: endpointAddress(supervisor.endpoint),
      peerTls: member.options.peers?.tls,
    });
    const createLock = () => createLeadership({ ...common, ...identity, store, tasks: strictTasks() });
    return createAuthorityReloader({
      ...common,
      supervisor,
      takeTurn: createMemberTurns({ ...common, consensus, createLock }),
      restMs: 0,
    });
  });
  const reloaded = Promise.all(reloaders.map((reload) => waitFor("its turn", () => reload(t.signal))));
  let mostRestarting = 0;
  const watching = setInterval(() => {
    const restarting = members.filter(({ supervisor }) => supervisor.state.kind !== "ready");
    mostRestarting = Math.max(mostRestarting, restarting.length);
  }, 10);
  t.after(() => clearInterval(watching));
  let writes = 0;
  await waitFor("all members to trust the new authority", async () => {
    const serving = members.find(({ supervisor }) => supervisor.state.kind === "ready");
    if (serving !== undefined) await put(serving, `/during/${writes++}`).catch(() => writes--);
    return (await Promise.all(members.map(isTrusted))).every(Boolean);
  });
  await reloaded;
  assert.equal(mostRestarting, 1, "one at a time");
  assert.ok(writes > 0);

  await Promise.all(trustFiles.map((file) => rm(file)));
  for (const { supervisor } of members)
    assert.equal(await supervisor.hasOldAuthorities(), false, "a member goes on without files that somebody removed");
});

test("a leader that has just lost its majority confirms no heartbeat", async (t) => {
  const cluster = await createTestCluster(t);
  const first = await cluster.first();
  await first.supervisor.openToPeers();
  const second = await cluster.prepare(2);
  await joinCluster(second, first);
  await put(first, "/live");
  const store = joinReads(first.store(), createSystemClock());
  assert.notEqual(await store.get("/live"), undefined);
  await second.supervisor.stop();
  await assert.rejects(store.get("/live"), { code: /QUORUM_LOST|STORE_UNAVAILABLE/ });
});

test("after a power failure, a member waits for days until the others return", async (t) => {
  const cluster = await createTestCluster(t);
  const first = await cluster.first();
  await first.supervisor.openToPeers();
  const second = await cluster.prepare(2);
  await joinCluster(second, first);
  await Promise.all([first.supervisor.stop(), second.supervisor.stop()]);

  const real = createSystemClock();
  let days = 0;
  const clock = { ...real, monotonicMs: () => real.monotonicMs() + days++ * 86_400_000 };
  const returned = createEtcdSupervisor({ ...first.options, clock, measureDisk: async () => [1] });
  t.after(() => returned.stop());
  const starting = returned.start();
  await Promise.race([starting, waitFor("three days", () => days > 3)]);
  const other = createEtcdSupervisor(second.options);
  t.after(() => other.stop());
  await Promise.all([starting, other.start()]);
  await put(first, "/after");
});

test("after a lost quorum, one member continues alone, and returning members notice that they were removed", async (t) => {
  const cluster = await createTestCluster(t);
  const first = await cluster.first();
  await first.supervisor.openToPeers();
  const second = await cluster.prepare(2);
  await joinCluster(second, first);
  await put(second, "/known");
  await Promise.all([first.supervisor.stop(), second.supervisor.stop()]);

  const keptAt = await recoverMember({
    ...first.options,
    signal: new AbortController().signal,
    onNewMember: () => assert.fail("it has its own data"),
    fill: undefined,
    inspect: async (store) => assert.notEqual(await store.get("/known"), undefined),
  });
  assert.ok(keptAt !== undefined && (await stat(keptAt)).isDirectory(), "the old data is kept");
  const recovered = createEtcdSupervisor(first.options);
  t.after(() => recovered.stop());
  await recovered.start();
  await put(first, "/after");
  assert.equal((await first.members.list()).length, 1);

  const returned = createEtcdSupervisor(second.options);
  t.after(() => returned.stop());
  await assert.rejects(returned.start(), /removed from its cluster/);
});

test("after a snapshot was restored on one server, the others do not continue without it, although they are a majority", async (t) => {
  const cluster = await createTestCluster(t);
  const first = await cluster.first();
  await first.supervisor.openToPeers();
  const others = [await cluster.prepare(2), await cluster.prepare(3)];
  for (const other of others) await joinCluster(other, first);
  await put(first, "/later");
  await Promise.all([first, ...others].map(({ supervisor }) => supervisor.stop()));

  await recoverMember({
    ...first.options,
    signal: new AbortController().signal,
    onNewMember: () => assert.fail("it has its own data"),
    fill: async (store) => {
      const success = [{ kind: "put", key: "/saved", value: Buffer.from("x") }] as const;
      await store.transact({ compare: [], success });
    },
    inspect: async () => undefined,
  });
  const recovered = createEtcdSupervisor(first.options);
  t.after(() => recovered.stop());
  await recovered.start();
  assert.notEqual(await first.store().get("/saved"), undefined);
  assert.equal((await first.members.list()).length, 1);

  // Whether it has already started or not: it ends for good.
  const ends = others.map(async ({ options }) => {
    const exit = Promise.withResolvers<string>();
    const returned = createEtcdSupervisor({ ...options, onExit: ({ error }) => exit.resolve(error.code) });
    t.after(() => returned.stop());
    const refusal = await returned.start().then(
      () => undefined,
      (error: unknown) => (error instanceof BlixardError ? error.code : String(error)),
    );
    return refusal ?? exit.promise;
  });
  assert.deepEqual(await Promise.all(ends), ["MEMBER_REMOVED", "MEMBER_REMOVED"]);
});
