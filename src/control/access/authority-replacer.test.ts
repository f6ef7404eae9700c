import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { createTurns } from "#base/turns.ts";
import { hasPrivateKey } from "#model/access/authority.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createReplacementRepository } from "#store/repositories/replacement-repository.ts";
import { createServerRepository } from "#store/repositories/server-repository.ts";
import { createCacheScene } from "#test/support/cache-scene.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { wantedTrust } from "#trust/authority-replacement.ts";
import { createAuthority } from "#trust/certificates.ts";
import { fingerprintOfAuthority } from "#trust/join-token.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { isSuccessor, nameSuccessor, proveKey } from "#trust/succession.ts";
import { createCertificateRequest } from "#trust/x509.ts";
import { createMembership } from "../cluster/membership.ts";
import { voterNodesOf } from "../cluster/voter-nodes.ts";
import { createAccess } from "./access.ts";
import { createAuthorityReplacer } from "./authority-replacer.ts";
import { createCertificateIssuer } from "./certificate-issuer.ts";
import { missedNodes, pendingNodes, pendingUsers } from "./replacement-progress.ts";

const clusterId = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";
const SERVERS = ["one", "two", "three"];

/** Three servers, a node that was one, and a worker. */
async function createCluster(scene: ReturnType<typeof createCacheScene>) {
  const { store } = scene;
  const clock = createManualClock();
  const cache = await scene.openCache();
  const term = await takeOffice(store);
  const repository = createAccessRepository(store);
  const nodes = createNodeRepository(store);
  const leases = new Map<string, string>();
  const common = { clusterId, clock, newOperationId: randomUUID };

  /** Each call is a new start of that server. */
  function startServer(nodeId: string) {
    const { logger } = scene.telemetry;
    const replacer = createAuthorityReplacer({
      ...common,
      nodeId,
      logger,
      repository: createReplacementRepository(store),
    });
    const issuer = createCertificateIssuer({ ...common, repository, unsavedAuthority: replacer.unsavedAuthority });
    const certifyMember = async () =>
      issuer.forPeer(await issuer.readRequest(createKeyPair().publicKey, "node"), { nodeId, addresses: [] });
    return { ...replacer, issuer, certifyMember };
  }

  async function view() {
    await cache.waitForRevision((await store.range("/none")).revision);
    return cache.snapshot();
  }

  const leader = startServer("one");
  const { issuer } = leader;
  const membership = createMembership({ repository, issuer, clock, view: () => cache.snapshot() });
  for (const id of [...SERVERS, "former", "worker"]) {
    const requestPem = await createCertificateRequest(createKeyPair().privateKeyPem);
    await membership.certifyOwnNode({ nodeId: id, addresses: [], requestPem });
    const server = SERVERS.includes(id);
    const registration = aRegistration({ id, server, apiAddress: `${id}:7001` });
    leases.set(id, (await nodes.register({ registration, instanceId: id, leaseTtlMs: 600_000 })).leaseId);
    const invitation = server ? { memberId: id, peerUrl: "", members: [] } : undefined;
    if (id !== "worker")
      await createServerRepository(store).decide(term, [{ nodeId: id, invitation, changeTimeMs: 0 }]);
  }
  const stop = (nodeId: string) => store.revokeLease(leases.get(nodeId) ?? "");
  const stored = () => issuer.authorities();

  /** These nodes take the present step, and the leader looks at the result. Resolves with the step after that. */
  async function step(nodeIds: readonly string[], holder = leader) {
    const state = await stored();
    const [kind, part] = state.replacement?.step.startsWith("peers")
      ? (["peers", "memberTrust"] as const)
      : (["nodes", "trust"] as const);
    const { bundle, issuer: wanted } = wantedTrust(state, kind);
    const held = { bundle, issuer: wanted || fingerprintOfAuthority(state[kind][0] ?? assert.fail()) };
    for (const nodeId of nodeIds) await membership.reportTrust(nodeId, part, held);
    await holder.tendKey(state);
    await view();
    const pass = {
      term,
      view: () => cache.snapshot(),
      vmIds: undefined,
      nodesChanged: true,
      turns: createTurns(clock),
    };
    await leader.reconciler.reconcile(pass);
    return (await stored()).replacement?.step;
  }

  return {
    leader,
    startServer,
    view,
    stored,
    step,
    stop,
    access: createAccess({
      ...common,
      repository,
      issuer,
      cache,
      authorityFingerprint: () => "",
      serverFingerprint: () => "",
    }),
    async remove(nodeId: string) {
      await stop(nodeId);
      await nodes.changePolicy({
        nodeId,
        change: "remove",
        operationId: randomUUID(),
        timeMs: 0,
        caller: "",
        trace: undefined,
      });
    },
    async finish() {
      while ((await step(pendingNodes(await stored(), await view()))) !== undefined);
    },
  };
}

test("no new key is stored while a member trusts the old authority, also if that member is down", async () => {
  await using scene = createCacheScene();
  const { leader, stored, step, stop, view } = await createCluster(scene);
  const keys = async () => {
    const { nodes, peers } = await stored();
    return [...nodes, ...peers].filter(hasPrivateKey).map(({ privateKeyPem }) => privateKeyPem.reveal());
  };
  const old = await keys();
  await leader.begin();
  assert.equal(await step(SERVERS), "peers_switch");
  assert.equal(await step([]), "peers_switch", "the reports of an earlier step do not count");
  assert.equal(await step(SERVERS), "peers_drop");
  await stop("three");
  assert.equal(await step(["one", "two"]), "peers_drop");
  assert.deepEqual(pendingNodes(await stored(), await view()), ["three"]);
  assert.deepEqual(new Set(await keys()).difference(new Set(old)).size, 0);

  assert.equal(await step(["three"]), "peers_key");
  assert.equal(await step([]), "nodes_trust");
  assert.equal(await step(["one", "two", "former"]), "nodes_trust");
  await stop("worker");
  assert.equal(await step([]), "nodes_switch", "a node that is down is left behind");
  assert.equal(await step(["one", "two", "former"]), "nodes_drop");
  assert.equal(await step(["one", "two", "former"]), undefined);
  assert.equal(new Set([...old, ...(await keys())]).size, 4);
  assert.deepEqual(missedNodes(await stored(), await view()), ["worker"]);
  assert.ok(!(await view()).authorities.peers.some(hasPrivateKey), "the cache has no secrets");
});

test("a replacement begins again if the server with the new key restarts or is lost", async () => {
  await using scene = createCacheScene();
  const { leader, startServer, stored, step, stop, finish } = await createCluster(scene);
  const holder = startServer("two");
  await holder.begin();
  await step(SERVERS, holder);
  await holder.certifyMember();
  await assert.rejects(leader.certifyMember(), /only node two/);

  const restarted = startServer("two");
  assert.equal(await step([], restarted), "peers_trust");
  await step(SERVERS, restarted);
  assert.equal(await step(SERVERS, restarted), "peers_drop");
  await stop("two");
  assert.equal(await step([]), "peers_trust");
  assert.equal((await stored()).replacement?.hasLostKey, true);
  await leader.certifyMember();
  await finish();
  await startServer("three").certifyMember();
});

test("a removed server leaves the consensus at once, and is named until a later replacement has ended", async () => {
  await using scene = createCacheScene();
  const { leader, remove, stored, step, view, finish } = await createCluster(scene);
  const named = async () => (await stored()).removedServers.map(({ nodeId }) => nodeId);
  await remove("worker");
  await remove("former");
  assert.deepEqual(await named(), ["former"]);
  await leader.begin();
  await step(SERVERS);
  await leader.begin();
  assert.equal(await step([]), "peers_switch", "a second request changes nothing");

  for (let count = 0; count < 3; count++) await step(SERVERS);
  await remove("three");
  // Its record stays for as long as it has VMs that are lost.
  assert.deepEqual(
    voterNodesOf(await view()).map(({ id }) => id),
    ["one", "two"],
  );
  assert.deepEqual((await view()).serverAddresses(), ["one:7001", "two:7001"]);
  await finish();
  assert.deepEqual(await named(), ["three"], "it has seen the new keys");
});

test("a credential moves with each use, keeps its expiry, and still counts as not moved", async () => {
  await using scene = createCacheScene();
  const { leader, access, stored, view, finish } = await createCluster(scene);
  const { privateKeyPem } = createKeyPair();
  const credential = { requestPem: await createCertificateRequest(privateKeyPem), lifetimeMs: 3_600_000 };
  const created = await access.createUser({ name: "ci", role: "operator", credential });
  await leader.begin();
  await finish();

  const [authority = assert.fail()] = (await stored()).nodes;
  const moved = await access.move("ci", proveKey(privateKeyPem, authority));
  const expiryOf = (pem = "") => new X509Certificate(pem).validTo;
  assert.equal(expiryOf(moved.certificatePem), expiryOf(created.credential?.certificatePem));
  assert.equal(moved.revision, created.revision, "many runners at once write nothing");
  assert.deepEqual(pendingUsers(await stored(), await view(), 0), ["ci"]);
});

test("all tokens end, and only a key on record moves to the new authority", async () => {
  await using scene = createCacheScene();
  const { leader, access, stored, view, finish } = await createCluster(scene);
  const invite = async (name: string) => (await access.createUser({ name, role: "admin" })).text.reveal();
  const logIn = async (token: string, { privateKeyPem } = createKeyPair()) =>
    access.login({ token, proposedName: "x", requestPem: await createCertificateRequest(privateKeyPem) });
  const key = createKeyPair();
  const { authoritiesPem: trusted } = await logIn(await invite("ada"), key);
  const unused = await invite("bob");
  await leader.begin();
  await assert.rejects(logIn(unused), { code: "TOKEN_INVALID" });
  await assert.rejects(invite("bob"), { code: "REPLACEMENT_IN_PROGRESS" });
  await finish();

  const [authority = assert.fail()] = (await stored()).nodes;
  const foreign = await createAuthority({ clusterId, signs: "nodes", nowMs: 0 });
  const proof = proveKey(key.privateKeyPem, authority);
  const other = proveKey(createKeyPair().privateKeyPem, authority);
  const refused = { code: "CERTIFICATE_INVALID" };
  await assert.rejects(access.move("ada", other), refused);
  await assert.rejects(access.move("ada", { ...other, publicKey: proof.publicKey }), refused);
  await assert.rejects(access.move("ada", proveKey(key.privateKeyPem, foreign)), refused);
  await assert.rejects(access.move("bob", proof), refused);
  assert.deepEqual(pendingUsers(await stored(), await view(), 0), ["ada"]);
  const { successions } = await access.move("ada", proof);
  assert.deepEqual(pendingUsers(await stored(), await view(), 0), []);

  assert.ok(isSuccessor(authority, trusted, successions));
  assert.ok(
    !isSuccessor(foreign, trusted, [...successions, nameSuccessor(foreign, foreign)]),
    "a stranger names itself",
  );
  assert.ok(!isSuccessor({ certificatePem: trusted }, authority.certificatePem, successions), "there is no way back");
});
