/** What somebody can do with the key of a node that is not a server. */
import assert from "node:assert/strict";
import { hash, X509Certificate } from "node:crypto";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { create, type DescMethod, type DescService } from "@bufbuild/protobuf";
import { createClient, type Interceptor, type StreamRequest, type Transport } from "@connectrpc/connect";
import { apiServices } from "#api/api-services.ts";
import { nodeShareLimits } from "#store/writes/node-share.ts";
import { NODE_PART } from "#api/transport/http-connections.ts";
import { openContextFiles } from "#cli/client/contexts.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { ApplyService, DeclarationsSchema, type DiffRequest } from "#gen/api/blixard/v1/apply_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { TunnelEndpoint } from "#model/network/network.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { joinCluster } from "#peer/join-cluster.ts";
import { createRemoteControlPlane } from "#peer/remote-control-plane.ts";
import { assignmentCodec } from "#store/records/codecs.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { connect } from "#sdk/main.ts";
import { assignmentKey } from "#store/kv/keys.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { type ApiFixtureOptions, noMachines } from "#test/support/api-server.ts";
import { openTransport, startProjects } from "#test/support/project-scene.ts";
import { anImage, aRegistration, aReportOrder, aStatus } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { PROOF_LIFETIME_MS, signCalls } from "#trust/call-proof.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { createNodeClient, deferRefusals, fromRpcError } from "#wire/rpc-error.ts";

/** The methods that it may call at all. A new method is closed to it until somebody adds it here. */
const OPEN_METHODS = {
  AccessService: ["Login", "MoveLogin", "GetNodeProof"],
  ClusterService: ["GetClusterStatus"],
  NodeService: ["GetNode", "ListNodes"],
  MembershipService: ["Join", "Renew", "CertifyMember", "FetchClusterKey", "ReportTrust", "CheckKeys", "ListServers"],
  // These act for the node in the certificate.
  ControlPlaneService: [
    "RegisterNode",
    "RenewLease",
    "WatchAssignments",
    "ReportStatus",
    "EndMigration",
    "ChangeDiskCopy",
    "ChangeVolume",
    "PermitJobStart",
    "AskRestartTurn",
    "FindLogDestination",
    "ReadVmSecrets",
    "ResolveImage",
    "ListSpareImages",
    "ListImageDeletions",
    "ListImages",
    "WatchObjects",
  ],
  NodeNetworkService: ["ReadMemberUses", "ReadMemberHealth", "ClaimCalls"],
  MachineService: ["Ping", "AppendLog", "ReceiveGuest", "ReadChunk"],
};

async function stealAgent(context: TestContext, options?: ApiFixtureOptions) {
  const scene = await startProjects(context, options);
  const invitation = (await scene.owner.run("cluster token create")).trim();
  const joined = await joinCluster({ invitation, nodeId: "stolen", version: "", addresses: [], now: Date.now });
  const tls = clientTlsOptions(joined, { clusterId: joined.clusterId, acceptsAgent: () => true, now: Date.now });
  const transport = (interceptors: Interceptor[] = [], address = scene.api.addresses.tcp): Transport =>
    deferRefusals(openTransport(context, address, tls, interceptors));
  const client = <S extends DescService>(service: S, ...interceptors: Interceptor[]) =>
    createClient(service, transport(interceptors));
  const tracing = scene.api.telemetry.tracing;
  const controlPlane = createRemoteControlPlane({
    client: createNodeClient(ControlPlaneService, transport()),
    instanceId: "first",
    clock: createSystemClock(),
    tracing,
  });
  return { ...scene, joined, transport, client, controlPlane };
}

function callingAs(caller: string | TrustMaterial): Interceptor {
  const text =
    typeof caller === "string" ? caller : new X509Certificate(caller.certificatePem).raw.toString("base64url");
  return (next) => (request) => {
    request.header.set("blixard-caller", text);
    return next(request);
  };
}

/** "ok", or the error. */
function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "ok",
    (error: unknown) => `${fromRpcError(error).code}: ${fromRpcError(error).message}`,
  );
}

async function* emptyRequest() {
  yield {};
}

async function callOnce(transport: Transport, method: DescMethod): Promise<void> {
  const streaming = method as DescMethod & { readonly methodKind: "bidi_streaming" };
  // A watch may have nothing to say.
  const timeoutMs = method.name.startsWith("Watch") && method.parent === ControlPlaneService ? 500 : 0;
  const ended = new AbortController();
  const { message } = await transport.stream(streaming, ended.signal, timeoutMs, {}, emptyRequest());
  await message[Symbol.asyncIterator]()
    .next()
    .finally(() => ended.abort());
}

async function openMethodsAt(transport: Transport): Promise<Record<string, string[]>> {
  const open: Record<string, string[]> = {};
  for (const method of apiServices.flatMap(({ descriptor }) => descriptor.methods)) {
    const outcome = await outcomeOf(callOnce(transport, method));
    if (!/^PERMISSION_DENIED: .*may not (make this call|call for another node)/.test(outcome))
      (open[method.parent.name] ??= []).push(method.name);
  }
  return open;
}

test("it may call only what nodes need, also in the name of its owner", async (context) => {
  const { transport } = await stealAgent(context);
  assert.deepEqual(await openMethodsAt(transport()), OPEN_METHODS);
  assert.deepEqual(await openMethodsAt(transport([callingAs("owner")])), OPEN_METHODS);
});

test("it gets no more at another agent, or through one", async (context) => {
  const { transport, startAgent } = await stealAgent(context);
  const open = await openMethodsAt(transport([], await startAgent()));
  const { ClusterService: _cluster, NodeService: _nodes, ...ofNodes } = OPEN_METHODS;
  assert.deepEqual(open, ofNodes);
});

test("its owner sees the nodes, and is told where other commands work", async (context) => {
  const { agentOwner, startAgent } = await startProjects(context);
  await startAgent();
  assert.match(await agentOwner.run("node list"), /node-2/);
  await agentOwner.run("cluster status");
  for (const command of ["vm list", "access create eve --role admin", "cluster token create"]) {
    assert.match(await agentOwner.fail(command), /node-2 is not a server.*Run the command on a server.*blixard login/s);
  }
});

test("it cannot act as a user whose certificate it has seen, or as another node", async (context) => {
  const { client, logIn, joined, api } = await stealAgent(context);
  const { trust } = await logIn("ada", "--role admin");
  const list = (...interceptors: Interceptor[]) => outcomeOf(client(VmService, ...interceptors).listVms({}));
  assert.match(await list(callingAs(trust)), /its user has not signed/);
  assert.match(await list(callingAs(trust), signCalls(joined.privateKeyPem, "stolen", Date.now)), /has not signed/);
  assert.match(await list(callingAs(joined)), /may not call for another node/);
  const denied = () =>
    api.telemetry.logs.filter(({ attributes }) => attributes["blixard.audit.forwarded_by"] === "stolen");
  await waitFor("a record of each attempt", () => denied().length === 3);
});

test("a call that a user has signed works only unchanged, for a few minutes, and from the node that got it", async (context) => {
  const { client, logIn } = await stealAgent(context);
  const { trust } = await logIn("ada", "--role admin");
  const signed = (nodeId = "stolen", ageMs = 0) => signCalls(trust.privateKeyPem, nodeId, () => Date.now() - ageMs);
  const vms = (...interceptors: Interceptor[]) => client(VmService, callingAs(trust), ...interceptors);
  const start = (...interceptors: Interceptor[]) => outcomeOf(vms(...interceptors).startVm({ vm: "web" }));
  const changing =
    (change: object): Interceptor =>
    (next) =>
    (request) =>
      next({ ...request, ...change });
  assert.match(await start(signed()), /^VM_NOT_FOUND/, "the call was accepted");
  assert.match(await start(signed("node-2")), /has not signed/);
  assert.match(await start(signed("stolen", PROOF_LIFETIME_MS + 1_000)), /too old/);
  const message = create(VmService.method.startVm.input, { vm: "db" });
  assert.match(await start(signed(), changing({ message })), /has not signed/);
  const url = `https://node.blixard.internal/${VmService.typeName}/DeleteVm`;
  assert.match(await start(signed(), changing({ url })), /has not signed/);
  const watch = vms(
    signed(),
    changing({
      message: (async function* () {
        yield create(VmService.method.watchVms.input, { allProjects: true });
      })(),
    }),
  ).watchVms({});
  assert.match(await outcomeOf(watch[Symbol.asyncIterator]().next()), /has not signed/);
});

test("commands and programs work through an agent, and the audit log names it", async (context) => {
  const { api, logIn, startAgent, addImage } = await startProjects(context);
  const ada = await logIn("ada", "--role admin");
  await addImage("default", "demo");
  const environment = { HOME: `${api.directory}/ada` };
  const files = openContextFiles(environment);
  const servers = [await startAgent()];
  await files.write({ ...(await files.read("test")), servers }, ada.trust);
  await ada.run("vm create web --image demo");
  const record = api.telemetry.logs.find(({ attributes }) => attributes["blixard.audit.subject"] === "web");
  const { "blixard.audit.caller": caller, "blixard.audit.forwarded_by": node } = record?.attributes ?? {};
  assert.deepEqual([caller, node], ["user ada", "node-2"]);
  context.mock.property(process, "env", environment);
  await using blixard = await connect();
  await assert.rejects(blixard.getVm("missing"), { code: "VM_NOT_FOUND" });
});

test("it cannot make others take it for a server", async (context) => {
  const { api, controlPlane, client } = await stealAgent(context);
  await controlPlane.register(aRegistration({ id: "stolen", server: true, apiAddress: "10.0.0.9:7001" }));
  await waitFor("the registration", () => api.cache.snapshot().node("stolen"));
  assert.deepEqual(api.cache.snapshot().serverAddresses(), []);
  assert.match(await outcomeOf(client(MachineService).listSnapshots({})), /is not a server/);
});

test("it cannot put text into the firewall rules and tunnels of other nodes", async (context) => {
  const { controlPlane } = await stealAgent(context);
  const wireGuard = { publicKey: Buffer.alloc(32, 1).toString("base64"), port: 7002 };
  const register = (values: Partial<TunnelEndpoint>) => {
    const tunnel = { address: "10.0.0.9", port: 7001, wireGuard, ...values };
    return outcomeOf(controlPlane.register(aRegistration({ id: "stolen", tunnel })));
  };
  for (const values of [
    ...["10.0.0.9\n# text", "example.com", "", "0.0.0.0", "224.0.0.1"].map((address) => ({ address })),
    ...[0, 65_536].map((mtuBytes) => ({ mtuBytes })),
    ...[0, 65_536].flatMap((port) => [{ port }, { wireGuard: { ...wireGuard, port } }]),
    ...[`${wireGuard.publicKey}\n# text`, "short"].map((publicKey) => ({ wireGuard: { ...wireGuard, publicKey } })),
  ])
    assert.match(await register(values), /^INVALID_ARGUMENT/, JSON.stringify(values));
  assert.equal(await register({}), "ok");
});

test("it cannot put text into the lists of servers and members", async (context) => {
  const { controlPlane } = await stealAgent(context);
  const register = (values: { apiAddress?: string; peerUrl?: string }) =>
    outcomeOf(controlPlane.register(aRegistration({ id: "stolen", ...values })));
  for (const values of [{ apiAddress: "some text" }, { peerUrl: "https://some text" }, { peerUrl: "10.0.0.9:7002" }])
    assert.match(await register(values), /^INVALID_ARGUMENT/, JSON.stringify(values));
  assert.equal(await register({ apiAddress: "[fd00::9]:7001", peerUrl: "https://[fd00::9]:7002" }), "ok");
});

test("it cannot prevent its removal by sending heartbeats", async (context) => {
  const { api, owner, controlPlane } = await stealAgent(context);
  const { leaseId } = await controlPlane.register(aRegistration({ id: "stolen" }));
  await waitFor("the registration", () => api.cache.snapshot().node("stolen")?.alive);
  assert.match(await owner.fail("node remove stolen --force"), /still answers.*--revoke/s);
  await controlPlane.heartbeat(leaseId);
  const removal = owner.run("node remove stolen --revoke");
  await waitFor("a refusal", async () =>
    (await outcomeOf(controlPlane.heartbeat(leaseId))).startsWith("CERTIFICATE_INVALID"),
  );
  await api.store.revokeLease(leaseId);
  assert.match(await removal, /is being removed/);
});

test("it gets the images of its own VMs, and of others only the names", async (context) => {
  const { api, addImage, controlPlane, client } = await stealAgent(context);
  const chunkOf = (name: string): string => hash("sha256", name);
  for (const name of ["own", "foreign"]) {
    await addImage("default", name, {
      files: anImage().files.map((file) => ({ ...file, chunkSha256: [chunkOf(name)] })),
    });
  }
  const { spec, ...assignment } = anAssignment();
  const put = putRecord(assignmentKey("stolen", assignment.vmId), assignmentCodec, {
    ...assignment,
    spec: { ...spec, image: "own" },
  });
  await api.cache.waitForRevision((await api.store.transact({ compare: [], success: [put] })).revision);
  assert.equal((await controlPlane.resolveImage("own")).name, "own");
  await assert.rejects(controlPlane.resolveImage("foreign"), { code: "IMAGE_NOT_FOUND" });
  assert.deepEqual(
    (await controlPlane.listImages()).map(({ files }) => files),
    [[], []],
  );
  const { readChunk } = client(MachineService);
  assert.match(
    await outcomeOf(readChunk({ sha256: chunkOf("own") })),
    /^IMAGE_CORRUPT/,
    "the server has looked for it",
  );
  assert.match(await outcomeOf(readChunk({ sha256: chunkOf("foreign") })), /^PERMISSION_DENIED/);
});

test("it gets in advance only the images of VMs that could fail over to it", async (context) => {
  const { owner, addImage, controlPlane } = await stealAgent(context);
  await controlPlane.register(aRegistration({ id: "stolen" }));
  const settings = { moves: "", held: " --on-node-loss hold", far: " --constraint zone=far" };
  for (const [name, more] of Object.entries(settings)) {
    await addImage("default", name);
    await owner.run(`vm create ${name} --image ${name}${more}`);
  }
  assert.deepEqual(
    (await controlPlane.listSpareImages()).map(({ name }) => name),
    ["moves"],
  );
  assert.equal((await controlPlane.resolveImage("moves")).name, "moves");
  await assert.rejects(controlPlane.resolveImage("far"), { code: "IMAGE_NOT_FOUND" });
  await owner.run("node cordon stolen");
  await assert.rejects(controlPlane.resolveImage("moves"), { code: "IMAGE_NOT_FOUND" });
});

test("it gets only the secrets of guests that it has to run", async (context) => {
  const { api, owner, controlPlane } = await stealAgent(context);
  await owner.run("secret create password --generate");
  async function readAs(nodeId: string, changes: Parameters<typeof anAssignment>[0]): Promise<string> {
    const assignment = anAssignment({ secretVersions: { password: 1 }, ...changes }, { secrets: { KEY: "password" } });
    const put = putRecord(assignmentKey(nodeId, assignment.vmId), assignmentCodec, assignment);
    await api.cache.waitForRevision((await api.store.transact({ compare: [], success: [put] })).revision);
    return new TextDecoder().decode((await controlPlane.readVmSecrets(assignment.vmId, 1))["KEY"]);
  }
  const refused = { code: "VM_NOT_ON_NODE" };
  await assert.rejects(readAs("other", {}), refused);
  await assert.rejects(readAs("stolen", { role: "copy" }), refused);
  await assert.rejects(readAs("stolen", { role: "former" }), refused);
  await assert.rejects(readAs("stolen", { desiredState: "stopped" }), refused);
  await assert.rejects(readAs("stolen", { project: "shop" }), { code: "SECRET_UNAVAILABLE" });
  assert.match(await readAs("stolen", {}), /^\w{40}$/);
});

test("it can neither change, cut nor repeat a stream that a user has signed", async (context) => {
  const { client, logIn } = await stealAgent(context);
  const { trust } = await logIn("ada", "--role admin");
  const sign = signCalls(trust.privateKeyPem, "stolen", Date.now);
  async function* declared() {
    const { input } = ApplyService.method.diff;
    yield create(input, { message: { case: "header", value: { name: "shop.toml" } } });
    for (const _part of [1, 2]) yield create(input, { message: { case: "declarations", value: {} } });
  }
  function diff(change: (messages: DiffRequest[]) => DiffRequest[], times = 1): Promise<string> {
    const passOn: Interceptor = (next) => async (request) => {
      const messages = (await Array.fromAsync(request.stream ? request.message : [])) as DiffRequest[];
      const send = () => next({ ...request, message: Readable.from(change(messages)) } as StreamRequest);
      for (let count = 1; count < times; count++)
        await Array.fromAsync((await send()).message as AsyncIterable<object>);
      return send();
    };
    return outcomeOf(client(ApplyService, callingAs(trust), sign, passOn).diff(declared()));
  }
  const other = create(DeclarationsSchema, { items: [{}] });
  const changes: Record<string, (messages: DiffRequest[]) => DiffRequest[]> = {
    changed: (all) =>
      all.map((each, index) => (index === 1 ? { ...each, message: { case: "declarations", value: other } } : each)),
    reordered: (all) => [...all.slice(0, 1), ...all.slice(1).toReversed()],
    dropped: (all) => all.toSpliced(1, 1),
    cut: (all) => all.slice(0, -1),
    unsigned: (all) => all.map((each) => ({ ...each, proof: new Uint8Array() })),
  };
  assert.equal(await diff((all) => all), "ok");
  for (const [name, change] of Object.entries(changes)) assert.match(await diff(change), /has not signed/, name);
  assert.match(await diff((all) => all, 2), /passed on the same call twice/);
});

test("it can repeat a change only if its operation ID makes that harmless", async (context) => {
  const { client, logIn } = await stealAgent(context);
  const { trust } = await logIn("ada", "--role admin");
  const twice: Interceptor = (next) => async (request) => {
    await outcomeOf(next(request));
    return next(request);
  };
  const vms = client(VmService, callingAs(trust), signCalls(trust.privateKeyPem, "stolen", Date.now), twice);
  assert.match(await outcomeOf(vms.restartVm({ vm: "web", operationId: "first" })), /^VM_NOT_FOUND/);
  assert.match(await outcomeOf(vms.restartVm({ vm: "web" })), /passed on the same call twice/);
});

test("it cannot fill the store with orphans or with large records", async (context) => {
  const { api, controlPlane } = await stealAgent(context);
  let sequence = 0;
  const report = (values: Partial<VmStatus>) =>
    controlPlane.reportStatus(
      { status: aStatus({ nodeId: "stolen", ...values }), sequence: ++sequence },
      context.signal,
    );
  const large = "x".repeat(nodeShareLimits.recordBytes);
  await assert.rejects(report({ message: large }), { code: "REQUEST_TOO_LARGE" });
  const registration = aRegistration({ id: "stolen", acceleratorReason: large });
  await assert.rejects(controlPlane.register(registration), { code: "REQUEST_TOO_LARGE" });

  const orphan = { description: undefined, diskBytes: 0 };
  const statuses = createStatusRepository(api.store);
  let revision = 0n;
  for (let index = 1; index < nodeShareLimits.orphans; index++) {
    const status = { ...aStatus({ vmId: `vm-${index}`, orphan }), nodeId: "stolen" };
    revision = (await statuses.report(status, aReportOrder())) ?? assert.fail();
  }
  await api.cache.waitForRevision(revision);
  await report({ vmId: "last", orphan });
  await waitFor("the last orphan", () => api.cache.snapshot().status("stolen", "last"));
  await assert.rejects(report({ vmId: "further", orphan }), { code: "QUOTA_EXCEEDED" });
  await report({ vmId: "last", orphan, message: "it is known, so it may change" });
  await report({ vmId: "last", orphan, removed: true });
  await waitFor("the end of that orphan", () => api.cache.snapshot().status("stolen", "last") === undefined);
  await report({ vmId: "further", orphan });
});

test("it cannot take the connections of the other nodes", async (context) => {
  const { transport, startAgent, agentOwner } = await stealAgent(context, {
    limits: { maximumNodeConnections: 2 / NODE_PART },
  });
  const ping = () => outcomeOf(createClient(MachineService, transport()).ping({}));
  assert.deepEqual([await ping(), await ping()], ["ok", "ok"]);
  assert.match(await ping(), /^NODE_UNREACHABLE/);
  await startAgent();
  assert.match(await agentOwner.run("node list"), /node-2/);
});

test("it adds text only to the logs of VMs that it has had", async (context) => {
  const appended: string[] = [];
  const machines = {
    ...noMachines,
    async appendLog(vmId: string) {
      appended.push(vmId);
      return [];
    },
  };
  const { api, client } = await stealAgent(context, { machines });
  const assignment = anAssignment({ vmId: "own", role: "former" });
  const put = putRecord(assignmentKey("stolen", "own"), assignmentCodec, assignment);
  await api.cache.waitForRevision((await api.store.transact({ compare: [], success: [put] })).revision);
  for (const vmId of ["foreign", "own"]) await client(MachineService).appendLog({ vmId, piece: { epoch: 1n } });
  assert.deepEqual(appended, ["own"]);
});

test("the calls that it has opened as a server end when it no longer counts as one", async (context) => {
  const { api, client } = await stealAgent(context);
  async function register(server: boolean): Promise<void> {
    const request = { registration: aRegistration({ id: "stolen", server }), instanceId: "first", leaseTtlMs: 60_000 };
    await api.cache.waitForRevision((await api.nodes.register(request)).revision);
  }
  await register(true);
  const watch = client(VmService, callingAs("owner")).watchVms({})[Symbol.asyncIterator]();
  await watch.next();
  await register(false);
  api.server.recheckCallers();
  assert.match(await outcomeOf(watch.next()), /^PERMISSION_DENIED.*is not a server/);
});
