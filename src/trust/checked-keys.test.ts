import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test, type TestContext } from "node:test";
import type { KeyAccess, TokenRole } from "#model/access/access.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import type { CertificateHolder } from "./certificate-holder.ts";
import { createCheckedKeys } from "./checked-keys.ts";

/** Names that begin with "node" are nodes; all others are users. */
async function aNode(context: TestContext, roles: Record<string, TokenRole | "server" | undefined>, maximumKeys = 10) {
  const clock = createManualClock();
  const cluster = await createTrustedCluster("c", clock.now());
  const server = { roles, accessRevision: 5n, answers: true, requests: [] as string[][], isThisNode: false };
  const accessOf = (name: string): KeyAccess | undefined => {
    const role = server.roles[name];
    return role === undefined || role === "node" || role === "server" ? role : { role };
  };
  const keys = createCheckedKeys({
    clusterId: "c",
    authoritiesPem: () => cluster.authority.certificatePem,
    clock,
    tasks: strictTasks(),
    maximumKeys,
    lookUp: ({ identity }) =>
      server.isThisNode
        ? {
            role: accessOf(identity.kind === "node" ? identity.nodeId : identity.name),
            accessRevision: server.accessRevision,
          }
        : undefined,
    async ask(asked) {
      const names = asked.map(({ identity }) => (identity.kind === "node" ? identity.nodeId : identity.name));
      server.requests.push(names);
      const { accessRevision } = server;
      return server.answers ? { roles: names.map(accessOf), accessRevision } : undefined;
    },
  });
  const changes = context.mock.fn();
  keys.onChanged(changes);
  keys.start();
  context.after(() => keys.stop());
  return {
    clock,
    server,
    changes,
    async connect(name: string, lifetimeMs?: number): Promise<CertificateHolder> {
      const { certificatePem } = await (name.startsWith("node")
        ? cluster.node(name, lifetimeMs)
        : cluster.user(name, lifetimeMs));
      const holder = keys.identify(new X509Certificate(certificatePem).raw);
      await holder.pendingCheck?.();
      return holder;
    },
    async heartbeat(accessRevision = server.accessRevision): Promise<void> {
      keys.follow(accessRevision);
      await clock.advance(3_000);
    },
  };
}

const refused = { code: "CERTIFICATE_INVALID" };

test("a key costs one request, and each change of access costs one for all keys", async (context) => {
  const { server, changes, connect, heartbeat } = await aNode(context, { "node-1": "node", ada: "admin" });
  const node = await connect("node-1");
  const user = await connect("ada");
  await heartbeat();
  assert.deepEqual(node.principal(), { kind: "node", nodeId: "node-1" });
  assert.deepEqual(server.requests.splice(0), [["node-1"], ["ada"]]);

  Object.assign(server, { roles: { ada: "viewer" }, accessRevision: 6n });
  await heartbeat();
  await heartbeat();
  assert.deepEqual(server.requests, [["node-1", "ada"]]);
  assert.throws(node.principal, refused);
  assert.deepEqual(user.principal(), { kind: "user", name: "ada", role: "viewer" });
  assert.equal(changes.mock.callCount(), 1);
});

test("a server that lags behind does not let a removed node in again", async (context) => {
  const { server, connect, heartbeat } = await aNode(context, {});
  const node = await connect("node-1");
  Object.assign(server, { roles: { "node-1": "node" }, accessRevision: 4n });
  await heartbeat(6n);
  assert.throws(node.principal, refused);
});

test("answers change with the heartbeats of a server, also after its store was restored", async (context) => {
  const { server, connect, heartbeat } = await aNode(context, { "node-1": "node" });
  const node = await connect("node-1");
  Object.assign(server, { roles: {}, accessRevision: 9n });
  await heartbeat();
  assert.throws(node.principal, refused);
  Object.assign(server, { roles: { "node-1": "node" }, accessRevision: 2n });
  await heartbeat();
  assert.equal(node.principal().kind, "node");
});

test("without a server, answers stay, and new keys are checked as soon as one answers", async (context) => {
  const { clock, server, changes, connect } = await aNode(context, { "node-1": "node" });
  const known = await connect("node-1");
  server.answers = false;
  const removed = await connect("node-2");
  await clock.advance(60_000);
  assert.equal(known.principal().kind, "node");
  assert.throws(removed.principal, { code: "NODE_UNREACHABLE" });
  assert.equal(removed.uncheckedNodeId?.(), "node-2");
  assert.equal(removed.pendingCheck?.(), undefined, "later connections do not wait");

  server.answers = true;
  await clock.advance(1_000);
  assert.throws(removed.principal, refused);
  assert.equal(removed.uncheckedNodeId?.(), undefined);
  assert.equal(changes.mock.callCount(), 1, "its tunnels end");
});

test("many users do not displace a node, and a key that was dropped is checked again", async (context) => {
  const { server, connect, heartbeat } = await aNode(context, { "node-1": "node", ada: "admin" }, 2);
  await connect("node-1");
  const first = await connect("ada");
  await connect("bob");
  server.accessRevision++;
  await heartbeat();
  assert.deepEqual(server.requests.at(-1), ["node-1", "bob"]);
  await first.pendingCheck?.();
  assert.equal(first.principal().kind, "user");
});

test("a connection keeps its access when the node stops being a server, until that access is revoked", async (context) => {
  const { server, connect, heartbeat } = await aNode(context, { ada: "admin" });
  server.isThisNode = true;
  const ada = await connect("ada");
  server.isThisNode = false;
  assert.deepEqual([ada.principal().kind, server.requests], ["user", []]);
  server.roles["ada"] = undefined;
  await heartbeat(++server.accessRevision);
  assert.throws(() => ada.principal(), refused);
});

test("open calls are checked again when a certificate expires, on servers and on agents", async (context) => {
  for (const isThisNode of [true, false]) {
    const { clock, server, changes, connect } = await aNode(context, { ada: "admin", "node-1": "node" });
    server.isThisNode = isThisNode;
    const ada = await connect("ada", 10_000);
    const node = await connect("node-1", 20_000);
    for (const holder of [ada, node]) holder.principal();
    await clock.advance(8_000);
    assert.equal(changes.mock.callCount(), 0);
    await clock.advance(4_000);
    assert.equal(changes.mock.callCount(), 1);
    assert.throws(ada.principal, refused);
    node.principal();
    await clock.advance(10_000);
    assert.equal(changes.mock.callCount(), 2);
  }
});

test("a new server counts as one with its first call, and a former one a minute later no longer", async (context) => {
  const { clock, server, connect } = await aNode(context, { "node-1": "node" });
  const node = await connect("node-1");
  server.roles["node-1"] = "server";
  await node.pendingCheck?.(true);
  assert.deepEqual(node.principal(), { kind: "node", nodeId: "node-1", isServer: true });
  server.roles["node-1"] = "node";
  await clock.advance(62_000);
  assert.deepEqual(node.principal(), { kind: "node", nodeId: "node-1" });
});

test("a server announces that another one no longer counts as a server, although no record has changed", async (context) => {
  const { changes, clock, server, connect } = await aNode(context, { "node-1": "server" });
  server.isThisNode = true;
  await connect("node-1");
  server.roles["node-1"] = "node";
  await clock.advance(61_000);
  assert.equal(changes.mock.callCount(), 1);
});
