/** Sends every call of the API to the project of `planted-shop.ts`, in an order in which each can succeed. */
import { create, type DescMethod, type Message, toBinary, toJsonString } from "@bufbuild/protobuf";
import type { Transport } from "@connectrpc/connect";
import { apiServices } from "#api/api-services.ts";
import { rulesOf } from "#api/call/method-rules.ts";
import { causeChain } from "#base/errors.ts";
import { ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { LogLevel } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { isProjectKind, type Verb } from "#kinds/kind.ts";
import { isUserRole } from "#model/access/principal.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { ApiFixture } from "./api-server.ts";
import { aKernel } from "./image-files.ts";
import { theBackup } from "./no-backups.ts";
import { diskSetId } from "./placement-fixtures.ts";
import { FOR_NOBODY, FOR_OPERATORS, TRACE_ID } from "./planted-shop.ts";

type Fields = Readonly<Record<string, unknown>>;

export interface Line {
  readonly method: DescMethod;
  /** Each method takes the fields that it has. For a stream, this is a list of messages. */
  readonly request: Fields | readonly Fields[] | (() => Fields);
  /** Without real nodes, some calls have nothing to say, or fail with this code. Default: the answer has content. */
  readonly outcome?: string | undefined;
}

export interface Answer {
  readonly method: DescMethod;
  /** All messages, both as JSON and as bytes, or the error. A watch ends when it has sent what exists. */
  readonly text: string;
  /** This has the same meaning as in `Line`. */
  readonly outcome: string | undefined;
}

/** Others may not be called by users, or have their own credential in the request. */
export const methodsOfUsers: readonly DescMethod[] = apiServices
  .flatMap(({ descriptor }) => descriptor.methods)
  .filter((method) => isUserRole(rulesOf(method).requiredRole));

const WEB = { project: "shop", name: "web", vm: "web", node: "node-1" };
const command = [FOR_OPERATORS, "--requirepass", `${FOR_NOBODY}-New1x`];
const spec = { image: "web", command, environment: [`A=${FOR_NOBODY}-new`] };
/** The other kinds can have two objects with the same spec. */
const newSpecs: Readonly<Record<string, Fields>> = {
  group: { vm: spec },
  job: { vm: spec, onDemand: true },
  service: { network: "web", select: ["app=new"], ports: ["80"], check: `http:/?token=${FOR_NOBODY}-new` },
  route: { host: "new.example.com", service: "web" },
  certificate: { hosts: ["new.example.com"] },
};
const EMPTY = "an empty answer";
const aMinute = { seconds: 60n };

function calls(names: string, request: Line["request"] = {}, outcome?: string): readonly Line[] {
  const methods = names.split(" ").flatMap((name) => methodsOfUsers.filter((method) => method.name === name));
  return methods.map((method) => ({ method, request, outcome }));
}

function callsOfKinds(verb: Verb, request: (kind: (typeof allKinds)[number]) => Fields = () => ({})): readonly Line[] {
  return allKinds.map((kind) => ({
    method: kind.methods[verb],
    request: { name: isProjectKind(kind) ? "shop" : "web", ...request(kind) },
  }));
}

const first = (ids: Iterable<string>): string => [...ids][0] ?? "";

const streamOf = (...messages: readonly (readonly [string, unknown])[]): readonly Fields[] =>
  messages.map(([name, value]) => ({ message: { case: name, value } }));

export function linesFor({ cache }: Pick<ApiFixture, "cache">): readonly Line[] {
  const applies = [...cache.snapshot().applies.values()].map(({ value }) => value);
  const applyId = applies.toSorted((one, other) => Number(other.sequence - one.sequence))[0]?.apply.id;
  const declared = streamOf(
    ["header", { name: "other.toml" }],
    ["declarations", { items: [{ name: "declared", content: { case: "vm", value: { spec } } }] }],
  );
  const kernel = aKernel(5000);
  const files = [{ role: ImageFileRole.KERNEL, sizeBytes: BigInt(kernel.length) }];
  const image = streamOf(["header", { name: "new", commandLine: command.join(" "), files }], ["data", kernel]);
  const backup = { backup: { name: theBackup.id } };
  return [
    ...(["get", "list", "watch"] as const).flatMap((verb) => callsOfKinds(verb)),
    ...calls("GetVm ListVms SearchVms SummarizeVms WatchVms GetImage ListImages ListTemplates ListCatalogImages"),
    ...calls("GetTemplate", { name: "saved" }),
    ...calls("ExplainVm ExplainNode ExplainGroup ExplainService SummarizeServices InspectNetwork"),
    ...calls("ExplainConnection", { host: "web", port: 80 }),
    ...calls("ListApplies Export ListProblems ListTrash ReadLogs GetCaller"),
    ...calls("ListStacks", { name: "" }),
    ...calls("GetApply", { id: applyId }),
    ...calls("UndoApply", { dryRun: true }),
    ...calls("GetTrace", { subject: { case: "traceId", value: TRACE_ID } }),
    ...calls("GetCardinality DiagnoseTelemetry GetLogLevel"),
    ...calls("GetVmUsage GetServiceTraffic GetNodeUsage", { service: "web", history: aMinute }),
    ...calls("ListCalls ListNodeUsage GetNode ListNodes GetDrain GetClusterStatus GetAuthorities"),
    ...calls("SearchTraces RecordSpans ListVmUsage DiagnoseNode ListReusableFiles DeleteLogs", {}, EMPTY),
    ...calls("ReadVmLog ListVmSnapshots", {}, "NETWORK_UNAVAILABLE"),
    ...calls("RunCommand", { command: { arguments: command } }, "VM_NOT_ON_NODE"),
    ...calls("ReadFiles", { path: "/etc" }, "VM_NOT_ON_NODE"),
    ...calls("SignalCommand", { commandId: "1", signal: "SIGINT" }),
    ...calls("Exec", streamOf(["start", { vm: "web", command: { arguments: command } }]), "VM_NOT_ON_NODE"),
    ...calls("WriteFiles", streamOf(["start", { vm: "web", path: "/etc" }]), "VM_NOT_ON_NODE"),
    ...calls("ConnectPort", streamOf(["start", { vm: "web", port: 80 }]), "VM_STATE_CONFLICT"),
    ...calls("AttachVmConsole ConnectVmSsh", streamOf(["vm", "web"]), "VM_NOT_ON_NODE"),
    ...calls("ExportVm CreateVmSnapshot RestoreVmSnapshot DeleteVmSnapshot", {}, "VM_NOT_ON_NODE"),
    ...calls("CreateTemplate", { name: "another" }, "TEMPLATE_UNSUPPORTED"),
    ...calls("ListBackups", { vm: "", refresh: true }),
    ...calls("ListBackupJobs PruneBackups"),
    ...calls("ClearBackupTarget", {}, EMPTY),
    ...calls("GetBackup VerifyBackup", backup),
    ...calls("RestoreBackup", { ...backup, name: "restored" }),
    ...calls("FillVolumes", { volumes: [{ volume: "web", ...backup }] }, "INVALID_ARGUMENT"),
    ...calls("DeleteBackup", { name: theBackup.id }, "OBJECT_IN_USE"),
    ...calls("WatchBackupJob CancelBackupJob", () => ({ name: first(cache.snapshot().backups.jobs.keys()) })),
    ...calls("CreateBackup"),
    ...calls("Diff Apply", declared),
    ...calls("ImportImage", image),
    ...calls("ShareImage UnshareImage DeleteImage", { name: "new" }),
    ...calls("CreateVm", { name: "new", spec }),
    ...calls("PauseVm ResumeVm RestartVm StopVm StartVm"),
    ...calls("SuspendVm MigrateVm CancelVmMigration ScrubVm", {}, "VM_STATE_CONFLICT"),
    ...calls("UpdateVm", { spec: { command } }),
    ...calls("CreateTraceRule ListTraceRules", { duration: aMinute }),
    ...calls("DeleteTraceRule", () => ({ ruleId: first(cache.snapshot().traceRules.keys()) })),
    ...calls("CreateSilence DeleteSilence", { target: "vm/web", reason: "known", duration: aMinute }),
    ...calls("ScaleGroup", { count: 3 }),
    ...calls("UpdateGroup", { spec: { vm: { command } } }),
    ...calls("UndoGroup RestartGroup PromoteGroup CancelJob TestNotifier"),
    ...callsOfKinds("update", () => ({ labels: { changed: "yes" } })),
    ...callsOfKinds("create", (kind) => ({
      name: "new",
      spec: newSpecs[kind.name] ?? cache.snapshot().object(kind, "shop", "web")?.spec,
    })),
    ...calls("RunJob RenewCertificate", { name: "new" }),
    ...callsOfKinds("delete", () => ({ name: "new" })),
    ...calls("RestoreFromTrash", { item: "left" }),
    ...calls("PurgeFromTrash", { item: diskSetId(1) }),
    ...calls("DeleteVm", { force: true }),
    ...calls("CreateUser ListUsers", { name: "new", role: CallerRole.VIEWER }),
    ...calls("RevokeUser", { name: "new" }, EMPTY),
    ...calls("CreateToken ListTokens", { name: "", role: CallerRole.NODE }),
    ...calls("RevokeToken", {}, "TOKEN_NOT_FOUND"),
    ...calls("RenewLogin"),
    ...calls("SetLogLevel", { level: LogLevel.DEBUG }),
    ...calls("CordonNode UncordonNode DrainNode RemoveServer ReadmitServer"),
    ...calls("UpdateCluster", { failoverDelay: {} }),
    ...calls("RemoveNode", {}, "NODE_IN_USE"),
    ...calls("SaveClusterKey ReplaceClusterKey SaveSnapshot ReplaceAuthorities"),
  ];
}

export async function send(transport: Transport, line: Line): Promise<Answer> {
  const { method } = line;
  const end = new AbortController();
  const requests = [typeof line.request === "function" ? line.request() : line.request]
    .flat()
    .map((fields) => create(method.input, { ...WEB, ...fields }));
  const messages: Message[] = [];
  let failure: { readonly code: string; readonly text: string } | undefined;
  try {
    if (method.methodKind === "unary") {
      messages.push((await transport.unary(method as never, undefined, undefined, {}, requests[0] as never)).message);
    } else {
      const input = (async function* () {
        yield* requests;
      })();
      const response = await transport.stream(method as never, end.signal, 0, {}, input as never);
      for await (const message of response.message) {
        messages.push(message);
        const isEndless = method.name === "WatchBackupJob";
        if (isEndless || toJsonString(method.output, message).includes('"synced"')) break;
      }
    }
  } catch (error) {
    const { code, hint } = fromRpcError(error);
    failure = { code, text: `${String(error)} ${causeChain(fromRpcError(error)).join()} ${hint}` };
  } finally {
    end.abort();
  }
  const json = messages.map((message) => toJsonString(method.output, message));
  const bytes = messages.map((message) => Buffer.from(toBinary(method.output, message)).toString("latin1"));
  const hasContent = json.some((text) => text !== "{}" && !text.includes('"synced"'));
  const outcome = failure?.code ?? (hasContent || method.output.fields.length === 0 ? undefined : EMPTY);
  return { method, text: [...json, ...bytes, failure?.text].join("\n"), outcome };
}
