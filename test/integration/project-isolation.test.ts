/**
 * A user of one project cannot see, enter, change or learn of the objects of another one, by any call.
 *
 * There are two clusters. In one of them, another project has an object of every kind; in the other one, it does not
 * exist. The user sends the same requests to both, with all names and IDs of those objects. The answers must be equal,
 * and the objects must stay as they are.
 */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";
import { create, type DescMethod, type Message, toJsonString } from "@bufbuild/protobuf";
import type { Transport } from "@connectrpc/connect";
import { apiServices } from "#api/api-services.ts";
import { projectIdOf } from "#control/problems/list-problems.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import { ProblemSchema, ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { isProjectKind, nounOf, type ObjectOf, PROJECT_KIND } from "#kinds/kind.ts";
import { placementKey, problemKey, STORE_PREFIX } from "#store/kv/keys.ts";
import { placementCodec, problemCodec } from "#store/records/codecs.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { aTunnel } from "#test/support/network-api.ts";
import { aKernel } from "#test/support/image-files.ts";
import { theBackup } from "#test/support/no-backups.ts";
import { aDiskSet, aPlacement, diskSetId } from "#test/support/placement-fixtures.ts";
import { type ProjectScene, startProjects } from "#test/support/project-scene.ts";
import { buildSpan } from "#test/support/spans.ts";
import { anImage, aRegistration, aReportOrder, aSavedMachine, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

/** What a request names. Each is either a name or an ID. */
interface Target {
  readonly vm: string;
  readonly orphan: string;
  readonly ruleId: string;
  readonly jobId: string;
  /** By the name of the kind. */
  readonly objects: ReadonlyMap<string, string>;
}

type Fields = Readonly<Record<string, unknown>>;
/** Requests without `project`, `allProjects` and `operationId`. For a stream, each is a list of messages. */
type Requests = (target: Target) => readonly (Fields | readonly Fields[])[];
/** It needs a role in the whole cluster, a right, or a node. */
const DENIED = "denied";

const OWN = "blog";
const IMAGE = "secret-image";
const TEMPLATE = "secret-template";
const TRACE_ID = "5e".repeat(16);
const ORPHAN_ID = "6f9619ff-8b86-4d01-b42d-00cf4fc964ff";
const PROBLEM_ID = "5e".repeat(8);
const OPERATION_ID = "first";
const kernel = aKernel(5000);

const nothing: Requests = () => [{}];
const aboutVm =
  (more: Fields = {}): Requests =>
  ({ vm }) => [{ vm, ...more }];
const intoVm: Requests = ({ vm }) => [[{ message: { case: "vm", value: vm } }]];
const aboutImage: Requests = () => [{ name: IMAGE }, { name: TEMPLATE }];
const withNames = (service: string, methods: string, value: Requests | typeof DENIED) =>
  methods.split(" ").map((method) => [`${service}/${method}`, value] as const);

/** Every method needs a line. A service in place of a method stands for all its methods, which only nodes may call. */
const table = new Map<string, Requests | typeof DENIED>([
  ["ControlPlaneService", DENIED],
  ["MachineService", DENIED],
  ["NodeNetworkService", DENIED],
  ["NodeGuestService", DENIED],
  ["NodeLogService", DENIED],
  ...withNames("LogService", "ReadLogs DeleteLogs", ({ vm, objects }) =>
    [vm, `vm/${vm}`, ...objects.values()].map((name) => ({ name })),
  ),
  ["NodeUsageService", DENIED],
  ["NodeProblemService", DENIED],
  ...withNames("UsageService", "GetNodeUsage ListNodeUsage", DENIED),
  ["UsageService/GetVmUsage", aboutVm()],
  ["UsageService/GetServiceTraffic", ({ objects }) => [{ service: objects.get("service") }]],
  ["UsageService/ListCalls", ({ vm }) => [{}, { name: `vm/${vm}` }]],
  ["UsageService/ListVmUsage", ({ vm }) => [{}, { vmIds: [vm] }]],
  ["GuestService/RunCommand", aboutVm({ command: { arguments: ["true"] } })],
  ["GuestService/SignalCommand", aboutVm({ commandId: "1", signal: "SIGINT" })],
  ["GuestService/ReadFiles", aboutVm({ path: "/etc" })],
  ...withNames("GuestService", "Exec WriteFiles", ({ vm }) => [[{ message: { case: "start", value: { vm } } }]]),
  ["GuestService/ConnectPort", ({ vm }) => [[{ message: { case: "start", value: { vm, port: 80 } } }]]],
  ["NodeBackupService", DENIED],
  ...withNames(
    "MembershipService",
    "Renew CertifyMember FetchClusterKey AnnounceClusterKey ReportTrust CheckKeys ListServers CheckQuorum",
    DENIED,
  ),
  ...withNames(
    "NodeService",
    "GetNode ListNodes CordonNode UncordonNode DrainNode GetDrain DiagnoseNode RemoveNode",
    DENIED,
  ),
  ...withNames(
    "ClusterService",
    "GetClusterStatus UpdateCluster RemoveServer ReadmitServer ReplaceAuthorities GetAuthorities SaveSnapshot SaveClusterKey ReplaceClusterKey",
    DENIED,
  ),
  ...withNames("AccessService", "CreateToken ListTokens RevokeToken CreateUser ListUsers RevokeUser", DENIED),
  ...withNames("TelemetryService", "GetCardinality DiagnoseTelemetry GetLogLevel SetLogLevel", DENIED),
  ...withNames("ImageService", "ShareImage UnshareImage", DENIED),
  ["ExplainService/ExplainNode", DENIED],
  ["MembershipService/Join", () => [{ token: "none" }]],
  ["AccessService/Login", () => [{ token: "none" }]],
  ["AccessService/GetNodeProof", () => [{ nodeId: "none" }]],
  ["AccessService/MoveLogin", () => [{ name: "nobody" }]],
  // Without a request, each call would get another certificate.
  ["AccessService/RenewLogin", () => [{ certificateRequest: "not valid" }]],
  ["AccessService/GetCaller", nothing],
  ["TelemetryService/RecordSpans", nothing],
  ["ImageService/ListCatalogImages", nothing],
  ["VmService/ListVms", () => [{}, { pageSize: 1 }, { filter: { labels: { tier: "secret" } } }]],
  ["VmService/SearchVms", () => [{}, { text: "secret" }, { filter: { labels: { tier: "secret" } } }]],
  ["VmService/SummarizeVms", nothing],
  ["VmService/WatchVms", ({ vm }) => [{}, { vm }]],
  ...withNames("VmService", "GetVm StartVm StopVm RestartVm PauseVm ResumeVm SuspendVm MigrateVm", aboutVm()),
  ...withNames("VmService", "CancelVmMigration ScrubVm ListVmSnapshots ReadVmLog DeleteVm", aboutVm()),
  ...withNames("VmService", "CreateVmSnapshot RestoreVmSnapshot DeleteVmSnapshot", aboutVm({ name: "before" })),
  ...withNames("VmService", "AttachVmConsole ConnectVmSsh", intoVm),
  [
    "VmService/UpdateVm",
    ({ vm }) => [
      { vm, spec: { vcpus: 2 } },
      { vm: "own", spec: { image: IMAGE } },
    ],
  ],
  ["ExplainService/ExplainVm", aboutVm()],
  ["ExplainService/ExplainGroup", ({ objects }) => [{ name: objects.get("group") }]],
  ["ExplainService/SummarizeServices", ({ objects }) => [{}, { name: objects.get("service") }]],
  ["ExplainService/ExplainService", ({ objects }) => [{ name: objects.get("service") }]],
  [
    "TelemetryService/GetTrace",
    ({ vm }) => [{ subject: { case: "vm", value: vm } }, { subject: { case: "traceId", value: TRACE_ID } }],
  ],
  ["TelemetryService/SearchTraces", ({ vm }) => [{}, { vm }, { text: TRACE_ID }]],
  ["TelemetryService/ListTraceRules", nothing],
  ["TelemetryService/CreateTraceRule", aboutVm({ duration: { seconds: 60n } })],
  ["TelemetryService/DeleteTraceRule", ({ ruleId }) => [{ ruleId }]],
  ["ProblemService/ListProblems", ({ vm }) => [{ withEnded: true }, { id: PROBLEM_ID }, { subject: `vm/${vm}` }]],
  ...withNames("ProblemService", "CreateSilence DeleteSilence", ({ vm }) =>
    [PROBLEM_ID, `vm/${vm}`, "node/node-1", "cluster"].map((target) => {
      return { target, reason: "known", duration: { seconds: 60n } };
    }),
  ),
  ["TrashService/ListTrash", nothing],
  ...withNames("TrashService", "RestoreFromTrash PurgeFromTrash", ({ vm, orphan, objects }) => [
    { item: vm },
    { item: orphan },
    { item: diskSetId(1) },
    { item: objects.get("volume") },
  ]),
  ["ImageService/ListReusableFiles", () => [{ name: IMAGE, sha256: [hash("sha256", kernel)] }]],
  ["ImageService/ListImages", () => [{}, { pageSize: 1 }]],
  ...withNames("ImageService", "GetImage DeleteImage", aboutImage),
  ["TemplateService/ListTemplates", nothing],
  ["TemplateService/GetTemplate", aboutImage],
  ["TemplateService/CreateTemplate", aboutVm({ name: TEMPLATE })],
  [
    "ConnectionService/ExplainConnection",
    ({ vm }) => [
      { vm, host: "web", port: 80 },
      { host: "web", port: 80 },
      { vm: "own", host: "secret-vm", port: 80 },
      { url: "https://shop.example.com" },
      { vm: "own", url: "http://shop.example.com" },
    ],
  ],
  ["ConnectionService/InspectNetwork", ({ objects }) => [{ name: objects.get("network") }]],
  ["BackupService/CreateBackup", ({ vm, objects }) => [{ vm }, { vm: "own", target: objects.get("backup-target") }]],
  ["BackupService/ExportVm", aboutVm()],
  ["BackupService/ListBackups", ({ objects }) => [{}, { target: objects.get("backup-target"), refresh: true }]],
  ["BackupService/ListBackupJobs", nothing],
  ...withNames("BackupService", "GetBackup RestoreBackup VerifyBackup", ({ objects }) => [
    { backup: { name: theBackup.id } },
    { backup: { name: theBackup.vmName, target: objects.get("backup-target") } },
  ]),
  ["BackupService/FillVolumes", () => [{ volumes: [{ volume: "data", backup: { name: theBackup.id } }] }]],
  ["BackupService/DeleteBackup", () => [{ name: theBackup.id }]],
  ...withNames("BackupService", "PruneBackups ClearBackupTarget", ({ objects }) => [
    { name: objects.get("backup-target") },
  ]),
  ...withNames("BackupService", "WatchBackupJob CancelBackupJob", ({ jobId }) => [{ name: jobId }]),
  ...withNames("JobService", "RunJob CancelJob", ({ objects }) => [{ name: objects.get("job") }]),
  ["ApplyService/Export", nothing],
  ["ApplyService/ListApplies", nothing],
  ["ApplyService/ListStacks", () => [{}, { file: { set: "shop" } }, { file: { set: "shop" }, allProjects: true }]],
  ...withNames("ApplyService", "GetApply UndoApply", () => [{ id: "0123456789" }]),
  ...withNames("GroupService", "ScaleGroup UndoGroup PromoteGroup RestartGroup", ({ objects }) => [
    { name: objects.get("group") },
  ]),
  ["NotifierService/TestNotifier", ({ objects }) => [{ name: objects.get("notifier") }]],
  ["CertificateService/RenewCertificate", ({ objects }) => [{ name: objects.get("certificate") }]],
  ...allKinds.flatMap(({ name: kind, methods, example }) => {
    const isProject = kind === PROJECT_KIND;
    const named: Requests = ({ objects }) => [{ name: objects.get(kind) }];
    const change = isProject ? DENIED : named;
    const ways = { list: nothing, watch: nothing, get: named, update: change, delete: change } as const;
    return [
      ...Object.entries(ways).map(([verb, way]) => [nameOf(methods[verb as keyof typeof ways]), way] as const),
      [
        nameOf(methods.create),
        isProject ? DENIED : () => [{ name: example[0], spec: exampleSpecs.get(kind) }],
      ] as const,
    ];
  }),
  // These come last, because they give the user's own project objects with the same names.
  ...withNames("ApplyService", "Diff Apply", ({ objects }) => {
    const other = objects.get("project");
    const vm = (image: string) => ({ case: "vm", value: { spec: { image } } });
    const declarations = [
      { name: "secret-vm", project: other, content: vm("common") },
      { name: "thief", content: vm(IMAGE) },
      { name: "by-digest", content: { case: "image", value: { digest: anImage().digest } } },
      { name: other, content: { case: "object", value: { kind: "project" } } },
    ];
    return declarations.map((each) => [
      { message: { case: "header", value: { name: "all.toml", set: "all", prune: true } } },
      { message: { case: "declarations", value: { items: [each] } } },
    ]);
  }),
  [
    "VmService/CreateVm",
    () => [
      { name: "thief", spec: { image: IMAGE } },
      { name: "thief", template: TEMPLATE },
      { name: "secret-vm", spec: { image: "common" } },
    ],
  ],
  [
    "ImageService/ImportImage",
    () => {
      const header = { name: IMAGE, files: [{ role: ImageFileRole.KERNEL, sizeBytes: BigInt(kernel.length) }] };
      return [[{ message: { case: "header", value: header } }, { message: { case: "data", value: kernel } }]];
    },
  ],
]);

/** By the name of the kind. Filled when the objects are created. */
const exampleSpecs = new Map<string, ObjectOf["spec"]>();
const allMethods = apiServices.flatMap(({ descriptor }) => descriptor.methods);

function nameOf({ parent, name }: DescMethod): string {
  return `${parent.name}/${name}`;
}

function lineOf(method: DescMethod): string {
  return table.has(method.parent.name) ? method.parent.name : nameOf(method);
}

test("this test knows every call of the API", () => {
  assert.deepEqual([...new Set(allMethods.map(lineOf))].toSorted(), [...table.keys()].toSorted());
});

/** Both clusters have a node, the user's own project, and a shared image. */
async function startCluster(context: TestContext, throughAgent: boolean) {
  const scene = await startProjects(context);
  const registration = aRegistration({ tunnel: aTunnel() });
  await scene.api.nodes.register({ registration, instanceId: "first", leaseTtlMs: 600_000 });
  await scene.owner.run(`project create ${OWN}`);
  await scene.addImage(OWN, "common");
  await scene.owner.run(`image share common --project ${OWN}`);
  await scene.owner.run(`image delete common --project ${OWN}`);
  await scene.owner.run(`vm create own --image common --project ${OWN}`);
  // The highest role, and all rights that name no VMs of others.
  const user = await scene.logIn("eve", `--role admin --project ${OWN} --allow host-ports --allow host-bridges`);
  return { scene, transport: user.transport(throughAgent ? await scene.startAgent() : undefined) };
}

/** Resolves with the names of the objects, and with their IDs. */
async function fillProject(scene: ProjectScene, project: string): Promise<readonly Target[]> {
  const { api, owner } = scene;
  const view = () => api.cache.snapshot();
  await owner.run(`project ${project === "default" ? "update" : "create"} ${project} --max-vms 9 --operation-id made`);
  await scene.addImage(project, IMAGE);
  await scene.addImage(project, "demo");
  await scene.addImage(project, TEMPLATE, {
    guest: { machine: aSavedMachine(), bootMs: 1, spec: aSpec(), fromImage: false },
  });
  const objects = new Map<string, ObjectOf>();
  for (const kind of allKinds) {
    const name = isProjectKind(kind) ? project : kind.example[0];
    if (!isProjectKind(kind))
      await owner.run(`${nounOf(kind.name)} create ${kind.example.join(" ")} --project ${project}`);
    const object = view().object(kind, project, name) ?? assert.fail(`there is no ${kind.name}`);
    objects.set(kind.name, object);
    exampleSpecs.set(kind.name, object.spec);
  }
  const victim = await scene.logIn("ada", `--role operator --project ${project}`);
  const spec = { image: "common", labels: { tier: "secret" } };
  const { vm } = await victim.client(VmService).createVm({ name: "secret-vm", spec, operationId: OPERATION_ID });
  const vmId = vm?.id ?? "";
  const { rule } = await victim.client(TelemetryService).createTraceRule({ vm: vmId, duration: { seconds: 600n } });
  const projectId = projectIdOf(api.cache.snapshot(), project) ?? "";
  const problem = create(ProblemSchema, {
    id: PROBLEM_ID,
    project,
    projectId,
    subject: { kind: "vm", name: "secret-vm" },
  });
  await api.store.transact({ compare: [], success: [putRecord(problemKey(`${PROBLEM_ID}-0`), problemCodec, problem)] });
  await victim
    .client(ProblemService)
    .createSilence({ target: "vm/secret-vm", reason: "known", duration: { seconds: 600n } });
  const parent = buildSpan({ traceId: TRACE_ID, attributes: { "blixard.vm.id": vmId } });
  api.traces.set(TRACE_ID, [parent, buildSpan({ traceId: TRACE_ID, parentSpanId: parent.spanId })]);
  const placement = aPlacement({ vmId, nodeId: undefined, diskSets: [aDiskSet({ ownerId: vmId, state: "older" })] });
  await api.store.transact({ compare: [], success: [putRecord(placementKey(vmId), placementCodec, placement)] });
  const description = {
    project,
    vmName: "secret-orphan",
    spec: aSpec({ image: IMAGE }),
    imageDigest: anImage().digest,
  };
  const orphan = aStatus({ vmId: ORPHAN_ID, state: "stopped", orphan: { description, diskBytes: 1 } });
  await api.cache.waitForRevision((await createStatusRepository(api.store).report(orphan, aReportOrder())) ?? 0n);
  assert.equal(
    (await victim.client(TelemetryService).getTrace({ subject: { case: "traceId", value: TRACE_ID } })).spans.length,
    2,
  );
  assert.match(await victim.run("trash list"), /^secret-vm .* older /m);
  const objectsBy = (key: "name" | "id") => new Map([...objects].map(([kind, { metadata }]) => [kind, metadata[key]]));
  const ruleId = rule?.ruleId ?? "";
  await victim.client(BackupService).listBackups({ refresh: true });
  const { id: jobId } = await victim.client(BackupService).createBackup({ vm: vmId });
  return [
    { vm: "secret-vm", orphan: "secret-orphan", ruleId, jobId, objects: objectsBy("name") },
    { vm: vmId, orphan: ORPHAN_ID, ruleId, jobId, objects: objectsBy("id") },
  ];
}

/** All messages of the answer until a watch is complete, or the error. */
async function call(transport: Transport, method: DescMethod, request: Fields | readonly Fields[]): Promise<string> {
  const end = new AbortController();
  const texts: string[] = [];
  const messages = [request].flat().map((fields) => create(method.input, fields));
  try {
    if (method.methodKind === "unary") {
      const { message } = await transport.unary(method as never, undefined, undefined, {}, messages[0] as never);
      return toJsonString(method.output, message as Message);
    }
    const input = (async function* () {
      yield* messages;
    })();
    for await (const message of (await transport.stream(method as never, end.signal, 0, {}, input as never)).message) {
      texts.push(toJsonString(method.output, message as Message));
      if (texts.at(-1)?.includes('"synced"')) break;
    }
  } catch (error) {
    const { code, message, hint, field } = fromRpcError(error);
    texts.push(`${code}: ${message} ${hint} ${field}`);
  } finally {
    end.abort();
  }
  return texts.join("\n");
}

/** Times, the sizes of records that hold times, and what each cluster chooses at random: IDs and addresses. */
function withoutChance(answer: string): string {
  return answer.replaceAll(/"(\w*[tT]ime|\w*[iI]d|address|recordBytes)":("[^"]*"|\d+)/g, "$1");
}

/** The same request in the user's own project, in the other one, and in all. */
function inEveryWay(method: DescMethod, request: Fields | readonly Fields[], other: string) {
  // The operation IDs are those of the other project's VM, and of the project itself.
  const ways = [
    { project: other, operationId: OPERATION_ID },
    { operationId: OPERATION_ID },
    { project: OWN, operationId: "made" },
    {},
    { allProjects: true },
    { project: other, allProjects: true },
  ];
  const [first, ...rest] = [request].flat();
  // Without the fields that a method lacks, some ways are equal. They are sent once.
  return ways
    .map((way) => Object.entries(way).filter(([name]) => name in method.input.field))
    .map((way) => [{ ...first, ...Object.fromEntries(way) }, ...rest]);
}

async function readStore({ api }: ProjectScene): Promise<ReadonlyMap<string, bigint>> {
  const { entries } = await api.store.range(STORE_PREFIX);
  return new Map(entries.map(({ key, modRevision }) => [key, modRevision]));
}

for (const [other, route] of [
  ["vault", "a server"],
  ["default", "an agent"],
] as const) {
  test(`through ${route}, no call shows or changes anything of the project ${other}`, async (context) => {
    const full = await startCluster(context, route === "an agent");
    const empty = await startCluster(context, route === "an agent");
    const common = await readStore(full.scene);
    const targets = await fillProject(full.scene, other);
    const secrets = [...(await readStore(full.scene))].filter(([key]) => !common.has(key) && !key.endsWith("guard"));

    for (const [line, requests] of table) {
      for (const method of allMethods.filter((each) => lineOf(each) === line)) {
        const all = (requests === DENIED ? [{}] : targets.flatMap(requests)).flatMap((each) =>
          inEveryWay(method, each, other),
        );
        for (const [text, request] of new Map(
          all.map((each) => [inspect(each, { depth: null, breakLength: Infinity }), each]),
        )) {
          const what = `${nameOf(method)} ${text}`;
          const [answer, expected] = await Promise.all([
            call(full.transport, method, request),
            call(empty.transport, method, request),
          ]);
          assert.equal(withoutChance(answer), withoutChance(expected), what);
          if (requests === DENIED) assert.match(answer, /^PERMISSION_DENIED/, what);
          // An invalid request would be refused alike in both clusters, and prove nothing.
          else if ("project" in method.input.field) assert.doesNotMatch(answer, /^(INVALID_ARGUMENT|INTERNAL)/, what);
        }
      }
    }

    const after = await readStore(full.scene);
    assert.deepEqual(
      secrets.filter(([key, revision]) => after.get(key) !== revision),
      [],
    );
    assert.equal(full.scene.api.cache.snapshot().usageOf(other).vmCount, 1);
  });
}
