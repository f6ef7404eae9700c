/** Metrics about the cluster from the watch cache. */
import {
  imageCount,
  networkAddressUtilization,
  nodeSilent,
  projectDiskLimit,
  projectDiskUsage,
  projectMemoryLimit,
  projectMemoryUsage,
  projectQuotaUtilization,
  projectVcpuLimit,
  projectVcpuUsage,
  projectVmLimit,
  projectVmUsage,
  networkServiceMemberCount,
} from "#gen/telemetry/metrics.ts";
import { addressScope, networkKind, networkOf } from "#kinds/declared/network/network.ts";
import { holdingQuotasOf, projectKind, quotasOf } from "#kinds/declared/project.ts";
import { serviceKind, serviceOf, vmsOf } from "#kinds/declared/network/service.ts";
import { addressCountOf } from "#model/network/plan-address.ts";
import { whyNotServing } from "#model/network/service-members.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Observer, Telemetry } from "#telemetry/port.ts";

const INTERVAL_MS = 5_000;

const resources = [
  { resource: "vmCount", name: "vms", usage: projectVmUsage, limit: projectVmLimit },
  { resource: "vcpus", name: "vcpus", usage: projectVcpuUsage, limit: projectVcpuLimit },
  { resource: "memoryBytes", name: "memory", usage: projectMemoryUsage, limit: projectMemoryLimit },
  { resource: "diskBytes", name: "disk", usage: projectDiskUsage, limit: projectDiskLimit },
] as const;

export function observeCluster(cache: Pick<WatchCache, "snapshot">, telemetry: Telemetry): Disposable {
  return telemetry.metrics.observeGroup({
    name: "cluster",
    metrics: [
      imageCount,
      nodeSilent,
      projectQuotaUtilization,
      networkAddressUtilization,
      networkServiceMemberCount,
      ...resources.flatMap(({ usage, limit }) => [usage, limit]),
    ],
    intervalMs: INTERVAL_MS,
    timeoutMs: INTERVAL_MS,
    collect: async (observer) => {
      observer.observe(imageCount, cache.snapshot().images.size, {});
      observeVerdicts(observer, cache.snapshot());
      observeProjects(observer, cache.snapshot());
      observeNetworks(observer, cache.snapshot());
    },
  });
}

function observeVerdicts(observer: Observer, view: StoreView): void {
  for (const { id, verdict, removed } of view.nodesToLeave()) {
    if (verdict === undefined || removed) continue;
    observer.observe(nodeSilent, 1, { "blixard.peer.node_id": id, "blixard.node.verdict": verdict });
  }
}

const holdings = [
  ["keptBytes", "kept"],
  ["backupBytes", "backups"],
  ["objectCount", "objects"],
  ["recordBytes", "records"],
] as const;

function observeProjects(observer: Observer, view: StoreView): void {
  for (const { metadata, spec } of view.objects(projectKind)) {
    const attributes = { "blixard.project.name": metadata.name };
    const used = view.usageOf(metadata.name);
    const quotas = quotasOf(spec);
    for (const { resource, name, usage, limit } of resources) {
      const quota = quotas[resource];
      observer.observe(usage, used[resource], attributes);
      if (quota !== undefined) observer.observe(limit, quota, attributes);
      if (quota === undefined || quota === 0) continue;
      observer.observe(projectQuotaUtilization, used[resource] / quota, {
        ...attributes,
        "blixard.project.resource": name,
      });
    }
    for (const [holding, name] of holdings) {
      const quota = holdingQuotasOf(spec)[holding];
      if (quota === undefined || quota === 0) continue;
      const utilization = view.holdingOf(metadata.name, holding) / quota;
      observer.observe(projectQuotaUtilization, utilization, { ...attributes, "blixard.project.resource": name });
    }
  }
}

function observeNetworks(observer: Observer, view: StoreView): void {
  const services = Map.groupBy(view.objects(serviceKind).map(serviceOf), ({ networkId }) => networkId);
  for (const network of view.objects(networkKind)) {
    const { id, name, project, range } = networkOf(network);
    const attributes = { "blixard.project.name": project, "blixard.network.name": name };
    observer.observe(networkAddressUtilization, view.claims(addressScope(id)).size / addressCountOf(range), attributes);
    for (const service of services.get(id) ?? []) {
      const selected = vmsOf(view, service);
      const serving = selected.filter((vm) => whyNotServing(service, vm) === "").length;
      const own = { ...attributes, "blixard.service.name": service.name };
      observer.observe(networkServiceMemberCount, serving, { ...own, "blixard.service.member.state": "serving" });
      observer.observe(networkServiceMemberCount, selected.length - serving, {
        ...own,
        "blixard.service.member.state": "idle",
      });
    }
  }
}
