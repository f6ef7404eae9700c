/**
 * Viewers see no commands and no kernel arguments, and users of a project see no addresses of nodes, by any call.
 *
 * Marked values are planted wherever the cluster keeps or reports such things. Then a user sends every call of the API,
 * and all answers and errors are searched for the marks. A user who may see them shows that the calls find them.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { create, type DescMethod, type Message, toJsonString } from "@bufbuild/protobuf";
import type { Transport } from "@connectrpc/connect";
import { apiServices } from "#api/api-services.ts";
import { hideDetails } from "#api/call/hide-details.ts";
import { rulesOf } from "#api/call/method-rules.ts";
import { BlixardError, causeChain } from "#base/errors.ts";
import { ReadLogsResponseSchema } from "#gen/api/blixard/v1/log_pb.ts";
import { ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { cancelRelease } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { assignedOf, changeActiveRun } from "#kinds/declared/job/runs.ts";
import { type Kind, type KindMessage, nameOf, type ObjectOf } from "#kinds/kind.ts";
import { volumeKind, withData } from "#kinds/declared/volume.ts";
import { objectKey, placementKey } from "#store/kv/keys.ts";
import { objectCodec, placementCodec } from "#store/records/codecs.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { noMachines } from "#test/support/api-server.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aDiskSet, aPlacement } from "#test/support/placement-fixtures.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { buildSpan } from "#test/support/spans.ts";
import { anImage, aRegistration, aReportOrder, aSavedMachine, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

const MARK = "marked";
const [IPV4, IPV6] = ["192.168.77.1", "fd77::1"];
const ADDRESS = /192\.168\.77\.1\b|fd77::1/;
const TROUBLE = `cannot reach ${IPV4}:7001 or [${IPV6}]:7001`;
const TRACE_ID = "5e".repeat(16);
const commands = {
  commandLine: `${MARK}=kernel`,
  readyCommand: `${MARK}-ready`,
  renewCommand: `${MARK}-renew`,
  entrypoint: [`${MARK}-entrypoint`],
  command: [`${MARK}-command`],
};

function fail(): never {
  throw new BlixardError("NETWORK_UNAVAILABLE", TROUBLE, { hint: TROUBLE, cause: new Error(TROUBLE) });
}

/** Each object of the project shop is named `web`, apart from the template. */
async function startShop(context: TestContext) {
  const report = { problems: [TROUBLE], flows: [], isTruncated: false, paths: [], floatingAddresses: [] };
  const scene = await startProjects(context, {
    planes: { inspect: async () => report, probePath: async () => fail(), probePort: async () => fail() },
    machines: { ...noMachines, readLog: fail, listSnapshots: async () => fail(), saveGuest: async () => fail() },
  });
  const { api, owner } = scene;
  const run = (command: string) => owner.run(`${command} --project shop`);
  function plant<T extends KindMessage>(kind: Kind<T>, change: (object: ObjectOf<T>) => ObjectOf<T>) {
    const object = api.cache.snapshot().object(kind, "shop", "web") ?? assert.fail();
    const put = putRecord(objectKey(nameOf(kind, object)), objectCodec(kind), change(object));
    return api.store.transact({ compare: [], success: [put] });
  }
  const registration = aRegistration({
    addresses: [IPV4],
    apiAddress: `[${IPV6}]:7001`,
    tunnel: { address: IPV4, port: 7001, wireGuard: undefined },
  });
  await api.nodes.register({ registration, instanceId: "first", leaseTtlMs: 600_000 });
  for (const project of ["shop", "blog"]) await owner.run(`project create ${project}`);
  const commandLine = `blixard.workload=container ${MARK}=image`;
  const files = { disk: "", kernel: "/vmlinux", initrd: "", digest: "", firmware: "" };
  await scene.addImage("shop", "web", {
    commandLine,
    source: { ...files, commandLine, guestAgent: true, plainHttp: false },
  });
  const spec = { ...aSpec({ image: "web" }), ...commands };
  await scene.addImage("shop", "saved", { guest: { machine: aSavedMachine(), bootMs: 1, spec, fromImage: false } });
  await run("network create web");
  await run("volume create web --size 1MiB");
  await plant(volumeKind, (volume) =>
    withData(volume, { hasData: true, diskSets: [aDiskSet()], nodeAddresses: { "node-1": `${IPV4}:7001` } }),
  );
  await run("service create web --network web --select app=web --port 80 --publish 0.0.0.0:8080");
  const options = `--cmdline ${commands.commandLine} --ready-command ${commands.readyCommand} --renew-command ${commands.renewCommand}`;
  await run(`group create web --image web ${options} --live-command ${MARK}-live`);
  await run(`job create web --image web ${options}`);
  await plant(groupKind, (group) => ({
    ...group,
    assigned: { ...cancelRelease(group, create(ChangeSchema), "undone", TROUBLE), problem: TROUBLE },
  }));
  await plant(jobKind, (job) => ({ ...job, assigned: changeActiveRun(assignedOf(job), { message: TROUBLE }) }));
  await run(`vm create web --image web --network web --label app=web ${options}`);
  const vmId = api.cache.snapshot().findVm("web", "shop")?.intent.id ?? assert.fail();
  const placement = aPlacement({ vmId, diskSets: [aDiskSet({ ownerId: vmId, state: "older", reason: TROUBLE })] });
  const success = [putRecord(placementKey(vmId), placementCodec, placement)];
  await api.store.transact({ compare: [], success });
  await assignVm(api.store, vmId);
  const statuses = createStatusRepository(api.store);
  await statuses.report(aStatus({ vmId, message: TROUBLE, warnings: [TROUBLE] }), aReportOrder());
  const description = { project: "shop", vmName: "left", spec, imageDigest: anImage().digest };
  const orphan = aStatus({ state: "stopped", message: TROUBLE, orphan: { description, diskBytes: 1 } });
  await api.cache.waitForRevision((await statuses.report(orphan, aReportOrder())) ?? 0n);
  await run(`vm update web --cmdline ${MARK}=pending`);
  const attributes = {
    ...{ "blixard.vm.id": vmId, "blixard.project.name": "shop" },
    ...{ "process.executable.name": `${MARK}-program`, "server.address": IPV4, "network.peer.address": IPV6 },
  };
  api.traces.set(TRACE_ID, [buildSpan({ traceId: TRACE_ID, attributes, status: { code: "error", message: TROUBLE } })]);
  return scene;
}

/** Each method takes the fields that it has. */
const everyRequest = [
  { project: "shop" },
  { allProjects: true },
  { project: "shop", name: "saved" },
  { project: "shop", name: "web", vm: "web", host: "web", port: 80, subject: { case: "traceId", value: TRACE_ID } },
];

/** All messages of the answer until a watch is complete, or the error. */
async function call(transport: Transport, method: DescMethod, fields: object): Promise<string> {
  const end = new AbortController();
  const request = create(method.input, fields as never);
  const texts: string[] = [];
  try {
    if (method.methodKind === "unary") {
      const { message } = await transport.unary(method as never, undefined, undefined, {}, request as never);
      return toJsonString(method.output, message as Message);
    }
    const input = (async function* () {
      yield request;
    })();
    for await (const message of (await transport.stream(method as never, end.signal, 0, {}, input as never)).message) {
      texts.push(toJsonString(method.output, message as Message));
      if (texts.at(-1)?.includes('"synced"')) break;
    }
  } catch (error) {
    const failure = fromRpcError(error);
    texts.push(`${String(error)} ${causeChain(failure).join()} ${failure.hint}`);
  } finally {
    end.abort();
  }
  return texts.join("\n");
}

/** Resolves with the names of the methods whose answers match. Reads come first, because the others change things. */
async function sweep(transport: Transport, pattern: RegExp, only?: "reads"): Promise<readonly string[]> {
  const all = apiServices.flatMap(({ descriptor }) => descriptor.methods);
  const { reads = [], others = [] } = Object.groupBy(all, (method) =>
    rulesOf(method).requiredRole === "viewer" ? "reads" : "others",
  );
  const found = new Set<string>();
  for (const method of only === "reads" ? reads : [...reads, ...others]) {
    // The subject of a trace is a oneof, but that of a problem is a text.
    const own = "subject" in method.input.field ? { subject: "vm/web" } : {};
    const fitting = everyRequest.map((each) => ("subject" in each ? { ...each, ...own } : each));
    const requests = new Map(fitting.map((each) => [toJsonString(method.input, create(method.input, each)), each]));
    for (const fields of requests.values())
      if (pattern.test(await call(transport, method, fields))) found.add(method.name);
  }
  return [...found];
}

function assertIncludes(found: readonly string[], names: string): void {
  assert.deepEqual(
    names.split(" ").filter((name) => !found.includes(name)),
    [],
    "these calls did not find the marks",
  );
}

test("viewers see no commands and no kernel arguments", async (context) => {
  const scene = await startShop(context);
  const [agent, marked] = [await scene.startAgent(), new RegExp(MARK)];
  const operator = await scene.logIn("ada", "--role operator --project shop");
  assertIncludes(
    await sweep(operator.transport(agent), marked, "reads"),
    "GetVm ListVms SearchVms WatchVms GetImage ListImages GetTemplate GetTrace GetGroup ListJobs",
  );
  const viewer = await scene.logIn("bob", "--role viewer");
  assert.deepEqual(await sweep(viewer.transport(), marked), []);
  // The role in another project gives nothing here.
  await scene.owner.run("access create eve --role admin --project blog");
  const mixed = await scene.logIn("eve", "--role viewer --project shop");
  assert.deepEqual(await sweep(mixed.transport(agent), marked), []);
  assert.equal((await viewer.client(VmService).searchVms({ project: "shop", text: MARK })).vms.length, 0);
});

test("a watch stops showing commands when its caller becomes a viewer", async (context) => {
  const scene = await startShop(context);
  const eve = await scene.logIn("eve", "--role operator --project shop");
  const end = new AbortController();
  context.after(() => end.abort());
  let isViewer = false;
  for await (const event of eve.client(VmService).watchVms({ vm: "web" }, { signal: end.signal })) {
    const text = toJsonString(VmService.method.watchVms.output, event);
    if (text.includes("later")) return assert.doesNotMatch(text, new RegExp(MARK));
    if (isViewer) continue;
    isViewer = true;
    await scene.owner.run("access create eve --role viewer --project shop");
    await scene.owner.run("vm update web --label when=later --project shop");
  }
  assert.fail("the watch has ended");
});

test("users of a project see the names of nodes, but not their addresses", async (context) => {
  const scene = await startShop(context);
  const viewer = await scene.logIn("bob", "--role viewer");
  assertIncludes(
    await sweep(viewer.transport(), ADDRESS, "reads"),
    "GetVm ListVms WatchVms ExplainVm ReadVmLog ListTrash GetTrace ExplainConnection InspectNetwork GetVolume GetGroup GetJob",
  );
  const eve = await scene.logIn("eve", "--role admin --project shop --allow host-ports");
  assert.match(await eve.run("vm get web"), /cannot reach node-1:7001/);
  assert.doesNotMatch(await eve.fail("network create near --range 192.168.77.0/24"), ADDRESS);
  assert.deepEqual(await sweep(eve.transport(await scene.startAgent()), ADDRESS), []);
});

test("a project sees the address at which an admin has published its port", async (context) => {
  const scene = await startShop(context);
  await scene.owner.run(`vm create db --image web --publish ${IPV4}:5432:5432 --project shop`);
  const eve = await scene.logIn("eve", "--role operator --project shop");
  for (const command of ["vm get db", "export"]) assert.match(await eve.run(command), /192\.168\.77\.1:5432/);
});

test("a project reads its logs as its guests have written them", () => {
  const principal = {
    kind: "user",
    name: "eve",
    role: undefined,
    projects: new Map([["shop", "viewer"] as const]),
  } as const;
  const page = create(ReadLogsResponseSchema, { entries: [{ text: TROUBLE, attributes: { "client.address": IPV4 } }] });
  assert.deepEqual(
    hideDetails(ReadLogsResponseSchema, page, { principal, project: "shop", nodeAt: () => "node-1" }),
    page,
  );
});
