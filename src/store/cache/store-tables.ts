/**
 * Content of the watch cache: one table per kind of record, with derived data (names, placements, allocation by
 * node) that is updated with each record. `watch-cache.ts` fills it.
 */
import { randomBytes } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { addIn, deleteIn, setOrDelete } from "#base/maps.ts";
import { readCertificate } from "#certificate/read-certificate.ts";
import { type NotifierStatus, NotifierStatusSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { Problem, Silence } from "#gen/api/blixard/v1/problem_pb.ts";
import type { NodeKeys, User } from "#model/access/access.ts";
import { type AuthorityState, noAuthorities, withoutPrivateKeys } from "#model/access/authority.ts";
import type { ServerPart } from "#model/cluster/consensus.ts";
import type { MeasuredTime } from "#model/measured-time.ts";
import { isLive } from "#disks/rules/disk-set.ts";
import { type ImageManifest, versionKey } from "#model/image/image.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { isOutdated, type VmPlacement } from "#model/vm/vm-placement.ts";
import { addUsage, noUsage } from "#model/quota.ts";
import { parseKey, type RecordKind } from "../kv/keys.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import {
  authoritiesCodec,
  type Cluster,
  clusterCodec,
  imageCodec,
  leaseHolderCodec,
  measuredTimeCodec,
  memberReportCodec,
  nodeKeysCodec,
  notificationsCodec,
  placementCodec,
  problemCodec,
  serverPartCodec,
  silenceCodec,
  traceRuleCodec,
  userCodec,
  vmIntentCodec,
} from "../records/codecs.ts";
import { createBackupIndex } from "./backup-index.ts";
import { createNodeIndex } from "./node-index.ts";
import { createObjectIndex } from "./object-index.ts";
import { createNodeVms } from "./node-vms.ts";
import type { Versioned } from "../records/record-codec.ts";
import { recordsIn, type RecordTable, type SomeTables, type Touched, valueOf } from "./record-table.ts";
import { createSharingDecoder } from "./shared-values.ts";
import { type Leader, PROBLEMS, type SeenMemberReport, type StoreView } from "./store-view.ts";
import { createVmIndex } from "./vm-index.ts";
import { dataHoldings, otherHoldersOf } from "./check-quota.ts";
import { createRecordLedger } from "./record-ledger.ts";
import { APPLIES, decodeApply, type StoredApply } from "../records/apply-record.ts";
import { decodeStack, type StoredStack } from "../records/stack-record.ts";

export interface StoreTables {
  readonly view: StoreView;
  /** @throws BlixardError STORE_CORRUPT; then the tables are unchanged */
  put(entry: KeyValue): Touched | undefined;
  delete(key: string): Touched | undefined;
  setRevision(revision: bigint): void;
}

const noUsers: ReadonlySet<string> = new Set();

/** Names of VMs are part of their intents. The others are rarely needed, and then read from the store. */
const ignored: RecordTable = () => undefined;

/** @param monotonicMs time at which heartbeats and reports are received */
export function createStoreTables(monotonicMs: () => number): StoreTables {
  const vms = createVmTables(monotonicMs, () => view);
  const images = createImageTables();
  const cluster = createClusterTables(monotonicMs, (record) => vms.setFailoverDelay(record?.failoverDelayMs));
  const objectIndex = createObjectIndex();
  const backupIndex = createBackupIndex();
  const ledger = createRecordLedger(() => view);
  const traceRules = new Map<string, TraceRule>();
  const applies = new Map<string, Versioned<StoredApply>>();
  const stacks = new Map<string, Map<string, Versioned<StoredStack>>>();
  const problems = new Map<string, Versioned<Problem>>();
  const silences = new Map<string, Versioned<Silence>>();
  const notifierStatuses = new Map<string, NotifierStatus>();
  const users = new Map<string, User>();
  const nodeKeys = new Map<string, NodeKeys>();
  const authorities = new Map<string, AuthorityState>();
  const measuredTimes = new Map<string, MeasuredTime>();
  let revision = 0n;
  /** Undefined after a change, until its revision is set. */
  let accessRevision: bigint | undefined;
  const accessTouched = (): Touched => {
    accessRevision = undefined;
    return { kind: "access" };
  };

  const tables: Readonly<Record<RecordKind, RecordTable>> = {
    ...vms.tables,
    ...images.tables,
    ...cluster.tables,
    "trace-rules": recordsIn(traceRules, valueOf(traceRuleCodec), () => ({ kind: "traceRules" })),
    users: recordsIn(users, valueOf(userCodec), accessTouched),
    "node-keys": recordsIn(nodeKeys, valueOf(nodeKeysCodec), accessTouched),
    authorities: recordsIn(authorities, decodeAuthorities, accessTouched),
    ...objectIndex.tables,
    ...backupIndex.tables,
    applies: recordsIn(applies, decodeApply, (id) => ({ kind: "object", of: APPLIES, ids: [id] })),
    stacks(project, hash, entry) {
      const inProject = stacks.get(project) ?? new Map<string, Versioned<StoredStack>>();
      setOrDelete(inProject, hash, entry && decodeStack(entry));
      setOrDelete(stacks, project, inProject.size === 0 ? undefined : inProject);
      return undefined;
    },
    problems: recordsIn(problems, problemCodec.decode, (id) => ({ kind: "object", of: PROBLEMS, ids: [id] })),
    silences: recordsIn(silences, silenceCodec.decode, (id) => ({ kind: "object", of: PROBLEMS, ids: [id] })),
    notifications: recordsIn(notifierStatuses, decodeNotifierStatus),
    "apply-parts": ignored,
    "vm-names": ignored,
    tokens: ignored,
    operations: ignored,
    "image-deletions": ignored,
    "acme-account": ignored,
    "key-id": ignored,
    "measured-time": recordsIn(measuredTimes, valueOf(measuredTimeCodec)),
    "plain-records": ignored,
  };

  const view: StoreView = {
    ...vms.view,
    ...images.view,
    ...cluster.view,
    ...objectIndex.view,
    backups: backupIndex.view,
    readCertificate,
    generateSecret: () => randomBytes(20).toString("hex"),
    get roomRevision() {
      // Objects take room, too: a volume takes disk space.
      return vms.roomRevision() + objectIndex.changeCount();
    },
    get revision() {
      return revision;
    },
    get cluster() {
      return cluster.record();
    },
    get measuredTime() {
      return measuredTimes.get("");
    },
    usageOf: (project) =>
      otherHoldersOf(view, project).reduce(
        (sum, { usage }) => addUsage(sum, usage),
        vms.view.vmUsage.get(project) ?? noUsage,
      ),
    holdingOf: (project, holding) =>
      holding === "keptBytes" || holding === "backupBytes"
        ? dataHoldings[holding](view, project)
        : ledger.totalsOf(project)[holding],
    growthOfRecord: ledger.growthOfRecord,
    traceRules,
    applies,
    stacks,
    problems,
    silences,
    notifierStatuses,
    users,
    nodeKeys,
    get authorities() {
      return authorities.get("") ?? noAuthorities;
    },
    get accessRevision() {
      return accessRevision ?? revision;
    },
  };

  function change(text: string, entry: KeyValue | undefined): Touched | undefined {
    const key = parseKey(text);
    if (key === undefined) return undefined;
    const [first = "", ...rest] = key.parts;
    const bytes = entry === undefined ? 0 : text.length + entry.value.length;
    return ledger.count(key, bytes, () => tables[key.kind](first, rest.join("/"), entry));
  }

  return {
    view,
    put: (entry) => change(entry.key, entry),
    delete: (key) => change(key, undefined),
    setRevision(next) {
      if (next > revision) revision = next;
      accessRevision ??= revision;
    },
  };
}

/** VMs and nodes belong together, because the state of a VM also depends on its node. */
function createVmTables(monotonicMs: () => number, wholeView: () => StoreView) {
  const decode = createSharingDecoder();
  const vmIndex = createVmIndex();
  const nodeIndex = createNodeIndex(monotonicMs, refreshVmsOn);
  const nodeVms = createNodeVms(decode);
  const placements = new Map<string, Versioned<VmPlacement>>();
  const scattered = new Set<string>();
  const withTrash = new Set<string>();
  let nodeChanges = 0;

  /** Combines a VM again after one of its records has changed. */
  function refreshVm(vmId: string): Touched {
    const placement = placements.get(vmId)?.value;
    const nodeId = placement?.nodeId;
    const status = nodeId === undefined ? undefined : nodeVms.view.status(nodeId, vmId)?.value;
    // The VM was on other nodes since, and this one has not reported yet that it has it again.
    const isOld = status !== undefined && isOutdated(status, placement?.epoch ?? 0);
    vmIndex.refresh(vmId, placement, isOld ? undefined : status, nodeIndex.view.node(nodeId ?? ""));
    updateScattered(vmId);
    return { kind: "vm", id: vmId };
  }

  function updateScattered(vmId: string): void {
    if (isScattered(vmId, wholeView())) scattered.add(vmId);
    else scattered.delete(vmId);
    if (hasTrash(vmId, wholeView())) withTrash.add(vmId);
    else withTrash.delete(vmId);
  }

  function refreshVmsOn(nodeId: string): void {
    nodeChanges++;
    for (const vmId of [...vmIndex.view.vmIdsOnNode(nodeId)]) refreshVm(vmId);
  }

  const tables = {
    vms(vmId, _, entry) {
      vmIndex.setIntent(vmId, entry && { ...decode(vmIntentCodec, entry), createRevision: entry.createRevision });
      return refreshVm(vmId);
    },
    placements: recordsIn(placements, (entry) => decode(placementCodec, entry), refreshVm),
    assign(nodeId, vmId, entry) {
      nodeVms.setAssignment(nodeId, vmId, entry);
      updateScattered(vmId);
      return { kind: "vm", id: vmId, assignedTo: nodeId };
    },
    status(nodeId, vmId, entry) {
      nodeVms.setStatus(nodeId, vmId, entry);
      return refreshVm(vmId);
    },
    ...nodeIndex.tables,
  } satisfies SomeTables;
  const view = {
    ...vmIndex.view,
    ...nodeIndex.view,
    ...nodeVms.view,
    scatteredVmIds: scattered,
    vmIdsWithTrash: withTrash,
    placements,
  };
  const roomRevision = (): number => vmIndex.view.roomRevision + nodeChanges;
  return { tables, view, roomRevision, setFailoverDelay: nodeIndex.setFailoverDelay };
}

function createImageTables() {
  const images = new Map<string, Versioned<ImageManifest>>();
  const earlierImages = new Map<string, Versioned<ImageManifest>>();
  const imageUsers = new Map<string, Set<string>>();
  const tables = {
    images: recordsIn(images, imageCodec.decode, (id) => ({ kind: "image", id })),
    "image-versions"(image, digest, entry) {
      if (entry === undefined) earlierImages.delete(versionKey(image, digest));
      else earlierImages.set(versionKey(image, digest), imageCodec.decode(entry));
      return { kind: "image", id: image };
    },
    "image-users"(image, vmId, entry) {
      if (entry === undefined) deleteIn(imageUsers, image, vmId);
      else addIn(imageUsers, image, vmId);
      return { kind: "image", id: image };
    },
  } satisfies SomeTables;
  return { tables, view: { images, earlierImages, imageUsers: (name: string) => imageUsers.get(name) ?? noUsers } };
}

function createClusterTables(monotonicMs: () => number, onRecord: (record: Cluster | undefined) => void) {
  const serverParts = new Map<string, Versioned<ServerPart>>();
  const memberReports = new Map<string, SeenMemberReport>();
  const leaders = new Map<string, Leader>();
  /** There is one, without an ID. */
  const clusters = new Map<string, Cluster>();
  const tables = {
    servers: recordsIn(serverParts, serverPartCodec.decode, (id) => ({ kind: "node", id })),
    // These are written every few seconds, and never require an action.
    members: recordsIn(memberReports, (entry) => ({ ...memberReportCodec.decode(entry).value, seenMs: monotonicMs() })),
    leadership: recordsIn(leaders, (entry) => ({
      ...leaseHolderCodec.decode(entry).value,
      createRevision: entry.createRevision,
    })),
    cluster: recordsIn(clusters, valueOf(clusterCodec), (id) => {
      onRecord(clusters.get(id));
      return { kind: "everything" };
    }),
  };
  const view = { serverParts, memberReports, leader: (role: string) => leaders.get(role) };
  return { tables, view, record: () => clusters.get("") };
}

/** Private keys stay in the store. */
function decodeAuthorities(entry: KeyValue): AuthorityState {
  return withoutPrivateKeys(authoritiesCodec.decode(entry).value);
}

/** Only the leader needs the notices, and it reads them from the store. */
function decodeNotifierStatus(entry: KeyValue): NotifierStatus {
  const { status, waiting } = notificationsCodec.decode(entry).value;
  return { ...(status ?? create(NotifierStatusSchema)), waitingCount: waiting.length };
}

function hasTrash(vmId: string, view: StoreView): boolean {
  return view.trashedVms.has(vmId) || view.placements.get(vmId)?.value.diskSets.every(isLive) === false;
}

function isScattered(vmId: string, view: StoreView): boolean {
  const { diskSets = [] } = view.placements.get(vmId)?.value ?? {};
  const usualNodeCount = view.intents.has(vmId) ? 1 : 0;
  return hasTrash(vmId, view) || diskSets.length > 1 || view.nodeIdsHolding(vmId).length > usualNodeCount;
}
