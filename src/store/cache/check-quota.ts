/** Checks a request against the quotas of its project, as the cache has them. */
import type { ProjectSpec } from "#gen/api/blixard/v1/project_pb.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { holdingQuotasOf, projectKind, quotasOf } from "#kinds/declared/project.ts";
import { usageOfObject, volumeKind } from "#kinds/declared/volume.ts";
import { FILE_ARCHIVES } from "#model/image/image.ts";
import { projectNotFound } from "#model/not-found.ts";
import { type ProjectObject, qualifiedName } from "#model/project.ts";
import {
  findExceeded,
  type Growth,
  type Holder,
  holdingExceeded,
  type Holdings,
  noUsage,
  quotaExceeded,
  type Quotas,
  usageOfImage,
  holdsQuota,
  usageOfVm,
} from "#model/quota.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { Transaction } from "../kv/key-value-store.ts";
import type { StoreView } from "./store-view.ts";
import { trashBytesOf, trashOf } from "./trash-content.ts";

/** @throws BlixardError OBJECT_NOT_FOUND */
export function findQuotas(view: StoreView, project: string): Quotas {
  const found = view.object(projectKind, project, project);
  if (found === undefined) throw projectNotFound(project);
  return quotasOf(found.spec);
}

/**
 * By itself, this only refuses early. `QuotaGate` makes the result hold under races.
 * @throws BlixardError QUOTA_EXCEEDED, OBJECT_NOT_FOUND
 */
export function checkQuota(view: StoreView, growth: Growth, spec = specOf(view, growth.project)): void {
  if (spec === undefined) throw projectNotFound(growth.project);
  const quotas = quotasOf(spec);
  const resource = findExceeded(quotas, view.usageOf(growth.project), growth.usage);
  if (resource !== undefined)
    throw quotaExceeded(growth, resource, quotas[resource] ?? 0, holdersOf(view, growth.project));
  // Otherwise, a project could fill every node by creating and deleting. A restore from the trash only frees room.
  const isRestored = (): boolean => trashOf(view, growth.project).some(({ item }) => item.id === growth.id);
  if (growth.usage.diskBytes > 0 && holdingQuotasOf(spec).keptBytes !== undefined && !isRestored())
    checkHolding(view, growth, "keptBytes", 0, spec);
}

/**
 * By itself, this only refuses early, as `checkQuota` does.
 * @param more what the request adds
 * @throws BlixardError QUOTA_EXCEEDED
 */
export function checkHolding(
  view: StoreView,
  request: Pick<Growth, "project" | "title">,
  holding: keyof Holdings,
  more: number,
  spec = specOf(view, request.project),
): void {
  const limit = spec && holdingQuotasOf(spec)[holding];
  if (limit === undefined) return;
  const held = view.holdingOf(request.project, holding);
  if (held + more > limit) throw holdingExceeded(request, holding, { held, more, limit });
}

/** @throws BlixardError QUOTA_EXCEEDED */
export function checkSuspension(view: StoreView, { project, name, spec }: VmIntent): void {
  checkHolding(view, { project, title: `the memory of VM ${name}` }, "keptBytes", spec.memoryBytes);
}

/** Returns how much the project's quota leaves, or infinity if it has none. */
export function roomOf(view: StoreView, project: string, holding: keyof Holdings): number {
  const spec = specOf(view, project);
  const limit = (spec && holdingQuotasOf(spec)[holding]) ?? Number.POSITIVE_INFINITY;
  return Math.max(0, limit - view.holdingOf(project, holding));
}

/** Checks what a transaction adds to the store, and returns that. @throws BlixardError QUOTA_EXCEEDED */
export function checkRecords(view: StoreView, growth: Growth, { success }: Transaction) {
  const added = success.flatMap((each) => (each.kind === "put" ? view.growthOfRecord(each.key, each.value) : []));
  function check(holding: "objectCount" | "recordBytes"): number {
    const more = added.reduce((sum, each) => sum + each[holding], 0);
    if (more > 0) checkHolding(view, growth, holding, more);
    return more;
  }
  return { objectCount: check("objectCount"), recordBytes: check("recordBytes") };
}

/**
 * Refuses an import before its files take room. Returns what the quota leaves for them, once they are unpacked. An
 * image with the same name counts as room, because the new version may share its files.
 * @throws BlixardError QUOTA_EXCEEDED, OBJECT_NOT_FOUND
 */
export function checkImport(view: StoreView, image: ProjectObject, sentBytes: number): number | undefined {
  const { project, name } = image;
  const existing = view.images.get(qualifiedName(image))?.value;
  const existingBytes = existing === undefined ? 0 : usageOfImage(existing).diskBytes;
  const growth = {
    project,
    title: name === FILE_ARCHIVES ? "the mounted files" : `image ${name}`,
    usage: { ...noUsage, diskBytes: sentBytes - existingBytes },
  };
  checkQuota(view, growth);
  if (existing === undefined) checkHolding(view, growth, "objectCount", 1);
  const { diskBytes: limit } = findQuotas(view, project);
  return limit === undefined ? undefined : Math.max(0, limit - view.usageOf(project).diskBytes) + existingBytes;
}

/** The holdings that are not records. */
export const dataHoldings = {
  keptBytes: (view: StoreView, project: string): number =>
    trashBytesOf(view, project) + (view.vmKeptBytes.get(project) ?? 0),
  /** Each backup counts with its whole size, because every prune changes which backup stores a shared chunk. */
  backupBytes: (view: StoreView, project: string): number =>
    [...view.objects(backupTargetKind, { project })]
      .flatMap(({ metadata }) => [...(view.backups.inTargets.get(metadata.id)?.values() ?? [])])
      .reduce((sum, { sizeBytes }) => sum + Number(sizeBytes), 0),
};

function specOf(view: StoreView, project: string): ProjectSpec | undefined {
  return view.object(projectKind, project, project)?.spec;
}

export function* holdersOf(view: StoreView, project: string): Generator<Holder> {
  for (const vm of view.vmsByName(project)) {
    if (!holdsQuota(vm)) continue;
    const { intent, placement } = vm;
    const title = `VM ${intent.name}${intent.desiredState === "deleted" ? " until its deletion ends" : ""}`;
    yield { title, usage: usageOfVm(intent, placement) };
  }
  yield* otherHoldersOf(view, project);
}

/** Everything but VMs that counts towards the quotas. */
export function* otherHoldersOf(view: StoreView, project: string): Generator<Holder> {
  for (const volume of view.objects(volumeKind, { project })) {
    yield { title: `volume ${volume.metadata.name}`, usage: usageOfObject(volume) };
  }
  const earlier = view.earlierImages.values().flatMap(({ value }) => (value.project === project ? [value] : []));
  const earlierByName = Map.groupBy(earlier, ({ name }) => name);
  const archives = earlierByName.get(FILE_ARCHIVES);
  if (archives !== undefined) yield { title: "mounted files", usage: usageOfImage(...archives) };
  for (const { value } of view.images.values()) {
    if (value.project !== project) continue;
    const usage = usageOfImage(value, ...(earlierByName.get(value.name) ?? []));
    yield { title: `${value.guest === undefined ? "image" : "template"} ${value.name}`, usage };
  }
}
