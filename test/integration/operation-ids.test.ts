/**
 * An operation ID stands for one request for a week, in every method that changes something. The table below must have
 * a line for each of these methods.
 */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { type DescMethod, getOption } from "@bufbuild/protobuf";
import { Code, ConnectError, createClient, type Client } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { AccessService, file_blixard_v1_access } from "#gen/api/blixard/v1/access_pb.ts";
import { BackupService, file_blixard_v1_backup } from "#gen/api/blixard/v1/backup_pb.ts";
import { CertificateService } from "#gen/api/blixard/v1/certificate_pb.ts";
import { BackupTargetService } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { ClusterService, file_blixard_v1_cluster } from "#gen/api/blixard/v1/cluster_pb.ts";
import { file_blixard_v1_explain } from "#gen/api/blixard/v1/explain_pb.ts";
import { DiskFormat, file_blixard_v1_image, ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { CallerRole, rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { file_blixard_v1_node, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { file_blixard_v1_telemetry, LogLevel, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { file_blixard_v1_template, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { file_blixard_v1_vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { createRuntimeWithDisks } from "#test/support/simulated-hosts.ts";
import type { KeyValue } from "#store/kv/key-value-store.ts";
import { assignmentKey, STORE_PREFIX } from "#store/kv/keys.ts";
import { OPERATION_RETENTION_MS } from "#store/writes/operations.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import type { Machines } from "#agent/machines.ts";
import { file_blixard_v1_trash, TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { noMachines, startApi } from "#test/support/api-server.ts";
import { aKernel } from "#test/support/image-files.ts";
import { archiveWithVolume, type BackupFixtureOptions, noArchive, theBackup } from "#test/support/no-backups.ts";
import { anImage, aRegistration, aReportOrder, aSavedMachine, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import {
  type Caller,
  copiedWeb,
  movableWeb,
  OLDER_DISKS_ID,
  runningWeb,
  webWithOlderDisks,
} from "#test/support/placed-web.ts";

const services = [
  ...[file_blixard_v1_access, file_blixard_v1_cluster, file_blixard_v1_explain, file_blixard_v1_image],
  ...[file_blixard_v1_backup, file_blixard_v1_node, file_blixard_v1_trash, file_blixard_v1_telemetry],
  ...[file_blixard_v1_template, file_blixard_v1_vm],
].flatMap((file) => file.services);

/** Methods in the audit log that need no operation ID. */
const exceptions: Readonly<Record<string, string>> = {
  Login: "sent again with the same certificate request it gives the same user",
  DeleteLogs: "it stores nothing, and what it has deleted stays deleted",
  ClearBackupTarget: "it stores nothing, and what it has removed stays removed",
  RenewLogin: "it stores nothing",
  MoveLogin: "sent again it gives another certificate for the same key",
  SaveClusterKey: "it changes nothing",
  SaveSnapshot: "it changes nothing",
  ExportVm: "it changes nothing",
  AttachVmConsole: "a conversation cannot be had twice",
  ConnectVmSsh: "a conversation cannot be had twice",
};

interface Change extends Pick<BackupFixtureOptions, "archive"> {
  /** Creates what the method needs. */
  readonly before?: (caller: Caller) => Promise<unknown>;
  readonly call: (caller: Caller, operationId: string) => Promise<unknown>;
  /** What others do before the retry arrives. If the retry had an effect, it would undo this or fail. */
  readonly meanwhile?: (caller: Caller) => Promise<unknown>;
  /** A different request. */
  readonly other: (caller: Caller, operationId: string) => Promise<unknown>;
}

const spec = { image: "demo" };
const createWeb = ({ client }: Caller) => client(VmService).createVm({ name: "web", spec });
const deleteWeb = ({ client }: Caller) => client(VmService).deleteVm({ vm: "web", force: true });
const role = CallerRole.OPERATOR;

async function keepOrphan({ api }: Caller): Promise<void> {
  const kept = {
    description: { project: "default", vmName: "lost", spec: aSpec(), imageDigest: anImage().digest },
    diskBytes: 1000,
  };
  const status = aStatus({ vmId: ORPHAN, state: "stopped", orphan: kept });
  const revision = await createStatusRepository(api.store).report(status, aReportOrder());
  await api.cache.waitForRevision(revision ?? 0n);
}

async function forgetOrphan({ api }: Caller): Promise<void> {
  const key = assignmentKey("node-1", ORPHAN);
  await api.store.transact({ compare: [], success: [{ kind: "delete", key }] });
}

const aSilence = { target: "cluster", reason: "a", duration: { seconds: 60n } };
const ORPHAN = "6f9619ff-8b86-4d01-b42d-00cf4fc964ff";

const kernels = [aKernel(5000), aKernel(6000)] as const;

async function* importOf(name: string, operationId: string, data = kernels[0]) {
  const file = { role: ImageFileRole.KERNEL, sizeBytes: BigInt(data.length), diskFormat: DiskFormat.UNSPECIFIED };
  yield { message: { case: "header" as const, value: { name, operationId, files: [file] } } };
  yield { message: { case: "data" as const, value: data } };
}

function backupJob(call: (backups: Client<typeof BackupService>, operationId: string) => Promise<unknown>): Change {
  return {
    async before(caller) {
      await createWeb(caller);
      const spec = { url: "/mnt/backups", noEncryption: true };
      await caller.client(BackupTargetService).createBackupTarget({ name: "nas", spec });
    },
    call: ({ client }, operationId) => call(client(BackupService), operationId),
    other: ({ client }, operationId) => client(BackupService).pruneBackups({ name: "other", operationId }),
  };
}

const backup = { name: theBackup.id };

const changes: Readonly<Record<string, Change>> = {
  CreateBackup: backupJob((backups, operationId) => backups.createBackup({ vm: "web", operationId })),
  RestoreBackup: backupJob((backups, operationId) => backups.restoreBackup({ backup, operationId })),
  FillVolumes: {
    ...backupJob((backups, operationId) => backups.fillVolumes({ volumes: [{ volume: "data", backup }], operationId })),
    archive: archiveWithVolume,
  },
  VerifyBackup: backupJob((backups, operationId) => backups.verifyBackup({ backup, operationId })),
  DeleteBackup: backupJob((backups, operationId) => backups.deleteBackup({ ...backup, operationId })),
  PruneBackups: backupJob((backups, operationId) => backups.pruneBackups({ operationId })),
  CancelBackupJob: backupJob(async (backups, operationId) => {
    const { id } = await backups.createBackup({ vm: "web", operationId: "job-to-cancel" });
    return backups.cancelBackupJob({ name: id, operationId });
  }),
  CreateVm: {
    call: ({ client }, operationId) => client(VmService).createVm({ name: "web", spec, operationId }),
    meanwhile: deleteWeb,
    other: ({ client }, operationId) => client(VmService).createVm({ name: "other", spec, operationId }),
  },
  StartVm: {
    before: ({ client }) => client(VmService).createVm({ name: "web", spec, stopped: true }),
    call: ({ client }, operationId) => client(VmService).startVm({ vm: "web", operationId }),
    meanwhile: ({ client }) => client(VmService).stopVm({ vm: "web" }),
    other: ({ client }, operationId) => client(VmService).restartVm({ vm: "web", operationId }),
  },
  StopVm: {
    before: createWeb,
    call: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", operationId }),
    meanwhile: ({ client }) => client(VmService).startVm({ vm: "web" }),
    other: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", force: true, operationId }),
  },
  RestartVm: {
    before: createWeb,
    call: ({ client }, operationId) => client(VmService).restartVm({ vm: "web", operationId }),
    meanwhile: ({ client }) => client(VmService).stopVm({ vm: "web" }),
    other: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", operationId }),
  },
  PauseVm: {
    before: runningWeb,
    call: ({ client }, operationId) => client(VmService).pauseVm({ vm: "web", operationId }),
    meanwhile: ({ client }) => client(VmService).resumeVm({ vm: "web" }),
    other: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", operationId }),
  },
  ResumeVm: {
    before: async (caller) => {
      await runningWeb(caller);
      await caller.client(VmService).pauseVm({ vm: "web" });
    },
    call: ({ client }, operationId) => client(VmService).resumeVm({ vm: "web", operationId }),
    meanwhile: ({ client }) => client(VmService).pauseVm({ vm: "web" }),
    other: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", operationId }),
  },
  MigrateVm: {
    before: movableWeb,
    call: ({ client }, operationId) => client(VmService).migrateVm({ vm: "web", operationId }),
    meanwhile: ({ client }) => client(VmService).stopVm({ vm: "web" }),
    other: ({ client }, operationId) => client(VmService).migrateVm({ vm: "web", node: "node-2", operationId }),
  },
  ScrubVm: {
    before: copiedWeb,
    call: ({ client }, operationId) => client(VmService).scrubVm({ vm: "web", operationId }),
    other: ({ client }, operationId) => client(VmService).scrubVm({ vm: "web", repair: true, operationId }),
  },
  CancelVmMigration: {
    async before(caller) {
      await movableWeb(caller);
      await caller.client(VmService).migrateVm({ vm: "web" });
    },
    call: ({ client }, operationId) => client(VmService).cancelVmMigration({ vm: "web", operationId }),
    other: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", operationId }),
  },
  RestoreFromTrash: {
    before: (caller) => webWithOlderDisks(caller, "stopped"),
    call: ({ client }, operationId) => client(TrashService).restoreFromTrash({ item: OLDER_DISKS_ID, operationId }),
    other: ({ client }, operationId) => client(TrashService).purgeFromTrash({ item: OLDER_DISKS_ID, operationId }),
  },
  PurgeFromTrash: {
    before: (caller) => webWithOlderDisks(caller, "running"),
    call: ({ client }, operationId) => client(TrashService).purgeFromTrash({ item: OLDER_DISKS_ID, operationId }),
    other: ({ client }, operationId) => client(TrashService).purgeFromTrash({ item: "other", operationId }),
  },
  SuspendVm: {
    before: runningWeb,
    call: ({ client }, operationId) => client(VmService).suspendVm({ vm: "web", operationId }),
    meanwhile: ({ client }) => client(VmService).startVm({ vm: "web" }),
    other: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", operationId }),
  },
  UpdateVm: {
    before: createWeb,
    call: ({ client }, operationId) =>
      client(VmService).updateVm({ vm: "web", spec: { labels: { tier: "front" } }, operationId }),
    meanwhile: ({ client }) => client(VmService).updateVm({ vm: "web", spec: { labels: { tier: "back" } } }),
    other: ({ client }, operationId) =>
      client(VmService).updateVm({ vm: "web", spec: { labels: { tier: "middle" } }, operationId }),
  },
  DeleteVm: {
    before: createWeb,
    call: ({ client }, operationId) => client(VmService).deleteVm({ vm: "web", operationId }),
    other: ({ client }, operationId) => client(VmService).stopVm({ vm: "web", operationId }),
  },
  ImportImage: {
    call: ({ client }, operationId) => client(ImageService).importImage(importOf("tiny", operationId)),
    meanwhile: ({ client }) => client(ImageService).deleteImage({ name: "tiny" }),
    other: ({ client }, operationId) => client(ImageService).importImage(importOf("tiny", operationId, kernels[1])),
  },
  ShareImage: {
    call: ({ client }, operationId) => client(ImageService).shareImage({ name: "demo", operationId }),
    meanwhile: ({ client }) => client(ImageService).unshareImage({ name: "demo" }),
    other: ({ client }, operationId) => client(ImageService).shareImage({ name: "other", operationId }),
  },
  UnshareImage: {
    before: ({ client }) => client(ImageService).shareImage({ name: "demo" }),
    call: ({ client }, operationId) => client(ImageService).unshareImage({ name: "demo", operationId }),
    meanwhile: ({ client }) => client(ImageService).shareImage({ name: "demo" }),
    other: ({ client }, operationId) => client(ImageService).unshareImage({ name: "other", operationId }),
  },
  DeleteImage: {
    call: ({ client }, operationId) => client(ImageService).deleteImage({ name: "demo", operationId }),
    meanwhile: ({ client }) => client(ImageService).importImage(importOf("demo", "")),
    other: ({ client }, operationId) => client(ImageService).deleteImage({ name: "other", operationId }),
  },
  CreateTemplate: {
    before: async ({ client }) => {
      await client(ImageService).importImage(importOf("tiny", ""));
      await client(VmService).createVm({ name: "web", spec: { image: "tiny" } });
    },
    call: ({ client }, operationId) =>
      client(TemplateService).createTemplate({ name: "saved", vm: "web", operationId }),
    meanwhile: ({ client }) => client(ImageService).deleteImage({ name: "saved" }),
    other: ({ client }, operationId) =>
      client(TemplateService).createTemplate({ name: "other", vm: "web", operationId }),
  },
  CordonNode: {
    call: ({ client }, operationId) => client(NodeService).cordonNode({ node: "node-1", operationId }),
    meanwhile: ({ client }) => client(NodeService).uncordonNode({ node: "node-1" }),
    other: ({ client }, operationId) => client(NodeService).cordonNode({ node: "node-2", operationId }),
  },
  UncordonNode: {
    call: ({ client }, operationId) => client(NodeService).uncordonNode({ node: "node-1", operationId }),
    meanwhile: ({ client }) => client(NodeService).cordonNode({ node: "node-1" }),
    other: ({ client }, operationId) => client(NodeService).cordonNode({ node: "node-1", operationId }),
  },
  DrainNode: {
    call: ({ client }, operationId) => client(NodeService).drainNode({ node: "node-1", operationId }),
    meanwhile: ({ client }) => client(NodeService).uncordonNode({ node: "node-1" }),
    other: ({ client }, operationId) => client(NodeService).drainNode({ node: "node-2", operationId }),
  },
  RemoveNode: {
    call: ({ client }, operationId) => client(NodeService).removeNode({ node: "node-2", operationId }),
    // The machine has joined again with the same name.
    meanwhile: ({ api }) =>
      api.nodes.register({ registration: aRegistration({ id: "node-2" }), instanceId: "b", leaseTtlMs: 60_000 }),
    other: ({ client }, operationId) => client(NodeService).cordonNode({ node: "node-2", operationId }),
  },
  UpdateCluster: {
    call: ({ client }, operationId) => client(ClusterService).updateCluster({ failoverDelay: {}, operationId }),
    meanwhile: ({ client }) => client(ClusterService).updateCluster({ failoverDelay: { seconds: 30n } }),
    other: ({ client }, operationId) => client(ClusterService).readmitServer({ node: "node-1", operationId }),
  },
  RemoveServer: {
    call: ({ client }, operationId) => client(ClusterService).removeServer({ node: "node-1", operationId }),
    meanwhile: ({ client }) => client(ClusterService).readmitServer({ node: "node-1" }),
    other: ({ client }, operationId) => client(ClusterService).readmitServer({ node: "node-1", operationId }),
  },
  ReadmitServer: {
    call: ({ client }, operationId) => client(ClusterService).readmitServer({ node: "node-1", operationId }),
    meanwhile: ({ client }) => client(ClusterService).removeServer({ node: "node-1" }),
    other: ({ client }, operationId) => client(ClusterService).readmitServer({ node: "node-2", operationId }),
  },
  ReplaceAuthorities: {
    call: ({ client }, operationId) => client(ClusterService).replaceAuthorities({ operationId }),
    other: ({ client }, operationId) => client(ClusterService).readmitServer({ node: "node-1", operationId }),
  },
  ReplaceClusterKey: {
    // A server that is down would keep the key from being replaced.
    before: ({ client }) => client(NodeService).removeNode({ node: "node-2", force: true }),
    call: ({ client }, operationId) => client(ClusterService).replaceClusterKey({ operationId }),
    other: ({ client }, operationId) => client(ClusterService).readmitServer({ node: "node-1", operationId }),
  },
  CreateToken: {
    call: ({ client }, operationId) => client(AccessService).createToken({ role, operationId }),
    meanwhile: async ({ client }) => {
      const { tokens } = await client(AccessService).listTokens({});
      for (const { tokenId } of tokens) await client(AccessService).revokeToken({ tokenId });
    },
    other: ({ client }, operationId) => client(AccessService).createToken({ role, name: "other", operationId }),
  },
  RevokeToken: {
    call: async ({ client }, operationId) => {
      const access = client(AccessService);
      // The token of this name is the same one each time.
      const { token } = await access.createToken({ role, operationId: "token-to-revoke" });
      return access.revokeToken({ tokenId: token?.tokenId ?? "", operationId });
    },
    other: ({ client }, operationId) => client(AccessService).revokeToken({ tokenId: "abc", operationId }),
  },
  CreateUser: {
    call: ({ client }, operationId) => client(AccessService).createUser({ name: "ada", role, operationId }),
    meanwhile: ({ client }) => client(AccessService).revokeUser({ name: "ada" }),
    other: ({ client }, operationId) => client(AccessService).createUser({ name: "bob", role, operationId }),
  },
  RevokeUser: {
    before: ({ client }) => client(AccessService).createUser({ name: "ada", role }),
    call: ({ client }, operationId) => client(AccessService).revokeUser({ name: "ada", operationId }),
    meanwhile: ({ client }) => client(AccessService).createUser({ name: "ada", role }),
    other: ({ client }, operationId) => client(AccessService).revokeUser({ name: "bob", operationId }),
  },
  "RestoreFromTrash of an orphan": {
    before: keepOrphan,
    call: ({ client }, operationId) => client(TrashService).restoreFromTrash({ item: "lost", operationId }),
    other: ({ client }, operationId) =>
      client(TrashService).restoreFromTrash({ item: "lost", newName: "x", operationId }),
  },
  CreateVmSnapshot: {
    before: createWeb,
    call: ({ client }, operationId) => client(VmService).createVmSnapshot({ vm: "web", name: "a", operationId }),
    meanwhile: ({ client }) => client(VmService).deleteVmSnapshot({ vm: "web", name: "a" }),
    other: ({ client }, operationId) => client(VmService).createVmSnapshot({ vm: "web", name: "b", operationId }),
  },
  RestoreVmSnapshot: {
    before: snapshotOfWeb,
    call: ({ client }, operationId) => client(VmService).restoreVmSnapshot({ vm: "web", name: "a", operationId }),
    meanwhile: ({ client }) => client(VmService).deleteVmSnapshot({ vm: "web", name: "a" }),
    other: ({ client }, operationId) => client(VmService).deleteVmSnapshot({ vm: "web", name: "a", operationId }),
  },
  DeleteVmSnapshot: {
    before: snapshotOfWeb,
    call: ({ client }, operationId) => client(VmService).deleteVmSnapshot({ vm: "web", name: "a", operationId }),
    meanwhile: ({ client }) => client(VmService).createVmSnapshot({ vm: "web", name: "a" }),
    other: ({ client }, operationId) => client(VmService).createVmSnapshot({ vm: "web", name: "a", operationId }),
  },
  "PurgeFromTrash of an orphan": {
    before: keepOrphan,
    call: ({ client }, operationId) => client(TrashService).purgeFromTrash({ item: "lost", operationId }),
    meanwhile: forgetOrphan,
    other: ({ client }, operationId) => client(TrashService).purgeFromTrash({ item: ORPHAN, operationId }),
  },
  RenewCertificate: {
    before: ({ client }) => client(CertificateService).createCertificate({ name: "shop", spec: { hosts: ["a.test"] } }),
    call: ({ client }, operationId) => client(CertificateService).renewCertificate({ name: "shop", operationId }),
    other: ({ client }, operationId) => client(CertificateService).renewCertificate({ name: "blog", operationId }),
  },
  CreateTraceRule: {
    before: createWeb,
    call: ({ client }, operationId) =>
      client(TelemetryService).createTraceRule({ vm: "web", duration: { seconds: 60n }, operationId }),
    meanwhile: async ({ client }) => {
      const { rules: all } = await client(TelemetryService).listTraceRules({});
      for (const { ruleId } of all) await client(TelemetryService).deleteTraceRule({ ruleId });
    },
    other: ({ client }, operationId) =>
      client(TelemetryService).createTraceRule({ vm: "web", duration: { seconds: 61n }, operationId }),
  },
  DeleteTraceRule: {
    before: createWeb,
    call: async ({ client }, operationId) => {
      const request = { vm: "web", duration: { seconds: 60n }, operationId: "rule-to-delete" };
      const { rule } = await client(TelemetryService).createTraceRule(request);
      return client(TelemetryService).deleteTraceRule({ ruleId: rule?.ruleId ?? "", operationId });
    },
    other: ({ client }, operationId) => client(TelemetryService).deleteTraceRule({ ruleId: ORPHAN, operationId }),
  },
  CreateSilence: {
    call: ({ client }, operationId) => client(ProblemService).createSilence({ ...aSilence, operationId }),
    meanwhile: ({ client }) => client(ProblemService).deleteSilence({ target: aSilence.target }),
    other: ({ client }, operationId) => client(ProblemService).createSilence({ ...aSilence, reason: "b", operationId }),
  },
  DeleteSilence: {
    before: ({ client }) => client(ProblemService).createSilence(aSilence),
    call: ({ client }, operationId) => client(ProblemService).deleteSilence({ target: aSilence.target, operationId }),
    meanwhile: ({ client }) => client(ProblemService).createSilence(aSilence),
    other: ({ client }, operationId) => client(ProblemService).deleteSilence({ target: "node/node-1", operationId }),
  },
  SetLogLevel: {
    call: ({ client }, operationId) => client(TelemetryService).setLogLevel({ level: LogLevel.DEBUG, operationId }),
    meanwhile: ({ client }) => client(TelemetryService).setLogLevel({ level: LogLevel.ERROR }),
    other: ({ client }, operationId) => client(TelemetryService).setLogLevel({ level: LogLevel.WARN, operationId }),
  },
};

async function snapshotOfWeb(caller: Caller): Promise<void> {
  await createWeb(caller);
  await caller.client(VmService).createVmSnapshot({ vm: "web", name: "a" });
}

async function start(context: TestContext, { archive = noArchive }: Pick<Change, "archive"> = {}): Promise<Caller> {
  const api = await startApi(context, { trust: true, archive, machines: await savableMachines() });
  const createConnection = () => connect(api.addresses.unix);
  const sessionManager = new Http2SessionManager("http://localhost", {}, { createConnection });
  const transport = createGrpcTransport({ baseUrl: "http://localhost", sessionManager });
  context.after(() => sessionManager.abort());
  await api.manifests.create(anImage());
  await api.nodes.register({ registration: aRegistration(), instanceId: "a", leaseTtlMs: 600_000 });
  const gone = { registration: aRegistration({ id: "node-2" }), instanceId: "a", leaseTtlMs: 600_000 };
  const { leaseId } = await api.nodes.register(gone);
  await api.store.revokeLease(leaseId);
  await api.cache.waitForRevision(api.store.revision);
  return { api, client: (service) => createClient(service, transport) };
}

/** Each guest that is saved differs from the one before. */
async function savableMachines(): Promise<Machines> {
  let saved = 0;
  const machine = aSavedMachine();
  const runtime = await createRuntimeWithDisks(createSystemClock(), "vm");
  return {
    ...noMachines,
    // Only one VM gets snapshots in these tests.
    listSnapshots: () => runtime.listSnapshots("vm"),
    changeSnapshots: (_vmId, change) => runtime.changeSnapshots("vm", change),
    async saveGuest() {
      const data = [Buffer.alloc(4096, ++saved), Buffer.from("devices")];
      const files = [
        { role: "memory", sizeBytes: 4096 },
        { role: "devices", sizeBytes: 7 },
      ] as const;
      return {
        guest: { machine, bootMs: 1000 },
        files,
        data: Readable.from(data),
        [Symbol.asyncDispose]: async () => {},
      };
    },
  };
}

/** All data of the cluster and the node. */
async function stateOf({ api, client }: Caller): Promise<readonly KeyValue[]> {
  const { level } = await client(TelemetryService).getLogLevel({});
  const { entries } = await api.store.range(STORE_PREFIX);
  return [
    ...entries,
    { key: "log level", value: Uint8Array.of(level), modRevision: 0n, createRevision: 0n } as KeyValue,
  ];
}

const takesOperationId = ({ input }: DescMethod): boolean =>
  input.fields.some(
    ({ name, message }) => name === "operation_id" || message?.fields.some((field) => field.name === "operation_id"),
  );

for (const method of [...services.flatMap((service) => service.methods), CertificateService.method.renewCertificate]) {
  const { audited } = getOption(method, rules);
  if (!audited) {
    test(`${method.name} only reads, or is recorded in the audit log`, () => {
      assert.match(method.name, /^(Get|List|Watch|Read|Explain|Diagnose|Search|Summarize|RecordSpans)/);
    });
    continue;
  }
  if (exceptions[method.name] !== undefined) continue;
  const variants = Object.keys(changes).filter((name) => name.startsWith(`${method.name} `));
  for (const name of [method.name, ...variants]) testRetry(method, name);
}

function testRetry(method: DescMethod, name: string): void {
  test(`${name}: a late retry gets the first response and changes nothing`, async (context) => {
    assert.ok(takesOperationId(method), "the request has no operation id");
    const change = changes[name];
    assert.ok(change !== undefined, "this method is missing in the table of this test");
    const caller = await start(context, change);
    await change.before?.(caller);
    const first = await change.call(caller, "once");
    await change.meanwhile?.(caller);
    const state = await stateOf(caller);
    assert.deepEqual(await change.call(caller, "once"), first);
    assert.deepEqual(await stateOf(caller), state);
    await assert.rejects(change.other(caller, "once"), (error) => {
      assert.ok(error instanceof ConnectError);
      assert.equal(error.code, Code.AlreadyExists, error.message);
      assert.match(error.message, /operation id once was already used to /);
      return true;
    });
    assert.deepEqual(await stateOf(caller), state);
  });
}

test("operation ids are kept for a week", () => {
  assert.equal(OPERATION_RETENTION_MS, 7 * 24 * 3_600_000);
});
