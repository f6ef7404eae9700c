/**
 * Content of the watch cache: one table per kind of record, with derived data (names, placements, allocation by
 * node) that is updated with each record. `watch-cache.ts` fills it.
 */
import { BACKUP_JOBS } from "#kinds/backup-view.ts";
import type { NodeKeys, User } from "#model/access/access.ts";
import { type AuthorityState, noAuthorities, withoutPrivateKeys } from "#model/access/authority.ts";
import type { ServerPart } from "#model/cluster/consensus.ts";
import type { ImageManifest } from "#model/image/image.ts";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmStatus } from "#model/vm/vm.ts";
import { isOutdated } from "#model/vm/vm-epoch.ts";
import { addUsage, noUsage } from "#model/quota.ts";
import { parseKey, type RecordKind } from "../kv/keys.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import { nodeKeysCodec, userCodec } from "../records/access-codec.ts";
import { authoritiesCodec } from "../records/authorities-codec.ts";
import { type Cluster, clusterCodec } from "../records/cluster-codec.ts";
import { memberReportCodec, serverPartCodec } from "../records/consensus-codec.ts";
import { imageCodec } from "../records/image-codec.ts";
import { type BackupIndex, createBackupIndex } from "./backup-index.ts";
import { createNodeIndex, type NodeRecord } from "./node-index.ts";
import { createObjectIndex } from "./object-index.ts";
import { createNodeVms } from "./node-vms.ts";
import { leaseHolderCodec } from "../records/node-codec.ts";
import { placementCodec } from "../records/placement-codec.ts";
import type { RecordCodec, Versioned } from "../records/record-codec.ts";
import { traceRuleCodec } from "../records/trace-rule-codec.ts";
import { vmIntentCodec } from "../records/vm-codec.ts";
import { createSharingDecoder } from "./shared-values.ts";
import type { Leader, SeenMemberReport, StoreView } from "./store-view.ts";
import { createVmIndex } from "./vm-index.ts";
import { dataHoldings, otherHoldersOf } from "./check-quota.ts";
import { createRecordLedger } from "./record-ledger.ts";

/** Objects that a changed record affects. */
export type Touched =
  /** `assignedTo`: the assignment to this node has changed. */
  | { readonly kind: "vm"; readonly id: string; readonly assignedTo?: string }
  | { readonly kind: "node"; readonly id: string }
  | { readonly kind: "image"; readonly id: string }
  /** `of`: the name of its kind. */
  | { readonly kind: "object"; readonly of: string; readonly ids: readonly string[] }
  | { readonly kind: "trace-rules" }
  | { readonly kind: "access" }
  | { readonly kind: "leadership" }
  | { readonly kind: "cluster" }
  | { readonly kind: "nothing" };

export interface StoreTables {
  readonly view: StoreView;
  /** @throws BlixardError STORE_CORRUPT; then the tables are unchanged */
  put(entry: KeyValue): Touched;
  delete(key: string): Touched;
  setRevision(revision: bigint): void;
}

const nothing: Touched = { kind: "nothing" };
const noUsers: ReadonlySet<string> = new Set();

/** Records of one kind. `first` is the first part of the key, and `second` is the rest, if there is any. */
interface RecordTable {
  /** @throws BlixardError STORE_CORRUPT; then nothing has changed */
  put(first: string, second: string, entry: KeyValue): Touched;
  delete(first: string, second: string): Touched;
}

/** Names of VMs are part of their intents. The others are rarely needed, and then read from the store. */
const ignored: RecordTable = { put: () => nothing, delete: () => nothing };

/** Records that only have to be found by their ID. */
function recordsIn<T>(
  table: Map<string, T>,
  decode: (entry: KeyValue) => T,
  touched: (id: string) => Touched,
): RecordTable {
  return {
    put(id, _, entry) {
      table.set(id, decode(entry));
      return touched(id);
    },
    delete(id) {
      table.delete(id);
      return touched(id);
    },
  };
}

/** Records for which nobody waits, such as uses and claims, which change together with their holder. */
function links(set: (first: string, second: string, entry?: KeyValue) => void): RecordTable {
  const change = (first: string, second: string, entry?: KeyValue): Touched => {
    set(first, second, entry);
    return nothing;
  };
  return { put: change, delete: change };
}

const imageTouched = (id: string): Touched => ({ kind: "image", id });

function imageUserTable(imageUsers: Map<string, Set<string>>): RecordTable {
  return {
    put(image, vmId) {
      imageUsers.getOrInsertComputed(image, () => new Set()).add(vmId);
      return imageTouched(image);
    },
    delete(image, vmId) {
      imageUsers.get(image)?.delete(vmId);
      if (imageUsers.get(image)?.size === 0) imageUsers.delete(image);
      return imageTouched(image);
    },
  };
}

function backupTables({ setBackup, setJob, setListing }: BackupIndex) {
  const changeJob = (jobId: string, _: string, entry?: KeyValue): Touched => {
    setJob(jobId, entry);
    return { kind: "object", of: BACKUP_JOBS, ids: [jobId] };
  };
  return {
    backups: links(setBackup),
    "backup-jobs": { put: changeJob, delete: changeJob },
    "backup-listings": links((targetId, _, entry) => setListing(targetId, entry)),
  };
}

/** @param monotonicMs time at which heartbeats and reports are received */
export function createStoreTables(monotonicMs: () => number): StoreTables {
  const decode = createSharingDecoder();
  const vmIndex = createVmIndex();
  const nodeIndex = createNodeIndex(monotonicMs);
  const nodeVms = createNodeVms(decode);
  const objectIndex = createObjectIndex();
  const backupIndex = createBackupIndex();
  const ledger = createRecordLedger(() => view);
  const placements = new Map<string, Versioned<VmPlacement>>();
  const images = new Map<string, Versioned<ImageManifest>>();
  const imageUsers = new Map<string, Set<string>>();
  const traceRules = new Map<string, TraceRule>();
  const users = new Map<string, User>();
  const nodeKeys = new Map<string, NodeKeys>();
  const serverParts = new Map<string, Versioned<ServerPart>>();
  const memberReports = new Map<string, SeenMemberReport>();
  const leaders = new Map<string, Leader>();
  /** There is one, without an ID. */
  const clusters = new Map<string, Cluster>();
  const authorities = new Map<string, AuthorityState>();
  const strays = new Set<string>();
  let revision = 0n;
  /** Undefined after a change, until its revision is set. */
  let accessRevision: bigint | undefined;
  const accessTouched = (): Touched => {
    accessRevision = undefined;
    return { kind: "access" };
  };
  let roomChanges = 0;

  /** Combines a VM again after one of its records has changed. */
  function refreshVm(vmId: string): Touched {
    const placement = placements.get(vmId)?.value;
    const nodeId = placement?.nodeId;
    const status = nodeId === undefined ? undefined : nodeVms.view.status(nodeId, vmId)?.value;
    // The VM was on other nodes since, and this one has not reported yet that it has it again.
    const isOld = status !== undefined && isOutdated(status, placement?.epoch ?? 0);
    vmIndex.refresh(vmId, placement, isOld ? undefined : status, nodeIndex.view.node(nodeId ?? ""));
    updateStray(vmId);
    return { kind: "vm", id: vmId };
  }

  function updateStray(vmId: string): void {
    if (isStray(vmId, view)) strays.add(vmId);
    else strays.delete(vmId);
  }

  /** The states of VMs also depend on their node. */
  function refreshNode(nodeId: string): Touched {
    roomChanges++;
    for (const vmId of [...vmIndex.view.vmIdsOnNode(nodeId)]) refreshVm(vmId);
    return { kind: "node", id: nodeId };
  }

  /** Objects take room, too: a service holds its published port. */
  function setObject(of: string, path: string, entry?: KeyValue): Touched {
    const ids = objectIndex.setObject(of, path, entry);
    roomChanges++;
    return { kind: "object", of, ids };
  }

  const nodeRecords = (kind: NodeRecord): RecordTable => ({
    put: (nodeId, _, entry) => (nodeIndex.put(kind, nodeId, entry) ? refreshNode(nodeId) : nothing),
    delete: (nodeId) => (nodeIndex.delete(kind, nodeId) ? refreshNode(nodeId) : nothing),
  });

  const tables: Readonly<Record<RecordKind, RecordTable>> = {
    vms: {
      put(vmId, _, entry) {
        vmIndex.setIntent(vmId, decode(vmIntentCodec, entry));
        return refreshVm(vmId);
      },
      delete(vmId) {
        vmIndex.deleteIntent(vmId);
        updateStray(vmId);
        return { kind: "vm", id: vmId };
      },
    },
    placements: recordsIn(placements, (entry) => decode(placementCodec, entry), refreshVm),
    assign: {
      put(nodeId, vmId, entry) {
        nodeVms.putAssignment(nodeId, vmId, entry);
        updateStray(vmId);
        return { kind: "vm", id: vmId, assignedTo: nodeId };
      },
      delete(nodeId, vmId) {
        nodeVms.deleteAssignment(nodeId, vmId);
        updateStray(vmId);
        return { kind: "vm", id: vmId, assignedTo: nodeId };
      },
    },
    status: {
      put(nodeId, vmId, entry) {
        nodeVms.putStatus(nodeId, vmId, entry);
        return refreshVm(vmId);
      },
      delete(nodeId, vmId) {
        nodeVms.deleteStatus(nodeId, vmId);
        return refreshVm(vmId);
      },
    },
    nodes: nodeRecords("nodes"),
    "node-policies": nodeRecords("node-policies"),
    "node-history": nodeRecords("node-history"),
    live: nodeRecords("live"),
    images: recordsIn(images, imageCodec.decode, imageTouched),
    "image-users": imageUserTable(imageUsers),
    "trace-rules": recordsIn(traceRules, valueOf(traceRuleCodec), () => ({ kind: "trace-rules" })),
    servers: recordsIn(serverParts, serverPartCodec.decode, (id) => ({ kind: "node", id })),
    // Written every few seconds, and never requires an action.
    members: recordsIn(
      memberReports,
      (entry) => ({ ...memberReportCodec.decode(entry).value, seenMs: monotonicMs() }),
      () => nothing,
    ),
    leadership: recordsIn(
      leaders,
      (entry) => ({ ...leaseHolderCodec.decode(entry).value, createRevision: entry.createRevision }),
      () => ({ kind: "leadership" }),
    ),
    cluster: recordsIn(clusters, valueOf(clusterCodec), () => ({ kind: "cluster" })),
    users: recordsIn(users, valueOf(userCodec), accessTouched),
    "node-keys": recordsIn(nodeKeys, valueOf(nodeKeysCodec), accessTouched),
    authorities: recordsIn(authorities, decodeAuthorities, accessTouched),
    objects: { put: setObject, delete: setObject },
    uses: links(objectIndex.setUse),
    claims: links(objectIndex.setClaim),
    ...backupTables(backupIndex),
    "vm-names": ignored,
    tokens: ignored,
    operations: ignored,
    "image-deletions": ignored,
  };

  const view: StoreView = {
    ...vmIndex.view,
    ...nodeIndex.view,
    ...nodeVms.view,
    ...objectIndex.view,
    backups: backupIndex.view,
    strayVmIds: strays,
    get roomRevision() {
      return vmIndex.view.roomRevision + roomChanges;
    },
    get revision() {
      return revision;
    },
    get cluster() {
      return clusters.get("");
    },
    placements,
    orphans: () => nodeVms.orphans.values().filter((status) => isStillOrphan(status, view)),
    images,
    imageUsers: (name) => imageUsers.get(name) ?? noUsers,
    usageOf: (project) =>
      otherHoldersOf(view, project).reduce(
        (sum, { usage }) => addUsage(sum, usage),
        vmIndex.view.vmUsage.get(project) ?? noUsage,
      ),
    holdingOf: (project, holding) =>
      holding === "keptBytes" || holding === "backupBytes"
        ? dataHoldings[holding](view, project)
        : ledger.totalsOf(project)[holding],
    growthOfRecord: ledger.growthOfRecord,
    traceRules,
    users,
    nodeKeys,
    get authorities() {
      return authorities.get("") ?? noAuthorities;
    },
    get accessRevision() {
      return accessRevision ?? revision;
    },
    serverParts,
    memberReports,
    leader: (role) => leaders.get(role),
  };

  function change(text: string, entry: KeyValue | undefined): Touched {
    const key = parseKey(text);
    if (key === undefined) return nothing;
    const [table, [first = "", ...rest]] = [tables[key.kind], key.parts];
    if (entry === undefined) return ledger.count(key, 0, () => table.delete(first, rest.join("/")));
    return ledger.count(key, text.length + entry.value.length, () => table.put(first, rest.join("/"), entry));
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

/** Private keys stay in the store. */
function decodeAuthorities(entry: KeyValue): AuthorityState {
  return withoutPrivateKeys(authoritiesCodec.decode(entry).value);
}

function valueOf<T extends object>(codec: RecordCodec<T>): (entry: KeyValue) => T {
  return (entry) => codec.decode(entry).value;
}

/** Whether a node still has an assignment of a VM that was deleted or moved. */
function isStray(vmId: string, view: StoreView): boolean {
  const placedOn = nodeOf(vmId, view);
  return view.nodeIdsHolding(vmId).some((id) => id !== placedOn && view.assignment(id, vmId) !== undefined);
}

/**
 * The node has the VM, but should not: the store does not know the VM, or was restored from before the VM moved there.
 * After an adoption or a deletion, this ends without a new report of the node.
 */
function isStillOrphan({ nodeId, vmId }: VmStatus, view: StoreView): boolean {
  return nodeOf(vmId, view) !== nodeId && view.assignment(nodeId ?? "", vmId) === undefined;
}

/** Where the VM is placed. Undefined if there is no such VM. */
function nodeOf(vmId: string, view: StoreView): string | undefined {
  return view.intents.has(vmId) ? view.placements.get(vmId)?.value.nodeId : undefined;
}
