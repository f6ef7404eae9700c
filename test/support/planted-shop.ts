/**
 * A project whose objects have planted values wherever an answer must hide something. Each object is named `web`, and
 * each has been changed once, so that it has a history.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import { projectIdOf } from "#control/problems/list-problems.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { ProblemSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { cancelRelease } from "#kinds/declared/group/versions.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { assignedOf, changeActiveRun } from "#kinds/declared/job/runs.ts";
import { volumeKind, withData } from "#kinds/declared/volume.ts";
import { type Kind, type KindMessage, nameOf, type ObjectOf } from "#kinds/kind.ts";
import { CONTAINER_WORKLOAD, WITH_PROGRAMS } from "#model/image/image.ts";
import { objectKey, placementKey, problemKey } from "#store/kv/keys.ts";
import { objectCodec, placementCodec, problemCodec } from "#store/records/codecs.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { type ApiFixture, noMachines } from "./api-server.ts";
import { assignVm } from "./assign-vm.ts";
import { aDiskSet, aPlacement } from "./placement-fixtures.ts";
import { type ProjectScene, startProjects } from "./project-scene.ts";
import { buildSpan } from "./spans.ts";
import { anImage, aRegistration, aReportOrder, aSavedMachine, aSpec, aStatus } from "./store-fixtures.ts";
import { makeCertificate } from "./web-certificates.ts";

/** Each command has this word. Only operators may read it. */
export const FOR_OPERATORS = "marked";
/** Each credential has this word. Nobody may read it. */
export const FOR_NOBODY = "hush";
export const [IPV4, IPV6] = ["192.168.77.1", "fd77::1"];
export const TROUBLE = `cannot reach ${IPV4}:7001 or [${IPV6}]:7001`;
export const TRACE_ID = "5e".repeat(16);

const passwordOf = (version: number): string => `${FOR_NOBODY}-Pw${version}x`;
const URL_WITH_PASSWORD = `https://ada:${passwordOf(7)}@example.com/`;

/** Credentials come in as options, as parts of URLs, as variables, and from references whose names say nothing. */
function settingsOf(table: string, version: number): string {
  const commands = (prefix: string) => `
entrypoint = ["${prefix}-entrypoint-${version}", "--password=${FOR_NOBODY}-option${version}"]
command = ["${prefix}-command-${version}", "\${env:WORD}", "${passwordOf(version)}", "redis://:${FOR_NOBODY}-url${version}@db"]
ready_command = "mysqladmin ${prefix}-ready-${version} -p${FOR_NOBODY}R${version}"
live_command = "${prefix}-live-${version} --token ${FOR_NOBODY}-live${version}"`;
  return `
[[${table}]]
name = "web"
image = "web"
network = "web"
labels = { app = "web", status = "${URL_WITH_PASSWORD}" }
command_line = "${FOR_OPERATORS}=${version} password=${FOR_NOBODY}-kernel${version}"
renew_command = "${FOR_OPERATORS}-renew-${version} --password ${FOR_NOBODY}-renew${version}"
environment = { ${FOR_OPERATORS}_PASSWORD = "${passwordOf(version)}", PLAIN = "\${env:WORD}" }
user_data = "#!/bin/sh\\necho ${FOR_NOBODY}-data${version}\\n"
secrets = { FROM_SECRET = "web" }
files = "mounted:/etc/mounted"${commands(FOR_OPERATORS)}
[${table}.programs.worker]${commands(`${FOR_OPERATORS}-worker`)}
`;
}

function fileOf(version: number): string {
  return `default_project = "shop"
[[project]]
name = "shop"
otlp_endpoint = "https://otlp.example.com"
otlp_headers = ["authorization=${passwordOf(version)}"]
[[network]]
name = "web"
[[secret]]
name = "web"
value = "${FOR_NOBODY}-secret${version}"
[[secret]]
name = "binary"
value_base64 = "${Buffer.from(`\u00FF${FOR_NOBODY}-binary`, "latin1").toString("base64")}"
[[notifier]]
name = "web"
url = "https://chat.example.com/${FOR_NOBODY}-hook"
format = "webhook"
signing_key = "whsec_${FOR_NOBODY.repeat(8)}"
[[certificate]]
name = "web"
chain = "\${file:chain.pem}"
key = "\${file:key.pem}"
[[backup-target]]
name = "web"
url = "s3://bucket/shop"
region = "eu-central-1"
key = "\${file:backup.key}"
access_key_id = "${FOR_NOBODY}-key-id"
secret_access_key = "${FOR_NOBODY}-access-key"
session_token = "${FOR_NOBODY}-session"
[[backup-policy]]
name = "web"
select = "tier=db"
target = "web"
schedule = "@daily"
keep_daily = 7
[[volume]]
name = "web"
size = "1MiB"
[[service]]
name = "web"
network = "web"
select = "app=web"
port = 80
publish = "0.0.0.0:8080"
check = "http:/health?token=${FOR_NOBODY}-check${version}"
[[rule]]
name = "web"
network = "web"
from = "app=web"
to = "app=web"
[[route]]
name = "web"
host = "shop.example.com"
service = "web"
${["vm", "group", "job"].map((table) => settingsOf(table, version)).join("")}`;
}

function fail(): never {
  throw new BlixardError("NETWORK_UNAVAILABLE", TROUBLE, { hint: URL_WITH_PASSWORD, cause: new Error(TROUBLE) });
}

export async function startPlantedShop(context: TestContext): Promise<ProjectScene> {
  const report = { problems: [TROUBLE], flows: [], isTruncated: false, paths: [], floatingAddresses: [] };
  const scene = await startProjects(context, {
    planes: {
      inspect: async () => report,
      probePath: async () => fail(),
      probePort: async () => fail(),
      readListeners: async () => [],
    },
    machines: { ...noMachines, readLog: fail, listSnapshots: async () => fail(), saveGuest: async () => fail() },
  });
  const { api, owner } = scene;
  const registration = aRegistration({
    addresses: [IPV4],
    apiAddress: `[${IPV6}]:7001`,
    tunnel: { address: IPV4, port: 7001, wireGuard: undefined },
  });
  await api.nodes.register({ registration, instanceId: "first", leaseTtlMs: 600_000 });
  for (const project of ["shop", "blog"]) await owner.run(`project create ${project}`);
  const commandLine = `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS} ${FOR_OPERATORS}=image password=${passwordOf(8)}`;
  const files = { disk: "", kernel: "/vmlinux", initrd: "", digest: "", firmware: "" };
  const source = { ...files, commandLine, guestAgent: true, plainHttp: false };
  await scene.addImage("shop", "web", { commandLine, source });
  const spec = { ...aSpec({ image: "web" }), command: [FOR_OPERATORS, "--requirepass", passwordOf(9)] };
  await scene.addImage("shop", "saved", { guest: { machine: aSavedMachine(), bootMs: 1, spec, fromImage: true } });

  const write = (name: string, content: string) => writeFile(join(api.directory, name), content);
  const { chainPem, keyPem } = await makeCertificate({ names: ["shop.example.com"] });
  await Promise.all([write("chain.pem", chainPem), write("key.pem", keyPem), write("mounted", `${FOR_NOBODY}-file`)]);
  await owner.run(`backup key create ${join(api.directory, "backup.key")}`);
  for (const version of [1, 2]) {
    await write("shop.toml", fileOf(version));
    await owner.run(`apply -f ${join(api.directory, "shop.toml")}`, { WORD: `${FOR_NOBODY}-word${version}` });
    if (version === 1) await plantReports(api, spec);
  }
  await plantTroubles(api);
  const ada = await scene.logIn("planter", "--role operator --project shop");
  await ada.client(BackupService).createBackup({ vm: "web" });
  await ada.client(TelemetryService).createTraceRule({ vm: "web", duration: { seconds: 600n } });
  return scene;
}

/** The VM runs from now on, so the second apply leaves pending settings. */
async function plantReports({ store, cache, traces }: ApiFixture, spec: ReturnType<typeof aSpec>): Promise<void> {
  const vmId = cache.snapshot().findVm("web", "shop")?.intent.id ?? assert.fail();
  const placement = aPlacement({ vmId, diskSets: [aDiskSet({ ownerId: vmId, state: "older", reason: TROUBLE })] });
  await store.transact({ compare: [], success: [putRecord(placementKey(vmId), placementCodec, placement)] });
  await assignVm(store, vmId);
  const statuses = createStatusRepository(store);
  await statuses.report(aStatus({ vmId, message: TROUBLE, warnings: [TROUBLE, URL_WITH_PASSWORD] }), aReportOrder());
  const description = { project: "shop", vmName: "left", spec, imageDigest: anImage().digest };
  const orphan = aStatus({ state: "stopped", message: TROUBLE, orphan: { description, diskBytes: 1 } });
  await cache.waitForRevision((await statuses.report(orphan, aReportOrder())) ?? 0n);
  const attributes = {
    ...{ "blixard.vm.id": vmId, "blixard.project.name": "shop", "url.full": URL_WITH_PASSWORD },
    ...{ "process.executable.name": `${FOR_OPERATORS}-program`, "server.address": IPV4, "network.peer.address": IPV6 },
  };
  traces.set(TRACE_ID, [buildSpan({ traceId: TRACE_ID, attributes, status: { code: "error", message: TROUBLE } })]);
}

/** No control loop runs here, so this writes what they would. */
async function plantTroubles({ store, cache }: ApiFixture): Promise<void> {
  function plant<T extends KindMessage>(kind: Kind<T>, change: (object: ObjectOf<T>) => ObjectOf<T>) {
    const object = cache.snapshot().object(kind, "shop", "web") ?? assert.fail();
    return putRecord(objectKey(nameOf(kind, object)), objectCodec(kind), change(object));
  }
  const problem = create(ProblemSchema, {
    id: "5e".repeat(8),
    project: "shop",
    projectId: projectIdOf(cache.snapshot(), "shop") ?? "",
    subject: { kind: "vm", name: "web" },
    reason: `${TROUBLE} for ${URL_WITH_PASSWORD}`,
  });
  const nodeAddresses = { "node-1": `${IPV4}:7001` };
  const success = [
    putRecord(problemKey(`${problem.id}-0`), problemCodec, problem),
    plant(volumeKind, (volume) => withData(volume, { hasData: true, diskSets: [aDiskSet()], nodeAddresses })),
    plant(jobKind, (job) => ({ ...job, assigned: changeActiveRun(assignedOf(job), { message: TROUBLE }) })),
    plant(groupKind, (group) => ({
      ...group,
      assigned: { ...cancelRelease(group, create(ChangeSchema), "undone", TROUBLE), goodVersion: 1, problem: TROUBLE },
    })),
  ];
  await cache.waitForRevision((await store.transact({ compare: [], success })).revision);
}
