/** Checks a request against the quotas of its project, as the cache has them. */
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { projectKind, quotasOf } from "#kinds/project.ts";
import { projectNotFound } from "#model/not-found.ts";
import {
  findExceeded,
  type Growth,
  type Holder,
  quotaExceeded,
  type Quotas,
  usageOfImage,
  usageOfVm,
} from "#model/quota.ts";
import type { StoreView } from "./store-view.ts";
import { trashOf } from "./trash-content.ts";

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
export function checkQuota(view: StoreView, growth: Growth, quotas = findQuotas(view, growth.project)): void {
  const resource = findExceeded(quotas, view.usageOf(growth.project), growth.usage);
  if (resource !== undefined)
    throw quotaExceeded(growth, resource, quotas[resource] ?? 0, holdersOf(view, growth.project));
  if (quotas.diskBytes !== undefined && growth.usage.diskBytes > 0) checkTrash(view, growth, quotas.diskBytes);
}

/**
 * The trash may hold as much again as the quota. Otherwise, a project could fill every node by creating and deleting.
 * Deleting and restoring add nothing, so they are never refused for this.
 */
function checkTrash(view: StoreView, { project, title, id }: Growth, limitBytes: number): void {
  const items = trashOf(view, project).map(({ item }) => item);
  const bytes = items.reduce((sum, { sizeBytes, nodeIds }) => sum + Number(sizeBytes) * nodeIds.length, 0);
  if (bytes <= limitBytes || items.some((item) => item.id === id)) return;
  throw new BlixardError(
    "QUOTA_EXCEEDED",
    `${title} gets no more disk space: the trash of project ${project} holds ${approximateSize(bytes)}, which is more than its quota of ${approximateSize(limitBytes)}`,
    { hint: "Delete something for good with `blixard trash purge NAME`. `blixard trash list` shows what is there." },
  );
}

function* holdersOf(view: StoreView, project: string): Generator<Holder> {
  for (const { intent } of view.vmsByName(project)) {
    const title = `VM ${intent.name}${intent.desiredState === "deleted" ? " until its deletion ends" : ""}`;
    yield { title, usage: usageOfVm(intent) };
  }
  yield* otherHoldersOf(view, project);
}

/** Everything but VMs that counts towards the quotas. */
export function* otherHoldersOf(view: StoreView, project: string): Generator<Holder> {
  for (const kind of allKinds) {
    if (kind.usage === undefined) continue;
    for (const { metadata, spec } of view.objects(kind, { project })) {
      yield { title: `${kind.name} ${metadata.name}`, usage: kind.usage(spec) };
    }
  }
  for (const { value } of view.images.values()) {
    if (value.project !== project) continue;
    yield { title: `${value.guest === undefined ? "image" : "template"} ${value.name}`, usage: usageOfImage(value) };
  }
}
