/** Lists the data that nodes keep although no VM or volume uses it (`disks/leader/trash.ts`). Pure. */
import { create } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { type TrashItem, TrashItemSchema } from "#gen/api/blixard/v1/trash_pb.ts";
import { dataOf, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { isGone } from "#model/cluster/node.ts";
import { resourcesOfVm } from "#model/cluster/vm-resources.ts";
import {
  type Cause,
  type DiskSet,
  isPurged,
  isRestorable,
  isRestorableFile,
  periodInTrash,
} from "#disks/rules/disk-set.ts";
import { newestOperation } from "#model/vm/vm-assignments.ts";
import { isEnding } from "#model/vm/vm-intent.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { endOfPeriod } from "./measured-periods.ts";
import type { Orphan, StoreView } from "./store-view.ts";
import { holderOfVm, isSameProject, listSecrets, type SecretEntry, type SecretHolder } from "./trashed-secrets.ts";
import { expiryCodec } from "#wire/disk-set-codec.ts";

interface Listed {
  readonly item: TrashItem;
  /** A restore continues from the last one. */
  readonly sets: readonly DiskSet[];
}

export type VmEntry = Listed & { readonly kind: "vm"; readonly intent: VmIntent; readonly placement: VmPlacement };
export type VolumeEntry = Listed & { readonly kind: "volume"; readonly volume: VolumeObject };
export type OrphanEntry = { readonly kind: "orphan"; readonly item: TrashItem; readonly orphan: Orphan };
type DiskEntry = VmEntry | VolumeEntry | OrphanEntry;
export type TrashEntry = DiskEntry | SecretEntry;

interface Deletion {
  readonly timeMs: number;
  /** It is undefined for an orphan whose project did not exist. */
  readonly projectId: string | undefined;
}

type Owner = Pick<TrashItem, "kind" | "ownerId" | "name" | "project" | "sizeBytes">;

/** It includes what has expired, until the leader has told the nodes. An item has no project if nobody knows its users. */
export function* listTrash(view: StoreView): Generator<TrashEntry> {
  const disks = [...listDisks(view)];
  yield* disks;
  yield* listSecrets(view, () => disks.flatMap((entry) => asSecretHolder(view, entry) ?? []));
}

function asSecretHolder(view: StoreView, entry: DiskEntry): SecretHolder | undefined {
  const { item } = entry;
  if (entry.kind === "volume") return { title: `volume ${item.name}`, secretIds: dataOf(entry.volume).secretIds, item };
  const vm = entry.kind === "vm" ? entry.intent : entry.orphan.orphan?.description;
  return vm && holderOfVm(view, vm, item);
}

function* listDisks(view: StoreView): Generator<DiskEntry> {
  for (const vmId of view.vmIdsWithTrash) {
    const intent = (view.intents.get(vmId) ?? view.trashedVms.get(vmId))?.value;
    const placement = view.placements.get(vmId)?.value;
    if (intent === undefined || placement === undefined) continue;
    const isDeleted = intent.isDeletionComplete === true;
    if (!isDeleted && isEnding({ intent, placement })) continue;
    const sizeBytes = BigInt(resourcesOfVm({ intent, placement }).diskBytes);
    const owner = { kind: "vm", ownerId: vmId, name: intent.name, project: intent.project, sizeBytes };
    const deleted = isDeleted
      ? { timeMs: newestOperation(intent).timeMs, projectId: intent.trashProjectId }
      : undefined;
    for (const listed of listSets(view, owner, placement.diskSets, deleted)) {
      yield { kind: "vm", intent, placement, ...listed };
    }
  }
  for (const volume of view.objects(volumeKind)) {
    // Every check of a quota comes here, and most volumes have nothing in the trash.
    const { assigned } = volume;
    if (!assigned?.deletion && assigned?.diskSets.every(({ state }) => state === "current")) continue;
    const { deletion, diskSets } = dataOf(volume);
    const { name, project } = deletion ?? volume.metadata;
    const owner = { kind: "volume", ownerId: volume.metadata.id, name, project, sizeBytes: volume.spec.sizeBytes };
    const deleted = deletion?.time && { timeMs: timestampMs(deletion.time), projectId: deletion.projectId };
    for (const listed of listSets(view, owner, diskSets, deleted)) yield { kind: "volume", volume, ...listed };
  }
  yield* listOrphans(view);
}

/** It leaves out secrets, which take no disk space. */
export function trashOf(view: StoreView, project: string): readonly DiskEntry[] {
  return [...listDisks(view).filter(({ item }) => item.project === project)];
}

/** A deleted owner is one item. Every other set to which a user can go back is an item of its own. */
function* listSets(
  view: StoreView,
  known: Owner,
  all: readonly DiskSet[],
  deletion: Deletion | undefined,
): Generator<Listed> {
  const isDeleted = deletion !== undefined;
  const owner =
    isDeleted && !isSameProject(view, known.project, deletion.projectId) ? { ...known, project: "" } : known;
  const isReachable = ({ nodeId }: DiskSet): boolean => !isGone(view.node(nodeId));
  const mayRestore = owner.kind === "volume" ? isRestorableFile : isRestorable;
  const isComplete = (set: DiskSet): boolean => set.state === "current" || mayRestore(set);
  const single = all.filter((set) => mayRestore(set) && isReachable(set) && (!isDeleted || set.state === "found"));
  // The files of a volume can share their ID.
  const groups = Map.groupBy(single, ({ id, state }) => `${state} ${id}`);
  for (const sets of groups.values()) if (sets[0]) yield toListed(view, owner, sets, sets[0]);
  if (!isDeleted) return;
  const rankOf = (set: DiskSet): number => (isReachable(set) ? 2 : 0) + (set.state === "current" ? 1 : 0);
  const sets = all
    .filter((set) => set.state !== "obsolete" && set.state !== "found" && !isPurged(set))
    .toSorted((left, right) => Number(isComplete(left)) - Number(isComplete(right)) || rankOf(left) - rankOf(right));
  const best = sets.at(-1);
  if (best === undefined) return;
  const foundNodeIds = [...new Set(single.map(({ nodeId }) => nodeId))];
  const deleted = { id: owner.ownerId, state: "deleted", reason: "", timeMs: deletion.timeMs, foundNodeIds };
  if (!isReachable(best) || !isComplete(best))
    yield toListed(view, owner, sets, { ...deleted, reason: "no node of the cluster has its data" });
  else if (best.state === "current") yield toListed(view, owner, sets, deleted);
  else
    yield toListed(view, owner, sets, {
      ...deleted,
      reason: single.length > 0 ? "its found disks may have newer data" : `only older data is left (${best.reason})`,
      timeMs: best.timeMs,
    });
}

function toListed(
  view: StoreView,
  owner: Owner,
  sets: readonly DiskSet[],
  {
    id,
    state,
    reason,
    timeMs,
    foundNodeIds = [],
  }: Cause & Pick<TrashItem, "id" | "state"> & { foundNodeIds?: string[] },
): Listed {
  const { expiry, ownerId = "" } = sets.at(-1) ?? {};
  const nodeIds = [...new Set(sets.map(({ nodeId }) => nodeId).toReversed())];
  const item = create(TrashItemSchema, {
    ...owner,
    id,
    state,
    reason,
    nodeIds,
    foundNodeIds,
    time: timeToMessage(timeMs),
  });
  if (expiry?.state === "kept")
    item.purgeTime = timeToMessage(endOfPeriod(view, periodInTrash(ownerId, expiry.timeMs)));
  else if (expiry !== undefined) item.purgeTime = expiryCodec.toWire(expiry);
  return { item, sets };
}

/** A VM that several nodes have reported is one item. What the others have is listed as soon as it has a record. */
export function* listOrphans(view: StoreView): Generator<OrphanEntry> {
  const unknown = view.orphans().filter(({ vmId }) => !view.intents.has(vmId) && !view.trashedVms.has(vmId));
  const rankOf = (report: Orphan): number =>
    (report.orphan?.description ? 4 : 0) + (wasReceiving(report) ? 0 : 2) + (report.state === "stopped" ? 0 : 1);
  for (const [vmId, reports] of Map.groupBy(unknown, (status) => status.vmId)) {
    const orphan = reports.reduce((best, next) => (rankOf(next) > rankOf(best) ? next : best));
    const { description, diskBytes = 0 } = orphan.orphan ?? {};
    // Nothing says on which node the guest has run last.
    const rivals = reports.filter((other) => other !== orphan && other.diskSets?.some(({ hasRun }) => hasRun));
    const item = create(TrashItemSchema, {
      kind: "vm",
      id: vmId,
      ownerId: vmId,
      name: description?.vmName ?? "",
      project: description?.project ?? "",
      state: "orphaned",
      reason: `the cluster has no record of this VM, which is ${orphan.state}`,
      sizeBytes: BigInt(diskBytes),
      nodeIds: [orphan.nodeId],
      foundNodeIds: rivals.map(({ nodeId }) => nodeId),
      time: timeToMessage(orphan.stateTimeMs),
    });
    yield { kind: "orphan", item, orphan };
  }
}

/** The guest has not run on this node, so its disks there may be outdated or incomplete. */
function wasReceiving({ state, diskSets = [] }: Orphan): boolean {
  if (state !== "stopped") return state === "migrating";
  return diskSets.some((set) => set.state === "active" && !set.hasRun);
}

/** Any node could have invented this item. */
export function isOnlyReported({ state }: TrashItem): boolean {
  return state === "orphaned" || state === "found";
}

/** Disks that only a node has reported do not count, because any node could invent them. */
export function trashBytesOf(view: StoreView, project: string): number {
  return trashOf(view, project).reduce(
    (sum, entry) =>
      entry.kind === "orphan" || entry.item.state === "found"
        ? sum
        : sum + Number(entry.item.sizeBytes) * entry.sets.length,
    0,
  );
}
