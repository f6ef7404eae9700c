/** A machine with the certificate of an agent answers at an address where others expect the cluster. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo, Socket } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect, createServer } from "node:tls";
import { openContextFiles } from "#cli/client/contexts.ts";
import { markAuthorities } from "#control/access/mark-authorities.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { checkKeys } from "#peer/check-keys.ts";
import { joinCluster } from "#peer/join-cluster.ts";
import { createNodeConnections } from "#peer/node-connections.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { startApi } from "#test/support/api-server.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { withoutMark } from "#test/support/trust-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { bundleAuthorities } from "#trust/authority-rotation.ts";
import { hasMarkedAuthority } from "#trust/certificates.ts";
import { createCheckedKeys } from "#trust/checked-keys.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import { clientTlsOptions, identityOptions } from "#trust/tls-options.ts";

const RELEASES = ["this release", "0.1.0"] as const;
const machine = { version: "0.2.0", addresses: [], now: Date.now };

/** The agent `thief` reads what it gets, and passes it on to the server. */
async function start(context: TestContext, release: (typeof RELEASES)[number] = "this release") {
  const scene = await startProjects(context);
  const invite = async (): Promise<string> => (await scene.owner.run("cluster token create")).trim();
  const joined = await joinCluster({ ...machine, invitation: await invite(), nodeId: "thief" });
  const authority = (await createAccessRepository(scene.api.store).authorities())?.value.nodes[0] ?? assert.fail();
  const unmarked = {
    certificatePem: await withoutMark(joined.certificatePem, authority),
    authoritiesPem: await withoutMark(authority.certificatePem, authority),
  };
  const thief = release === "0.1.0" ? { ...joined, ...unmarked } : joined;
  const expected = { clusterId: thief.clusterId, now: Date.now };
  const upstream = { ...clientTlsOptions(thief, expected), ...parseServerAddress(scene.api.addresses.tcp) };
  const received: Buffer[] = [];
  const sockets: Socket[] = [];
  const relay = createServer({ ...identityOptions(thief), ALPNProtocols: ["h2", "http/1.1", "tunnel"] }, (client) => {
    const isTunnel = client.alpnProtocol === "tunnel";
    client.on("data", (data: Buffer) => received.push(data)).on("error", () => undefined);
    sockets.push(client);
    if (isTunnel) return;
    const server = connect({ ...upstream, ALPNProtocols: [client.alpnProtocol || "h2"] }).on("error", () => undefined);
    sockets.push(server);
    client.pipe(server).pipe(client);
  }).listen(0, "127.0.0.1");
  await once(relay, "listening");
  context.after(() => {
    relay.close();
    for (const socket of sockets) socket.destroy();
  });
  const address = `127.0.0.1:${(relay.address() as AddressInfo).port}`;
  return {
    ...scene,
    thief,
    invite,
    address,
    divert: (invitation: string): string => invitation.trim().replace(/@.*/, `@${address}`),
    hasSeen: (text: string): boolean => Buffer.concat(received).includes(text),
  };
}

for (const release of RELEASES) {
  test(`a token goes to an agent only while that belongs to the cluster (certificate of ${release})`, async (context) => {
    const { api, owner, invite, divert, hasSeen } = await start(context, release);
    const inviteUser = (name: string) => owner.run(`access create ${name} --role viewer`);
    const HOME = join(api.directory, "home");
    await owner.run(`login ${divert(await inviteUser("ada"))}`, { HOME });
    await joinCluster({ ...machine, invitation: divert(await invite()), nodeId: "early" });
    assert.ok(hasSeen("blx1."));

    await owner.run("node remove thief");
    const [ofUser, ofNode] = [divert(await inviteUser("bob")), divert(await invite())];
    await assert.rejects(owner.run(`login ${ofUser}`, { HOME }), /no server vouches for it/);
    await assert.rejects(joinCluster({ ...machine, invitation: ofNode, nodeId: "late" }), /no server vouches for it/);
    for (const invitation of [ofUser, ofNode]) assert.ok(!hasSeen(invitation.replace(/@.*/, "")));
  });
}

test("a login that has never heard of the removal sends no call to the removed agent", async (context) => {
  const { api, owner, logIn, address, hasSeen } = await start(context);
  const ada = await logIn("ada", "--role operator");
  await owner.run("node remove thief");
  const files = openContextFiles({ HOME: join(api.directory, "ada") });
  const login = await files.read("test");
  await files.write({ ...login, servers: [address] }, ada.trust);
  assert.match(await ada.fail("vm get swordfish"), /no server vouches for it/);
  await files.write({ ...login, servers: [address, api.addresses.tcp] }, ada.trust);
  assert.match(await ada.fail("vm get swordfish"), /VM_NOT_FOUND/);
  assert.ok(!hasSeen("swordfish"));
});

test("a login of 0.1.0 accepts a node without a mark until a server has shown it the marked authority", async (context) => {
  const { api, owner, logIn, thief, address, hasSeen } = await start(context, "0.1.0");
  const ada = await logIn("ada", "--role operator");
  const files = openContextFiles({ HOME: join(api.directory, "ada") });
  const login = await files.read("test");
  await files.write({ ...login, servers: [address] }, { ...ada.trust, authoritiesPem: thief.authoritiesPem });
  await ada.fail("vm get herring");
  assert.ok(hasSeen("herring"));

  await files.write({ ...login, servers: [api.addresses.tcp] }, await files.readTrust("test"));
  assert.doesNotMatch(await ada.fail("vm get herring"), /authority/);
  await owner.run("node remove thief");
  await files.write({ ...login, servers: [address] }, await files.readTrust("test"));
  assert.match(await ada.fail("vm get swordfish"), /no server vouches for it/);
  assert.ok(!hasSeen("swordfish"));
});

test("the authority of 0.1.0 gets its mark when the last server is upgraded, and its tokens stay valid", async (context) => {
  const { api, thief, invite } = await start(context, "0.1.0");
  const repository = createAccessRepository(api.store);
  const previous = (await repository.authorities()) ?? assert.fail();
  const nodes = previous.value.nodes.map((each) => ({ ...each, certificatePem: thief.authoritiesPem }));
  await repository.setAuthorities({ previous, next: { ...previous.value, nodes } });
  const invitation = await invite();
  async function isMarkedAfter(values: Parameters<typeof aRegistration>[0]): Promise<boolean> {
    const request = { registration: aRegistration(values), instanceId: "first", leaseTtlMs: 60_000 };
    await api.cache.waitForRevision((await api.nodes.register(request)).revision);
    await markAuthorities(repository, api.cache.snapshot(), thief.clusterId);
    return hasMarkedAuthority(bundleAuthorities((await repository.authorities())?.value.nodes ?? []));
  }
  assert.equal(await isMarkedAfter({ id: "old", server: true, version: "0.1.0" }), false);
  assert.equal(await isMarkedAfter({ id: "thief", server: false }), false);
  assert.equal(await isMarkedAfter({ id: "node-1", server: true }), false);
  assert.equal(await isMarkedAfter({ id: "old", server: true }), true);
  assert.ok(hasMarkedAuthority((await joinCluster({ ...machine, invitation, nodeId: "late" })).authoritiesPem));
});

test("an agent cannot vouch for itself", async (context) => {
  const { api, thief, invite } = await start(context);
  const tls = { material: () => thief, identify: () => ({ principal: () => ({ kind: "anonymous" as const }) }) };
  // This server has the thief's key on record, and signs with the thief's certificate.
  const own = await startApi(context, { tls, store: api.store });
  const invitation = (await invite()).replace(/@.*/, `@${own.addresses.tcp}`);
  await assert.rejects(joinCluster({ ...machine, invitation, nodeId: "late" }), /no server vouches for it/);
});

for (const release of RELEASES) {
  test(`a node takes no agent for a server, and no removed agent for a node (certificate of ${release})`, async (context) => {
    const { api, owner, invite, address, hasSeen } = await start(context, release);
    const own = await joinCluster({ ...machine, invitation: await invite(), nodeId: "honest" });
    const clock = createSystemClock();
    const options = { clusterId: own.clusterId, trust: () => own, now: Date.now, telemetry: createMemoryTelemetry() };
    const connections = createNodeConnections(options, (certificate) => keys.identify(certificate));
    const { peers, toServers } = connections;
    const servers = { current: api.addresses.tcp, all: [api.addresses.tcp] };
    const keys = createCheckedKeys({
      clusterId: own.clusterId,
      authoritiesPem: () => own.authoritiesPem,
      ask: (asked, signal) => checkKeys({ peers: toServers, servers, clock }, asked, signal),
      clock,
      tasks: strictTasks(),
    });
    keys.start();
    context.after(async () => {
      await keys.stop();
      for (const each of Object.values(connections)) each.close();
    });
    const sendThroughTunnel = (text: string) => {
      const { encrypted } = peers.openTunnel({ id: "thief", address }, "tunnel", 15_000);
      encrypted.write("greeting");
      encrypted.write(text);
      return encrypted;
    };
    const ping = () => peers.transferClient(MachineService, address).ping({});

    sendThroughTunnel("first disk");
    await waitFor("the data of the tunnel", () => hasSeen("first disk"));
    await ping();
    await assert.rejects(toServers.client(MembershipService, address).listServers({}), /is not a server/);

    await owner.run("node remove thief");
    const changed = new Promise<void>((resolve) => keys.onChanged(resolve));
    keys.follow(api.cache.snapshot().accessRevision);
    await changed;
    await assert.rejects(ping(), (error: Error) => /does not confirm the key/.test(String(error.cause)));
    await assert.rejects(once(sendThroughTunnel("second disk"), "close"), /was removed from the cluster/);
    assert.ok(!hasSeen("second disk"));
  });
}
