// A small cluster in which much has happened, so that every page has something to show.

import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { ReadLogsRequest } from "#gen/api/blixard/v1/log_pb.ts";
import { BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import { ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { CheckOutcome, type GetTraceRequest } from "#gen/api/blixard/v1/telemetry_pb.ts";
import {
  type SearchVmsRequest,
  SnapshotGuest,
  type Vm,
  VmSchema,
  VmState,
  type VmStatusSchema,
  VmTroubleKind,
  type WatchVmsRequest,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { applyScript } from "./apply-script.ts";
import { CALL_TRACE_ID, callTrace, ListCalls } from "./call-script.ts";
import { shopGroup } from "./group-script.ts";
import { shopJob } from "./job-script.ts";
import { problemScript, serviceEntries } from "./problem-script.ts";
import type { Script } from "./scripted-console.ts";

const [MIB, GIB] = [2 ** 20, 2 ** 30];
export const TRACE_ID = "6b2fbf5816224f5d75a0be00e2710891";
const startMs = Date.now();
const ago = (minutes: number) => timestampFromMs(Math.round(startMs - minutes * 60_000));
const logEntries = [
  { time: ago(2), vmName: "web-1", origin: "output", text: "listening on <b>port 80</b>" },
  { time: ago(1), vmName: "web-2", origin: "otlp", severity: "error", text: "payment failed", traceId: TRACE_ID },
];
const olderDisks = { id: "5f0c2a9be417", state: "older", reason: "node-3 was drained", time: ago(3) };

export function shopVm(name: string, status: MessageInitShape<typeof VmStatusSchema> = {}): Vm {
  return create(VmSchema, {
    id: `id-${name}`,
    name,
    project: "default",
    createTime: ago(300),
    address: "10.9.0.5",
    lastMove: { fromNodeId: "node-3", reason: "drained", time: ago(3), trace: { traceId: TRACE_ID } },
    ...(name === "db" && {
      volumes: [{ name: "pgdata", sizeBytes: BigInt(10 * GIB), path: "/var/lib/postgresql", state: "attached" }],
      effectiveDiskCopies: 2,
      olderDisks: [{ ...olderDisks, nodeId: "node-3" }],
    }),
    imageDiskBytes: BigInt(10 * GIB),
    needsItsDisks: true,
    spec: {
      vcpus: 2,
      labels: { team: "shop" },
      memoryBytes: BigInt(GIB),
      image: "debian-13-generic",
      network: { kind: { case: "private", value: { network: "shop" } } },
    },
    operations: [{ kind: "create", time: ago(300), trace: { traceId: TRACE_ID } }],
    status: { state: VmState.RUNNING, nodeId: "node-1", stateTime: ago(9), readiness: 1, ...(status as object) },
  });
}

const noRoom = "has 1.2 GiB of memory free, 64 GiB are needed";
const vms = [
  shopVm("web-1"),
  shopVm("web-2", { nodeId: "node-2" }),
  shopVm("db", { snapshots: ["before-upgrade", "nightly-2026-01-01"] }),
  shopVm("reports", { state: VmState.STOPPED }),
  shopVm("worker-with-a-name-that-is-as-long-as-a-name-may-be-0123456789"),
  shopVm("broken", { state: VmState.FAILED, message: "the guest found no device to boot from; it stays stopped" }),
  shopVm("giant", {
    state: VmState.PENDING,
    nodeId: "",
    message: `node-1 ${noRoom}`,
    refusals: [{ nodeId: "node-1", message: noRoom }],
  }),
];

export function* watchOf(all: readonly Vm[], { vm }: WatchVmsRequest) {
  for (const value of all) if (value.name === vm) yield { event: { case: "changed", value } };
  yield { event: { case: "synced", value: {} } };
}

/** The guest was halted from minute 10 to minute 9. */
function usageAt(minutes: number) {
  const wave = (period: number): number => 1.2 + Math.sin(minutes * period) * Math.cos(minutes * 7);
  const figures = {
    cpu: 0.4 * wave(1),
    cpuWait: 0.03 * wave(2),
    memoryBytes: (700 - minutes) * MIB,
    guestMemoryBytes: (400 + 20 * wave(1)) * MIB,
    load: wave(0.5),
    diskReadBytesPerSecond: wave(3) * MIB,
    diskWriteBytesPerSecond: 3 * wave(2) * MIB,
    diskLatencySeconds: 0.002 * wave(4),
    networkReceiveBytesPerSecond: 90_000 * wave(1),
    networkTransmitBytesPerSecond: 400_000 * wave(1),
  };
  return { time: ago(minutes), ...((minutes <= 9 || minutes >= 10) && figures) };
}

const history = { points: Array.from({ length: 90 }, (_, index) => usageAt((89 - index) / 6)) };
const vmUsage = ({ id, name, project }: Vm) => {
  return { vmId: id, name, project, nodeId: "node-1", vcpus: 2, memoryLimitBytes: GIB, usage: usageAt(name.length) };
};
const nodeUsage = (nodeId: string) => ({ nodeId, cpus: 8, memoryLimitBytes: 16 * GIB, usage: usageAt(0) });
const entries = [
  { time: ago(300), kind: "create", actor: "user ada", message: "created it", traceId: TRACE_ID },
  {
    time: ago(10),
    kind: "exit",
    actor: "node node-1",
    message: "the guest's kernel panicked",
    reasons: ["out of memory"],
  },
  { time: ago(9), kind: "state", actor: "node node-1", message: "it runs again" },
  { time: ago(3), kind: "placed", actor: "scheduler", message: "moved it to node-1", reasons: ["node-3 was drained"] },
];
const nodeIds = ["node-1", "node-2", "node-3"];
const nodes = nodeIds.map((id, index) => ({
  id,
  state: NodeState.READY,
  schedulable: index < 2,
  version: "0.1.0",
  driver: "qemu",
  vmCount: 5 - 2 * index,
  startTime: ago(5_000),
  capacity: { vcpus: 16, memoryBytes: BigInt(14 * GIB), diskBytes: BigInt(400 * GIB) },
  allocated: { vcpus: 10 - 4 * index, memoryBytes: BigInt((13 - 6 * index) * GIB), diskBytes: BigInt(50 * GIB) },
  ...(index > 0 && { roundTripTime: { nanos: index * 400_000 }, clockOffset: { nanos: 2_000_000 } }),
}));
const failingTask = {
  name: "vm_supervisor",
  subject: "VM default/db",
  failures: 7,
  errorCode: "DISK_FULL",
  error: "the host's disk is full",
  errorTime: ago(1),
};

function span(
  spanId: string,
  parentSpanId: string,
  name: string,
  service: string,
  fromMs: number,
  toMs: number,
  more = {},
) {
  const nano = (timeMs: number): bigint => BigInt(startMs + timeMs) * 1_000_000n;
  return { spanId, parentSpanId, name, service, startTimeUnixNano: nano(fromMs), endTimeUnixNano: nano(toMs), ...more };
}
const attribute = (name: string, value: string) => ({
  attributes: { [name]: { value: { case: "stringValue", value } } },
});

const metadata = (name: string) => ({ id: `id-${name}`, name, project: "default", updated: { time: ago(20) } });
const network = { metadata: metadata("shop"), spec: {}, assigned: { range: "10.9.0.0/16", encrypted: true } };
const service = {
  metadata: metadata("web"),
  spec: { network: "shop", select: ["app=web"], ports: ["80"], publish: ["0.0.0.0:8080"] },
  assigned: { address: "10.9.0.2" },
  status: {
    selectedCount: 2,
    servingCount: 2,
    members: ["web-1", "web-2"].map((vmName) => ({
      vmName,
      address: "10.9.0.5",
      nodeId: "node-1",
      check: { passing: true, time: ago(9) },
    })),
  },
};
const route = {
  metadata: metadata("shop"),
  spec: { host: "shop.example.com", path: "/", service: "web" },
  status: { selectedCount: 2, servingCount: 2 },
};
const notifier = {
  metadata: metadata("ops"),
  spec: { cluster: true },
  assigned: { format: "slack" },
  status: { lastSentTime: ago(90), waitingCount: 2, problem: "the receiver answers 404", failingTime: ago(7) },
};
const certificate = {
  metadata: metadata("shop"),
  spec: { hosts: ["shop.example.com"] },
  assigned: {
    served: {
      names: ["shop.example.com"],
      issuer: "Example CA",
      fingerprint: `${"5E:".repeat(31)}5E`,
      startTime: ago(9000),
      expiryTime: ago(-120_000),
      receiveTime: ago(9000),
    },
    order: { state: "issued", time: ago(9000), traceId: TRACE_ID },
  },
  status: { state: "valid", nextOrderTime: ago(-80_000), routes: ["shop"] },
};
/** A VM began to fail and to hang 20 steps ago. */
const trafficAt = (steps: number) => ({
  time: ago(steps / 6),
  answered: 400 + 30 * (steps % 7),
  ...(steps < 20 && { failed: 40, timeout: 10, abandoned: 20 }),
  receivedBytes: 0.2 * MIB,
  sentBytes: (4 + (steps % 3)) * MIB,
  durations: [0, 20, 200, 150, 30, 0, 0, 0, steps < 20 ? 70 : 0],
});
const volume = {
  metadata: metadata("pgdata"),
  spec: { sizeBytes: BigInt(10 * GIB), copies: 2 },
  status: { state: "attached", vm: "db", nodeIds: ["node-1"], message: "it is being copied to node-2" },
};
const bootCheck = { time: ago(590), readyAfter: { seconds: 41n } };
const flow = (source: string, target: string, port: number, bytes: number, refused = false) => {
  return {
    source,
    target,
    protocol: "tcp",
    port,
    refused,
    bytes: BigInt(bytes),
    packets: BigInt(Math.ceil(bytes / 900)),
  };
};

export const shopScript: Script = {
  WatchVms: (request: WatchVmsRequest) => watchOf(vms, request),
  SearchVms({ text, hasSnapshots }: SearchVmsRequest) {
    const found = vms.filter(({ name, status }) => name.includes(text) && (!hasSnapshots || status?.snapshots.length));
    return { vms: found, matchCount: found.length };
  },
  SummarizeVms: () => ({
    states: [...Map.groupBy(vms, ({ status }) => status?.state)].map(([state, { length }]) => ({
      state,
      count: length,
    })),
    nodeIds,
    troubles: [{ kind: VmTroubleKind.FAILED, count: 1, vms: vms.slice(-2, -1) }],
  }),
  ReadVmLog: () => [{ data: Buffer.from("Debian GNU/Linux 13 db ttyS0\n\ndb login: ") }],
  ReadLogs({ cursor, filter }: ReadLogsRequest) {
    const entries = cursor.length > 0 ? [] : logEntries.filter(({ text }) => text.includes(filter?.search ?? ""));
    return { entries, cursor: Uint8Array.of(1), followCursor: Uint8Array.of(1) };
  },
  ExplainVm: () => ({ entries }),
  ExplainNode: () => ({ summary: "node-1 is ready, and has 5 VMs", entries }),
  GetVmUsage: () => ({
    current: vmUsage(shopVm("db")),
    history,
    fileSystems: [{ mountPoint: "/", usedBytes: 9.3 * GIB, sizeBytes: 10 * GIB }],
  }),
  ListVmUsage: () => ({ vms: vms.slice(0, 3).map(vmUsage) }),
  GetNodeUsage: () => ({ current: nodeUsage("node-1"), history }),
  ListNodeUsage: () => ({ nodes: nodeIds.map(nodeUsage) }),
  ListNodes: () => ({ nodes }),
  GetNode: ({ node }: { node: string }) => ({
    node: {
      ...nodes.find(({ id }) => id === node),
      processor: { vendor: "AuthenticAMD", models: [{ name: "EPYC-v4" }] },
    },
    failingTasks: node === "node-1" ? [failingTask] : [],
  }),
  GetClusterStatus: () => ({
    name: "shop",
    leaderNodeId: "node-1",
    storeKind: "embedded",
    toleratedLosses: 1,
    members: nodeIds.map((nodeId) => {
      const figures = { raftTerm: 3n, raftIndex: 18_220n, databaseSizeBytes: 4_000_000n, version: "3.4.23" };
      return { nodeId, memberId: nodeId, healthy: true, leader: nodeId === "node-1", reportTime: ago(0), ...figures };
    }),
    controlLoops: [{ name: "placement", startTime: ago(0), duration: { nanos: 3e6 }, changes: { placed: 2 } }],
  }),
  DiagnoseNode: () => ({
    hostChecks: [
      { target: "programs", step: "qemu", outcome: CheckOutcome.OK, message: "QEMU 7.2" },
      {
        target: "kernel",
        step: "kvm",
        outcome: CheckOutcome.WARNING,
        message: "KVM does not work",
        finding: "kvm_missing",
        fix: "Run `modprobe kvm_amd`.",
      },
    ],
  }),
  ListImages: () => ({
    images: ["debian-13-generic", "postgres"].map((name) => ({
      name,
      project: "default",
      shared: name === "postgres",
      digest: `sha256:${TRACE_ID}`,
      sizeBytes: BigInt(400 * MIB),
      createTime: ago(900),
      files: [{ role: ImageFileRole.DISK }],
      usedBy: ["db", "web-1"],
    })),
  }),
  ListCatalogImages: () => ({ images: [{ name: "debian-13", title: "Debian 13 (trixie)" }] }),
  ListTemplates: () => ({
    templates: [
      {
        name: "web-ready",
        project: "default",
        sizeBytes: BigInt(GIB),
        createTime: ago(60),
        bootDuration: { seconds: 9n },
      },
    ],
  }),
  ListVmSnapshots: () => ({
    snapshots: [{ name: "before-upgrade", createTime: ago(90), disks: ["root"], guest: SnapshotGuest.FROZEN }],
  }),
  GetVm: () => ({ vm: { backups: { lastTime: ago(600), bootCheck } } }),
  ListBackupTargets: () => ({ items: [{ metadata: metadata("offsite"), spec: {} }] }),
  ListBackups: () => ({
    backups: [
      {
        id: "b1",
        vm: "db",
        target: "offsite",
        time: ago(600),
        policy: "nightly",
        sizeBytes: BigInt(10 * GIB),
        bootCheck,
      },
    ],
  }),
  ListBackupJobs: () => {
    const progress = { message: "reads the disks on node-1", doneBytes: BigInt(4 * GIB), totalBytes: BigInt(10 * GIB) };
    return {
      jobs: [{ kind: "backup", vm: "db", state: BackupJobState.RUNNING, created: { time: ago(1) }, ...progress }],
    };
  },
  ListTrash: () => ({
    items: [
      { ...olderDisks, name: "db" },
      { id: "1", ownerId: "1", name: "old-db", state: "deleted", time: ago(60), purgeTime: ago(-1_380) },
      { id: "2", state: "orphaned", reason: "the cluster has no record of this VM, which is stopped", time: ago(5) },
    ].map((item) => ({ kind: "vm", nodeIds: ["node-3"], sizeBytes: BigInt(10 * GIB), ...item })),
  }),
  ListVolumes: () => ({ items: [volume] }),
  GetVolume: () => volume,
  GetBackup: () => ({ id: "b1", vm: "db", vmId: "id-db", target: "offsite", time: ago(600), bootCheck }),
  GetTemplate: () => ({ template: { name: "web-ready", spec: shopVm("web").spec, createTime: ago(60) } }),
  ListNetworks: () => ({ items: [network] }),
  GetNetwork: () => network,
  ListGroups: () => ({ items: [shopGroup] }),
  GetGroup: () => shopGroup,
  ...applyScript,
  ...problemScript,
  ExplainGroup: () => ({ entries }),
  ExplainService: () => ({ entries: serviceEntries }),
  GetJob: () => shopJob,
  ListServices: () => ({ items: [service] }),
  ListNotifiers: () => ({ items: [notifier] }),
  GetNotifier: () => notifier,
  ListRoutes: () => ({ items: [route] }),
  GetRoute: () => route,
  ListCertificates: () => ({ items: [certificate] }),
  GetCertificate: () => certificate,
  GetService: () => service,
  GetServiceTraffic: () => ({
    recent: trafficAt(0),
    members: ["web-1", "web-2"].map((vmName, index) => ({ vmName, recent: trafficAt(21 * index), inProgress: 3 })),
    points: Array.from({ length: 90 }, (_, index) => trafficAt(89 - index)),
    step: { seconds: 10n },
  }),
  InspectNetwork: () => ({
    nodes: [
      { nodeId: "node-1", vmCount: 5 },
      { nodeId: "node-2", vmCount: 1, problems: ["port 8080 is taken"] },
    ],
    flows: [
      flow("reports", "db", 5432, 180, true),
      flow("outside", "web", 80, 9e7),
      flow("web-1", "db", 5432, 4e6),
      flow("web-2", "db", 5432, 3e6),
      flow("web-1", "203.0.113.9", 443, 2e4),
      flow("db", "web-2", 22, 60, true),
    ],
  }),
  ExplainConnection: () => ({ summary: "No rule allows reports to reach db", steps: [{ message: "db is 10.9.0.5" }] }),
  SearchTraces: () => ({
    traces: ["blixard vm create", "GET /cart"].map((name, index) => ({
      ...span("", "", name, "blixard-cli", -60_000, -58_000),
      traceId: index === 0 ? TRACE_ID : "1".repeat(32),
      vmName: "db",
      spans: 9,
      failed: index === 1,
    })),
  }),
  ListCalls,
  GetTrace: ({ subject }: GetTraceRequest) =>
    subject.value === CALL_TRACE_ID
      ? callTrace
      : {
          traceId: TRACE_ID,
          spans: [
            span("1", "", "blixard vm create", "blixard-cli", 0, 2_000),
            span("2", "1", "blixard.v1.VmService/CreateVm", "blixard", 100, 130),
            span("3", "2", "txn vms", "blixard", 105, 110, attribute("db.system.name", "etcd")),
            span("4", "2", "vm.wait", "blixard", 130, 500, attribute("blixard.vm.wait_reason", "suitable_node")),
            span("5", "2", "vm.start", "blixard", 500, 1_900),
            span("6", "5", "guest.boot", "blixard-guest", 700, 1_900),
            span("7", "5", "GET /cart", "shop", 1_900, 1_980, {
              error: true,
              statusMessage: "the database does not answer",
              ...attribute("blixard.vm.name", "web-2"),
            }),
          ],
        },
};
