/**
 * Keys of all records. Each object has one key, and all keys have one prefix, so that a single watch sees everything.
 * Only repositories, the watch cache and leadership use keys.
 */
import { type Claim, type ObjectName, pathOf } from "#kinds/kind.ts";

export const STORE_PREFIX = "/blixard/v1/";

/**
 * The kinds of records, with the number of parts that follow the kind in their keys. Telemetry uses the kind as
 * `db.collection.name`.
 */
const partCounts = {
  cluster: 0,
  vms: 1,
  "vm-names": 1,
  placements: 1,
  assign: 2,
  status: 2,
  nodes: 1,
  "node-policies": 1,
  "node-history": 1,
  "serving-history": 1,
  live: 1,
  verdicts: 1,
  images: 1,
  "image-versions": 2,
  "image-users": 2,
  "image-deletions": 2,
  "trace-rules": 1,
  authorities: 0,
  "acme-account": 0,
  "key-id": 0,
  "measured-time": 0,
  "plain-records": 0,
  tokens: 1,
  users: 1,
  "node-keys": 1,
  operations: 1,
  servers: 1,
  members: 1,
  leadership: 1,
  objects: 3,
  uses: 4,
  claims: 2,
  backups: 2,
  "backup-jobs": 1,
  "backup-listings": 1,
  applies: 1,
  "apply-parts": 3,
  stacks: 2,
  problems: 1,
  silences: 1,
  notifications: 1,
};
export const recordKinds = Object.keys(partCounts) as readonly RecordKind[];
export type RecordKind = keyof typeof partCounts;

/** `shop/web` becomes `shop~web`, because "/" separates the parts of a key. No name contains "~". */
const toPart = (qualified: string): string => qualified.replace("/", "~");

export const clusterKey = `${STORE_PREFIX}cluster`;
export const clusterKeyIdKey = `${STORE_PREFIX}key-id`;
export const acmeAccountKey = `${STORE_PREFIX}acme-account`;
/** It has no content. Up to its revision, the store has had records that should have been encrypted. */
export const plainRecordsKey = `${STORE_PREFIX}plain-records`;
export const measuredTimeKey = `${STORE_PREFIX}measured-time`;
export const vmKey = (vmId: string): string => `${STORE_PREFIX}vms/${vmId}`;
/** Names of VMs and images, and operation IDs, are qualified: see `qualifiedName`. */
export const vmNameKey = (name: string): string => `${STORE_PREFIX}vm-names/${toPart(name)}`;
export const placementKey = (vmId: string): string => `${STORE_PREFIX}placements/${vmId}`;
export const assignmentPrefix = (nodeId: string): string => `${STORE_PREFIX}assign/${nodeId}/`;
export const assignmentKey = (nodeId: string, vmId: string): string => `${assignmentPrefix(nodeId)}${vmId}`;
export const statusPrefix = (nodeId: string): string => `${STORE_PREFIX}status/${nodeId}/`;
export const statusKey = (nodeId: string, vmId: string): string => `${statusPrefix(nodeId)}${vmId}`;
export const nodeKey = (nodeId: string): string => `${STORE_PREFIX}nodes/${nodeId}`;
export const nodePolicyKey = (nodeId: string): string => `${STORE_PREFIX}node-policies/${nodeId}`;
export const nodeHistoryKey = (nodeId: string): string => `${STORE_PREFIX}node-history/${nodeId}`;
export const servingHistoryKey = (objectId: string): string => `${STORE_PREFIX}serving-history/${objectId}`;
export const livenessKey = (nodeId: string): string => `${STORE_PREFIX}live/${nodeId}`;
export const verdictKey = (nodeId: string): string => `${STORE_PREFIX}verdicts/${nodeId}`;
export const serverPartKey = (nodeId: string): string => `${STORE_PREFIX}servers/${nodeId}`;
export const memberReportKey = (nodeId: string): string => `${STORE_PREFIX}members/${nodeId}`;
export const imageKey = (name: string): string => `${STORE_PREFIX}images/${toPart(name)}`;
export const imageVersionPrefix = (image: string): string => `${STORE_PREFIX}image-versions/${toPart(image)}/`;
export const imageVersionKey = (image: string, digest: string): string => `${imageVersionPrefix(image)}${digest}`;
export const imageUserPrefix = (image: string): string => `${STORE_PREFIX}image-users/${toPart(image)}/`;
export const imageUserKey = (image: string, vmId: string): string => `${imageUserPrefix(image)}${vmId}`;
export const imageDeletionKey = (image: string, digest: string): string =>
  `${STORE_PREFIX}image-deletions/${toPart(image)}/${digest}`;
export const traceRuleKey = (ruleId: string): string => `${STORE_PREFIX}trace-rules/${ruleId}`;
export const operationKey = (operationId: string): string => `${STORE_PREFIX}operations/${toPart(operationId)}`;
/**
 * Every writer of a rule changes this key, so that two concurrent writers cannot both stay below the limit. It is not a
 * record, and readers ignore it.
 */
export const traceRuleGuardKey = `${STORE_PREFIX}trace-rules`;
/** The same for everything that grows in a project with quotas. See `quota-gate.ts`. */
export const quotaGuardKey = `${STORE_PREFIX}quota-guard`;
/** The same for the passes of a reconciler that creates VMs. See `owner-writes.ts`. */
export const passGuardKey = (reconciler: string): string => `${STORE_PREFIX}pass-guards/${reconciler}`;
/** The same for new applies, of which a stack has one at a time. */
export const applyGuardKey = `${STORE_PREFIX}apply-guard`;
export const applyKey = (applyId: string): string => `${STORE_PREFIX}applies/${applyId}`;
export const applyPartPrefix = (applyId: string, list: string): string =>
  `${STORE_PREFIX}apply-parts/${applyId}/${list}/`;
export const stackKey = (project: string, hash: string): string => `${STORE_PREFIX}stacks/${project}/${hash}`;
export const problemKey = (recordId: string): string => `${STORE_PREFIX}problems/${recordId}`;
export const silenceKey = (silenceId: string): string => `${STORE_PREFIX}silences/${silenceId}`;
export const notificationsKey = (notifierId: string): string => `${STORE_PREFIX}notifications/${notifierId}`;
export const authoritiesKey = `${STORE_PREFIX}authorities`;
export const tokenKey = (tokenId: string): string => `${STORE_PREFIX}tokens/${tokenId}`;
export const userKey = (name: string): string => `${STORE_PREFIX}users/${name}`;
export const nodeKeysKey = (nodeId: string): string => `${STORE_PREFIX}node-keys/${nodeId}`;
export const leadershipKey = (role: string): string => `${STORE_PREFIX}leadership/${role}`;
export const objectPrefix = (kind: string): string => `${STORE_PREFIX}objects/${kind}/`;
export const objectKey = (object: ObjectName): string => `${STORE_PREFIX}objects/${pathOf(object)}`;
export const usePrefix = (used: ObjectName): string => `${STORE_PREFIX}uses/${pathOf(used)}/`;
export const useKey = (used: ObjectName, userId: string): string => `${usePrefix(used)}${userId}`;
export const claimKey = ({ scope, value }: Pick<Claim, "scope" | "value">): string =>
  `${STORE_PREFIX}claims/${encodeURIComponent(scope)}/${encodeURIComponent(value)}`;
export const backupPrefix = (targetId: string): string => `${STORE_PREFIX}backups/${targetId}/`;
export const backupKey = (targetId: string, backupId: string): string => `${backupPrefix(targetId)}${backupId}`;
export const backupJobKey = (jobId: string): string => `${STORE_PREFIX}backup-jobs/${jobId}`;
export const backupListingKey = (targetId: string): string => `${STORE_PREFIX}backup-listings/${targetId}`;
/** Prefix of all keys of a kind. If there is only one record, this is its key. */
export const kindPrefix = (kind: RecordKind): string => `${STORE_PREFIX}${kind}${partCounts[kind] === 0 ? "" : "/"}`;

export interface ParsedKey {
  readonly kind: RecordKind;
  /** These parts follow the kind in the key, separated by "/". */
  readonly parts: readonly string[];
}

/** Undefined for keys that this version does not know. They are ignored. */
export function parseKey(key: string): ParsedKey | undefined {
  if (!key.startsWith(STORE_PREFIX)) return undefined;
  const [kind, ...parts] = key.slice(STORE_PREFIX.length).split("/");
  if (kind === undefined || !isRecordKind(kind)) return undefined;
  if (parts.length !== partCounts[kind] || parts.includes("")) return undefined;
  return { kind, parts: kind.startsWith("image") ? parts.map((part) => part.replace("~", "/")) : parts };
}

/** Kind of the records with this key or prefix. `other` outside our prefix. */
export function collectionOf(keyOrPrefix: string): RecordKind | "all" | "other" {
  if (!keyOrPrefix.startsWith(STORE_PREFIX)) return "other";
  const rest = keyOrPrefix.slice(STORE_PREFIX.length);
  const end = rest.indexOf("/");
  const kind = end === -1 ? rest : rest.slice(0, end);
  if (kind === "") return "all";
  return isRecordKind(kind) ? kind : "other";
}

function isRecordKind(text: string): text is RecordKind {
  return Object.hasOwn(partCounts, text);
}
