import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { X509Certificate } from "node:crypto";
import { beforeEach, describe, it } from "node:test";
import { accessLimits, type TokenRole } from "#model/access/access.ts";
import type { UserRole } from "#model/access/principal.ts";
import { createAccessRepository, type AccessRepository } from "#store/repositories/access-repository.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createWatchCache, type WatchCache } from "#store/cache/watch-cache.ts";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { outcomesOf } from "#test/support/outcomes.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { createUnreliableStore, type UnreliableStore } from "#test/support/unreliable-store.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { identifyPeer } from "#trust/identify-peer.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { createCertificateRequest } from "#trust/x509.ts";
import { type Access, createAccess } from "./access.ts";
import { createCertificateIssuer, issuerFingerprintOf } from "./certificate-issuer.ts";
import { roleOfKey } from "./role-of-key.ts";
import { planVoters } from "../cluster/plan-voters.ts";
import { voterNodesOf } from "../cluster/voter-nodes.ts";
import { assignNodes } from "#store/cache/node-members.ts";
import { createMembership, type Membership } from "../cluster/membership.ts";

const clusterId = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";
let clock: ManualClock;
let store: UnreliableStore;
let repository: AccessRepository;
let access: Access;
let membership: Membership;
let cache: WatchCache;

async function openStore(): Promise<void> {
  clock = createManualClock();
  store = createUnreliableStore(createMemoryKeyValueStore({ clock }));
  repository = createAccessRepository(store);
  const issuer = createCertificateIssuer({ repository, clusterId, clock });
  const { logger } = createMemoryTelemetry();
  cache = createWatchCache({ store, clock, tasks: strictTasks(), random: () => 0, logger });
  const signal = new AbortController().signal;
  await cache.start(signal);
  membership = createMembership({ view: () => cache.snapshot(), repository, issuer, clock });
  const own = await membership.certifyOwnNode({ nodeId: "node-1", addresses: [], requestPem: await newRequest() });
  const authorityFingerprint = (): string => issuerFingerprintOf(own.certificatePem);
  access = createAccess({
    repository,
    issuer,
    cache,
    clock,
    newOperationId: randomUUID,
    authorityFingerprint,
    serverFingerprint: authorityFingerprint,
  });
}

const newRequest = (): Promise<string> => createCertificateRequest(createKeyPair().privateKeyPem);

async function newToken(role: TokenRole, name?: string): Promise<string> {
  return (await access.createToken({ role, name })).text.reveal();
}

async function logIn(token: string, requestPem?: string) {
  return access.login({ token, requestPem: requestPem ?? (await newRequest()), proposedName: "ada-laptop" });
}

async function join(token: string, nodeId: string, requestPem?: string) {
  const node = { nodeId, addresses: ["10.0.0.2"], version: "0.2.0" };
  return membership.join({ ...node, token, requestPem: requestPem ?? (await newRequest()) });
}

describe("a credential", () => {
  beforeEach(openStore);
  const DAY_MS = 86_400_000;

  async function createCredential(lifetimeMs?: number, requestPem?: string, operationId?: string) {
    const credential = { requestPem: requestPem ?? (await newRequest()), lifetimeMs };
    const created = await access.createUser({ name: "ci", role: "operator", credential }, { operationId });
    await cache.waitForRevision(created.revision, new AbortController().signal);
    const { fingerprint } = created.user.keys.at(-1) ?? assert.fail();
    const certificate = new X509Certificate(created.credential?.certificatePem ?? "");
    const key = { identity: { kind: "user", name: "ci" }, fingerprint } as const;
    const isAcceptedAfter = (days: number): boolean => {
      const nowMs = clock.now() + days * DAY_MS;
      const isOnRecord = roleOfKey(cache.snapshot(), key, nowMs) !== undefined;
      assert.equal(certificate.validToDate.getTime() > nowMs, isOnRecord, "the certificate and the record agree");
      return isOnRecord;
    };
    return { ...created, fingerprint, isAcceptedAfter };
  }

  it("needs no renewal until the next authority begins to sign", async () => {
    const { isAcceptedAfter } = await createCredential();
    assert.deepEqual([7 * 365, 8 * 365].map(isAcceptedAfter), [true, false]);
  });

  it("ends with its lifetime, which neither a renewal nor its token can extend", async () => {
    const { isAcceptedAfter, fingerprint, text } = await createCredential(2 * DAY_MS);
    await assert.rejects(access.renew("ci", fingerprint, await newRequest()), { code: "PERMISSION_DENIED" });
    await assert.rejects(logIn(text.reveal()), { code: "TOKEN_INVALID" });
    assert.deepEqual([1, 3].map(isAcceptedAfter), [true, false]);
    await assert.rejects(createCredential(1_000), { code: "INVALID_ARGUMENT" });
  });

  it("is created once by a repeated request", async () => {
    const requestPem = await newRequest();
    const first = await createCredential(DAY_MS, requestPem, "again");
    assert.deepEqual((await createCredential(DAY_MS, requestPem, "again")).user.keys, first.user.keys);
    await assert.rejects(createCredential(DAY_MS, undefined, "again"), { code: "OPERATION_ID_REUSED" });
  });
});

describe("a person with a token", () => {
  beforeEach(openStore);

  it("renews only with a key of the user, also on a server that has not heard of a revocation", async () => {
    const heldKey = (await logIn(await newToken("viewer"))).user.keys[0]?.fingerprint ?? "";
    await access.renew("ada-laptop", heldKey, await newRequest());
    await access.revokeUser("ada-laptop");
    await access.createUser({ name: "ada-laptop", role: "admin" });
    await assert.rejects(access.renew("ada-laptop", heldKey, await newRequest()), { code: "TOKEN_INVALID" });
  });

  it("becomes a user with the token's role, and gets a certificate with the user's name", async () => {
    const { user, certificatePem, authoritiesPem } = await logIn(await newToken("operator"));
    assert.equal(user.role, "operator");
    const policy = { clusterId, authoritiesPem, nowMs: clock.now() };
    assert.deepEqual(identifyPeer(new X509Certificate(certificatePem), policy), { kind: "user", name: "ada-laptop" });
  });

  it("cannot become an existing user", async () => {
    const first = await logIn(await newToken("admin"));
    const second = await logIn(await newToken("viewer"));
    assert.deepEqual([first.user.name, second.user.name], ["ada-laptop", "ada-laptop-2"]);
    assert.equal((await repository.user("ada-laptop"))?.value.role, "admin");
  });

  it("is the user that the token names, on each of their devices", async () => {
    const create = async (role: UserRole) => (await access.createUser({ name: "ada", role })).text.reveal();
    assert.equal((await logIn(await create("viewer"))).user.name, "ada");
    const { user } = await logIn(await create("admin"));
    assert.deepEqual([user.name, user.role, user.keys.length], ["ada", "admin", 2]);
  });

  it("keeps the login of one device when another logs in while the clock is a year ahead", async () => {
    const create = async () => (await access.createUser({ name: "ada", role: "viewer" })).text.reveal();
    const fingerprint = (await logIn(await create())).user.keys[0]?.fingerprint ?? "";
    const key = { identity: { kind: "user", name: "ada" }, fingerprint } as const;
    const rightMs = clock.now();
    clock.setTime(rightMs + 365 * 24 * 3_600_000);
    await cache.waitForRevision((await logIn(await create())).revision);
    assert.equal(roleOfKey(cache.snapshot(), key, clock.now()), undefined);
    assert.notEqual(roleOfKey(cache.snapshot(), key, rightMs), undefined);
  });

  it("has the only copy of the secret; a retry gets it again, although the cluster does not store it", async () => {
    const create = () => access.createToken({ role: "admin" }, { operationId: "once" });
    const first = (await create()).text.reveal();
    assert.equal((await create()).text.reveal(), first);
    const secret = first.split(".").at(-1) ?? "";
    const { entries } = await store.range(STORE_PREFIX);
    assert.ok(entries.some(({ key }) => key.endsWith("once")));
    assert.ok(entries.every(({ value }) => !Buffer.from(value).includes(secret)));
    assert.equal((await logIn(first)).user.role, "admin");
  });

  it("can use the token once, even if three try at the same time, and can repeat the request after a lost response", async (context) => {
    const token = await newToken("operator");
    const requests = await Promise.all([newRequest(), newRequest(), newRequest()]);
    // Each has seen the unused token before the first one writes.
    const { apply } = repository;
    const allHaveRead = Promise.withResolvers<void>();
    let writes = 0;
    context.mock.method(repository, "apply", async (...change: Parameters<typeof apply>) => {
      if (++writes === requests.length) allHaveRead.resolve();
      await allHaveRead.promise;
      return apply(...change);
    });
    // Other threads check the signatures of the requests, so any of them can win.
    const outcomes = await outcomesOf(requests.map((request) => logIn(token, request)));
    const refusal = "BlixardError: the token was used by ada-laptop at 2023-11-14T22:13:20.000Z";
    assert.deepEqual(outcomes.toSorted(), [refusal, refusal, "fulfilled"]);
    assert.equal((await logIn(token, requests[outcomes.indexOf("fulfilled")])).user.name, "ada-laptop");
  });

  it("becomes only one user even if the store's response was lost", async () => {
    const token = await newToken("operator");
    store.doom("answer_lost", "request_lost");
    assert.equal((await logIn(token)).user.name, "ada-laptop");
    assert.equal(await repository.user("ada-laptop-2"), undefined);
  });

  it("is refused if the token has expired, was revoked or is for a node; nothing is stored", async () => {
    const expired = await newToken("operator");
    await clock.advance(3_600_000);
    const revoked = await access.createToken({ role: "operator" });
    await access.revokeToken(revoked.token.id);
    for (const token of [expired, revoked.text.reveal()]) {
      await assert.rejects(logIn(token), { code: "TOKEN_INVALID", message: /wrong, has expired or was revoked/ });
    }
    await assert.rejects(logIn(await newToken("node")), {
      code: "TOKEN_INVALID",
      message: /for a machine, not for a person/,
    });
    assert.equal(await repository.user("ada-laptop"), undefined);
    await assert.rejects(access.revokeToken(revoked.token.id), { code: "TOKEN_NOT_FOUND" });
  });

  it("is refused while the cluster has as many users as it may have, unless it is one of them", async () => {
    const ofUser = (await access.createUser({ name: "ada", role: "viewer" })).text.reveal();
    const token = await newToken("viewer");
    let revision = 0n;
    for (let number = 1; number < accessLimits.users; number++) {
      const next = { name: `user-${number}`, role: "viewer", createTimeMs: clock.now(), keys: [] } as const;
      revision = (await repository.apply({ user: { previous: undefined, next } })) ?? revision;
    }
    await cache.waitForRevision(revision);
    await assert.rejects(logIn(token), { code: "TOO_MANY_REQUESTS" });
    assert.equal((await logIn(ofUser)).user.name, "ada");
    await cache.waitForRevision(await access.revokeUser("user-1"));
    assert.equal((await logIn(token)).user.name, "ada-laptop");
  });

  it("gets a token by name only if it exists and has the token's role", async () => {
    await assert.rejects(newToken("viewer", "ada"), {
      code: "USER_NOT_FOUND",
      hint: /access create ada --role viewer/,
    });
    await access.createUser({ name: "ada", role: "viewer" });
    await assert.rejects(newToken("admin", "ada"), { code: "INVALID_ARGUMENT", message: /ada is viewer/ });
    assert.equal((await logIn(await newToken("viewer", "ada"))).user.name, "ada");
  });

  it("cannot return with an old token after access was revoked", async () => {
    const { text } = await access.createUser({ name: "ada", role: "admin" });
    await access.revokeUser("ada");
    await assert.rejects(logIn(text.reveal()), { code: "TOKEN_INVALID", message: /ada, who was revoked/ });
    await assert.rejects(access.revokeUser("ada"), { code: "USER_NOT_FOUND" });
  });

  it("cannot return either when there is another user with that name", async () => {
    const { text: unused } = await access.createUser({ name: "ada", role: "viewer" });
    await access.revokeUser("ada");
    const { text: next } = await access.createUser({ name: "ada", role: "admin" });
    await assert.rejects(logIn(unused.reveal()), { code: "TOKEN_INVALID" });
    assert.equal((await logIn(next.reveal())).user.role, "admin");

    const [token, key] = [await newToken("admin"), await newRequest()];
    assert.equal((await logIn(token, key)).user.name, "ada-laptop");
    await access.revokeUser("ada-laptop");
    assert.equal((await logIn(await newToken("admin"))).user.name, "ada-laptop");
    await assert.rejects(logIn(token, key), { code: "TOKEN_INVALID" });
  });
});

describe("a node with a token", () => {
  beforeEach(openStore);

  it("joins with its own ID, and renews its certificate until it is removed", async () => {
    const { authoritiesPem, certificatePem } = await join(await newToken("node"), "node-2");
    const policy = { clusterId, authoritiesPem, nowMs: clock.now() };
    assert.deepEqual(identifyPeer(new X509Certificate(certificatePem), policy), { kind: "node", nodeId: "node-2" });
    const heldKey = (await repository.nodeKeys("node-2"))?.value.keys[0]?.fingerprint ?? "";
    const renewal = { nodeId: "node-2", heldKey, addresses: [], requestPem: await newRequest() };
    await membership.renew(renewal);
    assert.equal((await repository.nodeKeys("node-2"))?.value.keys.length, 2);
    await assert.rejects(membership.renew({ ...renewal, nodeId: "node-9" }), { code: "NODE_NOT_FOUND" });
    await join(await newToken("node", "node-2"), "node-2");
    await assert.rejects(membership.renew(renewal), { code: "NODE_NOT_FOUND" }, "another machine has its name now");
  });

  it("is like any other when it joins again after it was removed, also if VMs still wait for its disks", async () => {
    const nodes = createNodeRepository(store);
    const { leaseId } = await nodes.register({
      registration: aRegistration({ id: "node-2" }),
      instanceId: "a",
      leaseTtlMs: 15_000,
    });
    await store.revokeLease(leaseId);
    const [token, key] = [await newToken("node"), await newRequest()];
    await join(token, "node-2", key);
    await join(token, "node-2", key);
    const removal = { operationId: "remove", timeMs: 0, caller: "", trace: undefined };
    await nodes.changePolicy({ ...removal, nodeId: "node-2", change: "remove" });
    await assert.rejects(join(token, "node-2", key), { code: "NODE_NOT_FOUND" }, "it needs another token");
    const { revision } = await join(await newToken("node"), "node-2");
    await cache.waitForRevision(revision);
    const { removed, cordoned } = cache.snapshot().node("node-2") ?? assert.fail("its VMs keep its record");
    assert.deepEqual([removed, cordoned], [false, false]);
  });

  it("cannot replace another node, unless the token is for that node", async () => {
    await join(await newToken("node"), "node-2");
    await assert.rejects(join(await newToken("node"), "node-2"), { code: "NODE_ID_TAKEN" });
    await assert.rejects(join(await newToken("node", "node-3"), "node-2"), { code: "TOKEN_INVALID" });
    await join(await newToken("node", "node-2"), "node-2");
  });

  it("is refused if the token is for people, or if the certificate request is invalid", async () => {
    await assert.rejects(join(await newToken("admin"), "node-2"), {
      code: "TOKEN_INVALID",
      message: /for a person, not for a machine/,
      hint: /cluster token create/,
    });
    await assert.rejects(join(await newToken("node"), "node-2", "nonsense"), { code: "INVALID_ARGUMENT" });
    assert.equal(await repository.nodeKeys("node-2"), undefined);
  });
});

describe("a machine that a token for its name has replaced", () => {
  beforeEach(openStore);

  it("loses its keys, and cannot return with the token that it has used", async () => {
    const [token, key] = [await newToken("node"), await newRequest()];
    await join(token, "node-2", key);
    await join(await newToken("node", "node-2"), "node-2");
    assert.equal((await repository.nodeKeys("node-2"))?.value.keys.length, 1);
    await assert.rejects(join(token, "node-2", key), { code: "NODE_NOT_FOUND" });
  });
});

describe("which machine becomes a server", () => {
  beforeEach(openStore);

  const neverServer = async (name?: string) =>
    (await access.createToken({ role: "node", name, neverServer: true })).text.reveal();

  async function register(id: string, server = false): Promise<void> {
    const registration = aRegistration({ id, server, peerUrl: `https://${id}:7002` });
    const lease = await createNodeRepository(store).register({ registration, instanceId: "a", leaseTtlMs: 15_000 });
    await cache.waitForRevision(lease.revision);
  }

  function nextServer(): string | undefined {
    const own = { id: "1", nodeId: "node-1", learner: false, started: true, unreachableForMs: undefined };
    const snapshot = { nodes: voterNodesOf(cache.snapshot()), members: [{ ...own, ageMs: 0, own: true }] };
    return planVoters(snapshot, { graceMs: 1, learnerTimeoutMs: 1 }).change?.nodeId;
  }

  it("does not depend on the name that a machine chooses", async () => {
    await register("node-1", true);
    for (const nodeId of ["node-2", "node-3", "aaa"]) {
      await clock.advance(1);
      await join(await newToken("node"), nodeId);
      await register(nodeId);
    }
    assert.equal(nextServer(), "node-2");
  });

  it("is never one whose token forbids it, whatever it reports", async () => {
    await register("node-1", true);
    for (const nodeId of ["node-2", "node-3"]) {
      await join(await neverServer(), nodeId);
      await register(nodeId);
    }
    assert.equal(nextServer(), undefined);
    const member = { id: "2", name: "", peerUrl: "https://node-2:7002", learner: true, leader: false };
    const [assigned] = assignNodes(cache.snapshot(), [{ ...member, connected: false, own: false }], "node-1");
    assert.equal(assigned?.nodeId, undefined, "it gets no member by naming its address");
  });

  it("is not decided by taking the name of a server, or of a node that may become one", async () => {
    await register("gone", true);
    await assert.rejects(join(await neverServer(), "gone"), { code: "NODE_ID_TAKEN" });
    await join(await newToken("node"), "node-2");
    await assert.rejects(join(await neverServer("node-2"), "node-2"), { code: "NODE_ID_TAKEN" });
  });
});

it("servers still trust each other after all of them were off for years, because nobody could certify them then", async () => {
  await openStore();
  const issuer = createCertificateIssuer({ repository, clusterId, clock });
  const request = await issuer.readRequest(await newRequest(), "node");
  const { certificatePem, authoritiesPem } = await issuer.forPeer(request, { nodeId: "node-2", addresses: [] });
  const policy = { clusterId, authoritiesPem, nowMs: clock.now() + 5 * 365 * 86_400_000 };
  assert.deepEqual(identifyPeer(new X509Certificate(certificatePem), policy), { kind: "node", nodeId: "node-2" });
});

it("servers that start at the same time create only one pair of authorities", async () => {
  await openStore();
  const issuers = [1, 2, 3].map(() => createCertificateIssuer({ repository, clusterId, clock }));
  const issued = await Promise.all(
    issuers.map(async (issuer, index) => {
      const request = await issuer.readRequest(await newRequest(), "node");
      return issuer.forNode(request, { nodeId: `node-${index}`, addresses: [] });
    }),
  );
  assert.equal(new Set(issued.map(({ authoritiesPem }) => authoritiesPem)).size, 1);
});
