/** Users and nodes join and leave a cluster: the real CLI and the real API, with mutual TLS. */
import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, test, type TestContext } from "node:test";
import { openContextFiles } from "#cli/client/contexts.ts";
import { runCli } from "#cli/run-cli.ts";
import { type Config, parseConfig } from "#config/config.ts";
import { joinAgain, joinByInvitation } from "#daemon/cluster/join-by-invitation.ts";
import { grpcServerRejected, grpcServerStreamActive } from "#gen/telemetry/metrics.ts";
import { accessLimits } from "#model/access/access.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { joinCluster, type JoinedCluster } from "#peer/join-cluster.ts";
import { createPeerConnections } from "#peer/peer-connections.ts";
import { createRemoteControlPlane } from "#peer/remote-control-plane.ts";
import { connect } from "#sdk/main.ts";
import { type ApiFixture, startApi } from "#test/support/api-server.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { anImage, aRegistration, aStatus } from "#test/support/store-fixtures.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { readTrustMaterial, trustFilesIn, type TrustMaterial, writeTrustMaterial } from "#trust/trust-material.ts";

const watchVms = { "rpc.system.name": "connectrpc", "rpc.method": "blixard.v1.VmService/WatchVms" } as const;
const DAY_MS = 86_400_000;
let api: ApiFixture;
let home: string;

beforeEach(async (context) => {
  api = await startApi(context as TestContext, { trust: true });
  home = await mkdtemp(join(tmpdir(), "blixard-home-"));
  (context as TestContext).after(() => rm(home, { recursive: true }));
});

interface Outcome {
  readonly exitCode: number;
  readonly output: string;
  readonly errors: string;
}

async function run(environment: Readonly<Record<string, string>>, words: readonly string[]): Promise<Outcome> {
  const io = new FakeCliIo({ environment });
  const exitCode = await runCli(words, io);
  return { exitCode, output: io.output, errors: io.errors };
}

/** On the node itself, by its socket. */
const onNode = (...words: string[]): Promise<Outcome> => run({ BLIXARD_ENDPOINT: `unix:${api.addresses.unix}` }, words);
const onLaptop = (...words: string[]): Promise<Outcome> => run({ HOME: home }, words);

async function newToken(...options: string[]): Promise<string> {
  const { exitCode, output, errors } = await onNode("cluster", "token", "create", ...options);
  assert.equal(exitCode, 0, errors);
  return output.trim();
}

async function logIn(): Promise<string> {
  const { exitCode, output, errors } = await onLaptop("login", await newToken("--role", "operator"));
  assert.equal(exitCode, 0, errors);
  return /as (\S+) /.exec(output)?.[1] ?? "";
}

/** Records of refusals. They are written after the response. */
function denials(count: number) {
  const find = () => api.telemetry.logs.filter(({ attributes }) => attributes["blixard.audit.outcome"] === "denied");
  return waitFor(`${count} records of refusals`, () => (find().length === count ? find() : undefined));
}

describe("a person", () => {
  test("logs in with a token and runs VMs from a laptop, and records contain the name", async () => {
    const name = await logIn();
    const { exitCode, errors } = await onLaptop("vm", "create", "web", "--image", "unknown");
    assert.equal(exitCode, 1);
    assert.match(errors, /IMAGE_NOT_FOUND/, "the call was understood");
    assert.equal((await onLaptop("vm", "list")).exitCode, 0);
    assert.match((await onNode("access", "list")).output, new RegExp(`^${name} +operator +1 `, "m"));
    assert.match(
      (await onLaptop("context", "list")).output,
      new RegExp(`^\\* test +test +${name} +127\\.0\\.0\\.1:`, "m"),
    );
    const directory = join(home, ".config/blixard/contexts/test");
    for (const file of await readdir(directory))
      assert.equal((await stat(join(directory, file))).mode & 0o077, 0, file);
  });

  test("who uses the CLI keeps access, because the certificate is renewed in the last third of its lifetime", async () => {
    const name = await logIn();
    const files = openContextFiles({ HOME: home });
    const first = await files.readTrust("test");
    const listAfter = async (days: number): Promise<Outcome> => {
      const io = new FakeCliIo({ environment: { HOME: home } });
      io.now = () => Date.now() + days * DAY_MS;
      return { exitCode: await runCli(["vm", "list"], io), output: io.output, errors: io.errors };
    };
    assert.equal((await listAfter(200)).errors, "");
    assert.equal((await files.readTrust("test")).certificatePem, first.certificatePem, "it is not due");
    assert.equal((await listAfter(250)).errors, "");
    const second = await files.readTrust("test");
    assert.notEqual(second.certificatePem, first.certificatePem);
    assert.equal((await onLaptop("vm", "list")).exitCode, 0);
    assert.match((await onNode("access", "list")).output, new RegExp(`^${name} +operator +1 `, "m"));
  });

  test("who only runs a program with the client keeps access too", async (context) => {
    await logIn();
    const files = openContextFiles({ HOME: home });
    const first = await files.readTrust("test");
    context.mock.property(process, "env", { HOME: home });
    await using blixard = await connect();
    await assert.rejects(blixard.getVm("missing"), { code: "VM_NOT_FOUND" });
    assert.equal((await files.readTrust("test")).certificatePem, first.certificatePem, "it is not due");
    const laterMs = Date.now() + 250 * DAY_MS;
    const now = context.mock.method(Date, "now", () => laterMs);
    const answered = assert.rejects(blixard.getVm("missing"), { code: "VM_NOT_FOUND" });
    await waitFor(
      "a new certificate",
      async () => (await files.readTrust("test")).certificatePem !== first.certificatePem,
    );
    // The node's own certificate is not valid for so long.
    now.mock.restore();
    await answered;
  });

  test("can give copies of the login to many machines, which renew it independently", async () => {
    const name = await logIn();
    for (let machine = 0; machine <= accessLimits.keys; machine++) {
      const copy = join(home, `machine-${machine}`);
      await cp(join(home, ".config"), join(copy, ".config"), { recursive: true });
      const io = new FakeCliIo({ environment: { HOME: copy } });
      io.now = () => Date.now() + 250 * DAY_MS;
      assert.equal(await runCli(["vm", "list"], io), 0, io.errors);
    }
    assert.equal((await onLaptop("vm", "list")).errors, "");
    assert.match((await onNode("access", "list")).output, new RegExp(`^${name} +operator +1 `, "m"));
  });

  test("can pass the token without showing it in the list of processes", async () => {
    const file = join(home, "token");
    await writeFile(file, `${await newToken("--role", "operator")}\n`);
    const { exitCode, errors } = await onLaptop("login", `@${file}`);
    assert.equal(exitCode, 0, errors);
    const missing = await onLaptop("login", `@${file}.old`);
    assert.equal(missing.exitCode, 2);
    assert.match(missing.errors, /token file .*\.old cannot be read/);
  });

  test("is named by `explain` for a VM and a node", async () => {
    await api.manifests.create(anImage());
    await api.nodes.register({ registration: aRegistration(), instanceId: "first", leaseTtlMs: 60_000 });
    const token = (await onNode("access", "create", "ada", "--role", "admin")).output.trim();
    assert.equal((await onLaptop("login", token)).exitCode, 0);
    assert.equal((await onLaptop("vm", "create", "web", "--image", "demo")).exitCode, 0);
    assert.equal((await onNode("vm", "stop", "web")).exitCode, 0);
    const vm = await onLaptop("explain", "vm", "web");
    assert.match(
      vm.output,
      /^web is pending: .*\n\n\S+Z {2}user ada {2}created web\n +trace [0-9a-f]{32}\n\S+Z {2}owner/,
    );
    assert.equal((await onLaptop("node", "cordon", "node-1")).exitCode, 0);
    assert.match((await onNode("explain", "node", "node-1")).output, /user ada {2}cordoned node-1/);
    assert.match((await onLaptop("explain", "vm", "nobody")).errors, /there is no VM nobody .*VM_NOT_FOUND/);
    assert.match((await onLaptop("explain", "node", "node-9")).errors, /there is no node node-9 .*NODE_NOT_FOUND/);
  });

  test("may do what the role allows, and changes of the role apply at once", async () => {
    const token = (await onNode("access", "create", "ada", "--role", "viewer")).output.trim();
    assert.equal((await onLaptop("login", token)).exitCode, 0);
    const denied = await onLaptop("node", "cordon", "node-1");
    assert.equal(denied.exitCode, 1);
    assert.match(denied.errors, /user ada may not make this call .*PERMISSION_DENIED/);
    assert.equal((await denials(1))[0]?.attributes["blixard.audit.caller"], "user ada");
    await onNode("access", "create", "ada", "--role", "admin");
    assert.match((await onLaptop("node", "cordon", "node-1")).errors, /NODE_NOT_FOUND/);
  });

  test("can revoke a lost laptop, whose next call is refused, without affecting others", async () => {
    const name = await logIn();
    assert.equal((await onNode("access", "revoke", name)).exitCode, 0);
    const { exitCode, errors } = await onLaptop("vm", "list");
    assert.equal(exitCode, 1);
    assert.match(errors, new RegExp(`access of user ${name} was revoked .*CERTIFICATE_INVALID`));
    assert.equal((await onNode("vm", "list")).exitCode, 0);
    assert.equal(await logIn(), name, "a new token gives a new certificate");
    assert.equal((await onLaptop("vm", "list")).exitCode, 0);
  });

  test("can give up the own access, and sees that it worked", async () => {
    const token = (await onNode("access", "create", "ada", "--role", "admin")).output.trim();
    assert.equal((await onLaptop("login", token)).exitCode, 0);
    const { exitCode, output, errors } = await onLaptop("access", "revoke", "ada");
    assert.equal(exitCode, 0, errors);
    assert.match(output, /access of ada is revoked/);
    assert.match((await onLaptop("vm", "list")).errors, /access of user ada was revoked/);
  });

  test("who is the only admin is warned when giving that up, and can get it back on a node", async () => {
    const makeAdmin = async (name: string) => (await onNode("access", "create", name, "--role", "admin")).output.trim();
    await onLaptop("login", await makeAdmin("ada"));
    const warning = /^warning: ada was the only admin.*`blixard access create ada --role admin`/m;
    assert.match((await onLaptop("access", "create", "ada", "--role", "viewer")).errors, warning);
    await makeAdmin("ada");
    await makeAdmin("bob");
    assert.equal((await onLaptop("access", "revoke", "bob")).errors, "");
    assert.match((await onLaptop("access", "revoke", "ada")).errors, warning);
  });

  test("whose access is revoked also loses open calls", async () => {
    const name = await logIn();
    const io = new FakeCliIo({ environment: { HOME: home } });
    const watching = runCli(["vm", "watch"], io);
    await waitFor("the open call", () => api.telemetry.value(grpcServerStreamActive, watchVms) === 1);
    await onNode("access", "revoke", name);
    assert.equal(await watching, 1);
    assert.match(io.errors, new RegExp(`access of user ${name} was revoked .*CERTIFICATE_INVALID`));
  });

  test("can switch between clusters and the local node", async () => {
    await logIn();
    assert.match(
      (await onLaptop("login", await newToken("--role", "operator"), "--context", "staging")).output,
      /context staging/,
    );
    assert.equal((await onLaptop("context", "use", "test")).exitCode, 0);
    assert.match((await onLaptop("context", "list")).output, /^\* test/m);
    assert.equal((await onLaptop("vm", "list", "--context", "staging")).exitCode, 0);
    assert.match((await onLaptop("vm", "list", "--context", "nowhere")).errors, /CONTEXT_NOT_FOUND/);
    await onLaptop("context", "use", "local");
    assert.match((await onLaptop("vm", "list")).errors, /no node is running with the data directory/);
    await onLaptop("context", "use", "test");
    assert.match((await onLaptop("context", "remove", "test")).output, /commands use the context local from now on/);
    assert.doesNotMatch((await onLaptop("context", "list")).output, /test +test/);
  });
});

describe("a token", () => {
  test("that was used is refused, counted and recorded, and the first user is not affected", async () => {
    const token = await newToken("--role", "operator");
    await onLaptop("login", token);
    const again = await onLaptop("login", token);
    assert.equal(again.exitCode, 1);
    assert.match(again.errors, /the token was used by .*TOKEN_INVALID/);
    assert.match(again.errors, /next: .*blixard access create NAME/);
    assert.match(String((await denials(1))[0]?.attributes["blixard.audit.detail"]), /the token was used by/);
    const rejected = api.telemetry.value(grpcServerRejected, { "blixard.grpc.rejection_reason": "auth" });
    assert.equal(rejected, 1);
    assert.equal((await onLaptop("vm", "list")).exitCode, 0);
  });

  test("can still be used after a login that could not be stored", async () => {
    const token = await newToken("--role", "operator");
    // Nobody can create files there.
    const failed = await run({ HOME: "/sys" }, ["login", token]);
    assert.equal(failed.exitCode, 2);
    assert.match(failed.errors, /FILE_UNUSABLE/);
    const { exitCode, errors } = await onLaptop("login", token);
    assert.equal(exitCode, 0, errors);
  });

  test("that is wrong, revoked, or has no address is refused", async () => {
    const token = await newToken("--role", "operator");
    const wrong = token.replace(/.{4}@/, "AAAA@");
    assert.match((await onLaptop("login", wrong)).errors, /wrong, has expired or was revoked .*TOKEN_INVALID/);
    assert.match(
      (await onLaptop("login", token.slice(0, token.indexOf("@")))).errors,
      /the token has no address .*TOKEN_INVALID/,
    );
    const id = /^[0-9a-f]{12}/m.exec((await onNode("cluster", "token", "list")).output)?.[0] ?? "";
    assert.equal((await onNode("cluster", "token", "revoke", id)).exitCode, 0);
    assert.match((await onLaptop("login", token)).errors, /TOKEN_INVALID/);
    assert.match((await onNode("cluster", "token", "list")).output, /There are no tokens/);
  });

  test("is not sent to another cluster", async (context) => {
    const other = await startApi(context, { trust: true });
    const token = (await newToken("--role", "operator")).replace(api.addresses.tcp, other.addresses.tcp);
    assert.match((await onLaptop("login", token)).errors, /does not belong to the cluster that the token is for/);
    assert.equal(other.telemetry.logs.filter(({ eventName }) => eventName === "blixard.audit").length, 0);
  });
});

describe("a certificate is refused with the reason", () => {
  async function callWith(trust: TrustMaterial): Promise<string> {
    const files = openContextFiles({ HOME: home });
    const context = await files.read("test");
    const { authoritiesPem } = await files.readTrust("test");
    await files.write(context, { ...trust, authoritiesPem });
    const { exitCode, errors } = await onLaptop("vm", "list");
    assert.equal(exitCode, 1);
    return errors;
  }

  test("if another cluster issued it, even one with the same ID", async () => {
    const name = await logIn();
    const { clusterId } = await openContextFiles({ HOME: home }).read("test");
    const foreign = await createTrustedCluster("9d3c2b1a-7f0a-4d5e-9a53-0b1f6f1c9e11");
    assert.match(await callWith(await foreign.user(name)), /is for cluster 9d3c.*CERTIFICATE_INVALID/);
    const forger = await createTrustedCluster(clusterId);
    assert.match(await callWith(await forger.user(name)), /not signed by this cluster.*CERTIFICATE_INVALID/);
    await denials(2);
  });

  test("if it has expired, which the CLI notices before it calls", async () => {
    const name = await logIn();
    const cluster = await createTrustedCluster("any");
    assert.match(
      await callWith(await cluster.user(name, -60_000)),
      /your certificate expired at .*CERTIFICATE_INVALID/,
    );
  });
});

describe("a node", () => {
  const own = { nodeId: "node-2", version: "0.2.0", addresses: ["127.0.0.2"], now: () => Date.now() };

  function renewerOf(clusterId: string): (trust: TrustMaterial) => Promise<TrustMaterial> {
    const telemetry = createMemoryTelemetry();
    return (trust) =>
      requestCertificate(async (certificateRequest) => {
        const peers = createPeerConnections({ clusterId, trust: () => trust, now: own.now, telemetry });
        try {
          const client = peers.client(MembershipService, api.addresses.tcp);
          const { certificate, authorities } = await client.renew({ certificateRequest, addresses: own.addresses });
          return { certificatePem: certificate, authoritiesPem: authorities };
        } finally {
          peers.close();
        }
      });
  }

  /** As the agent of the joined node. */
  function connectAgent(joined: JoinedCluster) {
    const telemetry = createMemoryTelemetry();
    const peers = createPeerConnections({ ...joined, trust: () => joined, now: own.now, telemetry });
    const client = peers.client(ControlPlaneService, api.addresses.tcp);
    return {
      controlPlane: createRemoteControlPlane({
        client,
        instanceId: "second",
        clock: createSystemClock(),
        tracing: telemetry.tracing,
      }),
      [Symbol.dispose]: () => peers.close(),
    };
  }

  test("joins with a token, and renews its certificate with the current one", async () => {
    const joined = await joinCluster({ ...own, invitation: await newToken("--role", "node") });
    assert.deepEqual([joined.clusterName, joined.servers], ["test", [api.addresses.tcp]]);
    const { clusterId } = joined;
    const renew = renewerOf(clusterId);
    const renewed = await renew(await renew(joined));
    assert.notEqual(renewed.certificatePem, joined.certificatePem);
    const person = await createTrustedCluster(clusterId);
    await assert.rejects(
      renew({ ...(await person.user("ada")), authoritiesPem: joined.authoritiesPem }),
      /not signed by/,
    );
  });

  test("that was removed is refused, and can join again with a new token", async () => {
    const joined = await joinCluster({ ...own, invitation: await newToken() });
    const { leaseId } = await api.nodes.register({
      registration: aRegistration({ id: "node-2" }),
      instanceId: "first",
      leaseTtlMs: 60_000,
    });
    const renew = renewerOf(joined.clusterId);
    await renew(joined);
    await api.store.revokeLease(leaseId);
    const removed = await onNode("node", "remove", "node-2");
    assert.equal(removed.exitCode, 0, removed.errors);
    await assert.rejects(renew(joined), /node-2 was removed from the cluster/);
    await renew(await joinCluster({ ...own, invitation: await newToken() }));
  });

  /** Of a node whose data directory is `home`. */
  function configure(): Config {
    const environment = { BLIXARD_NODE__DATA_DIR: home, BLIXARD_NODE__BIND: "127.0.0.2:0" };
    return parseConfig({ environment, host: { isRoot: false, workingDirectory: "/" } }).config;
  }

  test("can use its token again if it could not store the certificate", async () => {
    const { nodeId, version } = own;
    const invitation = await newToken("--role", "node");
    const enter = () => joinByInvitation(configure(), { nodeId, version, invitation }, createSystemClock());
    const files = trustFilesIn(join(home, "trust"), "node");
    await mkdir(files.identityFile, { recursive: true });
    await assert.rejects(enter(), { code: "DATA_DIRECTORY_UNUSABLE" });
    await rm(files.identityFile, { recursive: true });
    const clusterId = await enter();
    await renewerOf(clusterId)((await readTrustMaterial(files)) ?? assert.fail());
    assert.deepEqual((await readdir(files.directory)).toSorted(), ["node-authorities.pem", "node.pem"]);
  });

  test("returns with a token after it was removed, or its cluster has lost the store, although its certificate is valid", async (context) => {
    const { nodeId, version } = own;
    const [config, clock] = [configure(), createSystemClock()];
    const clusterId = await joinByInvitation(config, { nodeId, version, invitation: await newToken() }, clock);
    const registration = aRegistration({ id: nodeId });
    const { leaseId } = await api.nodes.register({ registration, instanceId: "first", leaseTtlMs: 60_000 });
    await api.store.revokeLease(leaseId);
    assert.equal((await onNode("node", "remove", nodeId)).exitCode, 0);
    const files = trustFilesIn(join(home, "trust"), "node");
    const returnWith = async (invitation: string): Promise<void> => {
      await joinAgain(config, { nodeId, version, clusterId, invitation }, clock);
      await renewerOf(clusterId)((await readTrustMaterial(files)) ?? assert.fail());
    };
    await returnWith(await newToken("--role", "node"));
    // It has the same ID and other authorities.
    api = await startApi(context, { trust: true });
    await returnWith(await newToken("--role", "node"));
  });

  test("whose certificate was damaged or has expired gets another one with a token", async () => {
    const config = configure();
    const clock = createSystemClock();
    const { nodeId, version } = own;
    const clusterId = await joinByInvitation(config, { nodeId, version, invitation: await newToken() }, clock);
    const joinWithToken = async (to = clusterId): Promise<void> => {
      const invitation = await newToken("--role", "node", "--name", nodeId);
      await joinAgain(config, { nodeId, version, invitation, clusterId: to }, clock);
    };
    const files = trustFilesIn(join(home, "trust"), "node");
    const first = await readFile(files.identityFile, "utf8");
    await joinWithToken();
    assert.equal(await readFile(files.identityFile, "utf8"), first, "a valid certificate stays");

    await writeFile(files.identityFile, "");
    await assert.rejects(joinWithToken("another cluster"), { code: "TOKEN_INVALID" });
    await joinWithToken();
    const renew = renewerOf(clusterId);
    await renew((await readTrustMaterial(files)) ?? assert.fail());

    await writeTrustMaterial(files, await (await createTrustedCluster(clusterId)).node(nodeId, -60_000));
    await joinWithToken();
    await renew((await readTrustMaterial(files)) ?? assert.fail());
  });

  test("is refused with a token for users, and with the ID of another node", async () => {
    await assert.rejects(
      joinCluster({ ...own, invitation: await newToken("--role", "operator") }),
      /the token is for a person, not for a machine/,
    );
    const invitation = await newToken("--role", "node");
    await assert.rejects(
      joinCluster({ ...own, nodeId: "node-1", invitation }),
      /the cluster has a node node-1 already/,
    );
    await joinCluster({ ...own, invitation });
  });

  test("can only report about itself; other reports are refused and recorded", async () => {
    const joined = await joinCluster({ ...own, invitation: await newToken("--role", "node") });
    await api.nodes.register({
      registration: aRegistration({ id: "node-1" }),
      instanceId: "first",
      leaseTtlMs: 60_000,
    });
    using agent = connectAgent(joined);
    const report = (nodeId: string) =>
      agent.controlPlane.reportStatus({ status: aStatus({ vmId: "vm", nodeId }), sequence: 1 });
    await assert.rejects(report("node-1"), {
      code: "PERMISSION_DENIED",
      message: /node-2 may not report for node-1/,
    });
    assert.equal(api.cache.snapshot().status("node-1", "vm"), undefined);
    await report("node-2");
  });

  test("learns from its next heartbeat that it has lost its lease", async () => {
    const joined = await joinCluster({ ...own, invitation: await newToken("--role", "node") });
    using agent = connectAgent(joined);
    const { leaseId } = await agent.controlPlane.register(aRegistration({ id: "node-2" }));
    await agent.controlPlane.heartbeat(leaseId);
    await api.store.revokeLease(leaseId);
    await assert.rejects(agent.controlPlane.heartbeat(leaseId), { code: "LEASE_LOST" });
  });

  test("is refused if its version is too different, and can use the token later with another version", async () => {
    const registration = aRegistration({ id: "node-1", version: "0.2.0" });
    await api.nodes.register({ registration, instanceId: "first", leaseTtlMs: 60_000 });
    await waitFor("the node to be known", () => api.cache.snapshot().node("node-1")?.alive === true);
    const invitation = await newToken("--role", "node");
    await assert.rejects(
      joinCluster({ ...own, version: "0.4.0", invitation }),
      /node-2 has version 0.4.0, and node node-1 has 0.2.0/,
    );
    await assert.rejects(joinCluster({ ...own, version: "0.1.0", invitation }), /node-2 has version 0.1.0/);
    await joinCluster({ ...own, version: "0.3.0", invitation });
  });
});
