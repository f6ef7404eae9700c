/** Checks a request against the quotas of its project, as the cache has them. */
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
