/**
 * A node that is not a server refuses removed nodes, revoked users and expired certificates, like a server, although it
 * has no store.
 */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { after, before, describe, test } from "node:test";
import { openContextFiles } from "#cli/client/contexts.ts";
import { runCli } from "#cli/run-cli.ts";
import { readServers, writeServers } from "#daemon/files/cluster-place.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { LogLevel, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { ServerReflection } from "#gen/grpc/grpc/reflection/v1/reflection_pb.ts";
import { hasPrivateKey } from "#model/access/authority.ts";
import { version } from "#cli/version.ts";
import { joinCluster, type JoinedCluster } from "#peer/join-cluster.ts";
import { createPeerConnections, type PeerConnections } from "#peer/peer-connections.ts";
import { GUEST_TUNNEL_PROTOCOL } from "#peer/guest-tunnel.ts";
import { readAuthorities } from "#test/cluster/support/thief.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { freePort } from "#test/support/free-port.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { issueNodeCertificate, issueUserCertificate, type IssueOptions } from "#trust/certificates.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

const resources = new AsyncDisposableStack();
const telemetry = createMemoryTelemetry();
const now = (): number => Date.now();
let server: TestNode;
let agent: TestNode;
let serverAddress: string;
let agentAddress: string;
let clusterId: string;
let vmId: string;

before(async () => {
  const port = await freePort();
  [serverAddress, agentAddress] = [`127.0.0.1:${port}`, `127.0.0.2:${port}`];
  server = resources.use(await TestNode.start({ toml: clusterNodeToml("node-1", serverAddress) }));
  agent = resources.use(await TestNode.prepare({ toml: clusterNodeToml("node-2", agentAddress) }));
  await server.importDisk("demo");
  await agent.startDaemon(["--join", await server.invite()]);
  ({ clusterId } = await joinAs("node-0"));
  const options = ["--constraint", "machine=node-2", "--wait"];
  vmId = (await server.json<{ vm: { id: string } }>(["vm", "create", "web", "--image", "demo", ...options])).vm.id;
});

after(() => resources.disposeAsync());

/** A node without a daemon, so that the cluster keeps its only server. */
async function joinAs(nodeId: string): Promise<JoinedCluster> {
  const invitation = await server.invite();
  return joinCluster({ invitation, nodeId, version, addresses: [], now });
}

/** @returns a token for that user */
async function giveRole(name: string, role: string): Promise<string> {
  return (await server.json<{ secret: string }>(["access", "create", name, "--role", role])).secret;
}

async function logInAsAdmin(name: string): Promise<TrustMaterial> {
  const environment = { HOME: join(server.directory, name) };
  const io = new FakeCliIo({ environment });
  assert.equal(await runCli(["login", await giveRole(name, "admin"), "--context", "test"], io), 0, io.errors);
  return openContextFiles(environment).readTrust("test");
}

function connectWith(material: TrustMaterial): PeerConnections {
  const peers = createPeerConnections({ clusterId, trust: () => material, now, telemetry });
  resources.defer(() => peers.close());
  return peers;
}

/** "ok", or the code of the error. */
function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "ok",
    (error: unknown) => fromRpcError(error).code,
  );
}

/** On a busy machine, a connection or the agent's check may take too long. */
function answerTo(call: () => Promise<unknown>): Promise<string> {
  return waitFor("an answer of the agent", async () => {
    const outcome = await outcomeOf(call());
    return outcome === "NODE_UNREACHABLE" || outcome === "DEADLINE_EXCEEDED" ? undefined : outcome;
  });
}

function ping(peers: PeerConnections): Promise<unknown> {
  return peers.client(MachineService, agentAddress).ping({});
}

/** The tunnel names no VM. So the agent resets it after a while if it admits the caller, and otherwise just closes it. */
function isTunnelAdmitted(peers: PeerConnections): Promise<boolean> {
  const { encrypted } = peers.openTunnel({ id: "node-2", address: agentAddress }, GUEST_TUNNEL_PROTOCOL);
  resources.defer(() => void encrypted.destroy());
  return once(encrypted.resume(), "end").then(
    () => false,
    (error: unknown) => String(error).includes("ECONNRESET"),
  );
}

/** Makes a call that needs a role and never ends by itself. */
async function holdStream(peers: PeerConnections, onOpen: () => void, address = agentAddress): Promise<void> {
  const requests = new PassThrough({ objectMode: true });
  requests.write({ messageRequest: { case: "listServices", value: "" } });
  const { serverReflectionInfo } = peers.client(ServerReflection, address);
  const responses = serverReflectionInfo(requests, { timeoutMs: 0 })[Symbol.asyncIterator]();
  await responses.next();
  onOpen();
  await responses.next();
}

describe("a node that was removed", () => {
  /** With the key that the agent has seen before the removal, and with another one. */
  let known: PeerConnections;
  let unknown: PeerConnections;
  let streamOutcome: string | undefined;

  before(async () => {
    known = connectWith(await joinAs("node-3"));
    const renewed = await requestCertificate(async (certificateRequest) => {
      const issued = await known.client(MembershipService, serverAddress).renew({ certificateRequest });
      return { certificatePem: issued.certificate, authoritiesPem: issued.authorities };
    });
    unknown = connectWith(renewed);
    assert.equal(await answerTo(() => ping(known)), "ok");
    const opened = Promise.withResolvers<void>();
    void answerTo(() => holdStream(known, opened.resolve)).then((outcome) => (streamOutcome = outcome));
    await opened.promise;
    await server.json(["node", "remove", "node-3"]);
  });

  test("loses its open calls", async () => {
    assert.equal(await waitFor("the end of the call", () => streamOutcome), "CERTIFICATE_INVALID");
  });

  test("cannot use guests, with any of its keys", async () => {
    for (const peers of [known, unknown]) {
      assert.equal(await answerTo(() => ping(peers)), "CERTIFICATE_INVALID");
      assert.equal(await isTunnelAdmitted(peers), false);
    }
  });

  test("cannot let the agent forward a call in the name of an owner", async () => {
    const { listUsers } = known.client(AccessService, agentAddress);
    assert.notEqual(await answerTo(() => listUsers({}, { headers: { "blixard-caller": "owner" } })), "ok");
  });

  test("can return with a new token, but its old keys stay refused, also after a restart of the agent", async () => {
    const returned = connectWith(await joinAs("node-3"));
    assert.equal(await answerTo(() => ping(returned)), "ok");
    await agent.endDaemon();
    await agent.startDaemon();
    assert.equal(await answerTo(() => ping(known)), "CERTIFICATE_INVALID");
    assert.equal(await answerTo(() => ping(returned)), "ok");
  });
});

test("a user has the current role on an agent, and no access after a revocation", async () => {
  const peers = connectWith(await logInAsAdmin("ada"));
  const { getLogLevel, setLogLevel } = peers.client(TelemetryService, agentAddress);
  const change = (): Promise<string> => answerTo(() => setLogLevel({ level: LogLevel.INFO }));
  assert.equal(await change(), "ok");

  await giveRole("ada", "viewer");
  await waitFor("the new role", async () => (await change()) === "PERMISSION_DENIED");
  assert.equal(await answerTo(() => getLogLevel({})), "ok");

  await server.json(["access", "revoke", "ada"]);
  await waitFor("the revocation", async () => (await outcomeOf(getLogLevel({}))) === "CERTIFICATE_INVALID");
});

test("open calls end, and tunnels are refused, when their certificate expires, on a server and on an agent", async () => {
  const user = await logInAsAdmin("bob");
  const node = await joinAs("node-8");
  const admin = connectWith(user);
  const { nodes } = await readAuthorities({ client: (service) => admin.client(service, serverAddress) });
  const authority = nodes.find(hasPrivateKey) ?? assert.fail();
  // The agent checks the keys now, so that this takes nothing from the short lifetime.
  assert.equal(await answerTo(() => admin.client(TelemetryService, agentAddress).getLogLevel({})), "ok");
  assert.equal(await answerTo(() => ping(connectWith(node))), "ok");

  // The cluster issues no short certificates, so the test signs them for keys that are on record.
  const nowMs = now();
  const lifetimeMs = 30_000;
  async function shorten(material: TrustMaterial, issue: (options: IssueOptions) => Promise<string>) {
    const { publicKey } = new X509Certificate(material.certificatePem);
    const certificatePem = await issue({ authority, clusterId, publicKey, nowMs, lifetimeMs });
    return connectWith({ ...material, certificatePem });
  }
  const asUser = await shorten(user, (options) => issueUserCertificate({ ...options, name: "bob" }));
  const asNode = await shorten(node, (options) =>
    issueNodeCertificate({ ...options, nodeId: "node-8", addresses: [] }),
  );
  const ends: { readonly outcome: string; readonly timeMs: number }[] = [];
  let openCalls = 0;
  for (const address of [serverAddress, agentAddress]) {
    const call = answerTo(() => holdStream(asUser, () => openCalls++, address));
    void call.then((outcome) => ends.push({ outcome, timeMs: now() }));
  }

  await waitFor("the end of both calls", () => ends.length === 2);
  assert.equal(openCalls, 2);
  assert.deepEqual(ends.map(({ outcome }) => outcome).toSorted(), ["CERTIFICATE_INVALID", "CERTIFICATE_INVALID"]);
  // Certificates have whole seconds.
  for (const { timeMs } of ends) assert.ok(timeMs > nowMs + lifetimeMs - 1_000, "nothing ends before its time");
  assert.equal(await isTunnelAdmitted(asNode), false);
});

test("another agent reaches nothing of a VM", async () => {
  const peers = connectWith(await joinAs("node-6"));
  assert.equal(await answerTo(() => ping(peers)), "ok");
  const { listSnapshots, receiveGuest, readChunk } = peers.client(MachineService, agentAddress);
  assert.equal(await answerTo(() => listSnapshots({ vmId })), "PERMISSION_DENIED");
  assert.equal(await answerTo(() => readChunk({ sha256: "0".repeat(64) })), "PERMISSION_DENIED");
  await assert.rejects(receiveGuest({ vmId }), /does not expect VM \S+ from node-6/);
});

test("a node that knows only a former server learns the present ones from it", async () => {
  await using late = await TestNode.prepare({ toml: clusterNodeToml("node-7", `127.0.0.7:${await freePort()}`) });
  const { secret } = await server.json<{ secret: string }>(["cluster", "token", "create", "--never-server"]);
  await late.startDaemon(["--join", secret]);
  await late.endDaemon();
  await writeServers(late.dataDirectory, [agentAddress]);
  await late.startDaemon();
  await waitFor("the present server", async () => (await readServers(late.dataDirectory)).join() === serverAddress);
});

test("while no server answers, known nodes keep their access, and others get none, because they may have been removed", async () => {
  const known = connectWith(await joinAs("node-4"));
  const unknown = connectWith(await joinAs("node-5"));
  assert.equal(await answerTo(() => ping(known)), "ok");
  await server.endDaemon();

  assert.equal(await answerTo(() => ping(known)), "ok");
  await waitFor("a tunnel", () => isTunnelAdmitted(known));
  assert.equal(await isTunnelAdmitted(unknown), false);
  assert.equal(await outcomeOf(ping(unknown)), "NODE_UNREACHABLE");

  await server.startDaemon();
  assert.equal(await answerTo(() => ping(unknown)), "ok");
});
