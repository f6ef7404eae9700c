/** What the objects of a project hold, and whether they may hold more. Pure. */
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import type { VmShare } from "./cluster/node.ts";
import { resourcesOf } from "./cluster/vm-resources.ts";
import type { ImageManifest } from "./image/image.ts";
import type { VmIntent, VmSettings } from "./vm/vm.ts";
import { volumeDisksOf } from "./vm/vm-volumes.ts";

export type Usage = VmShare;
export type Resource = keyof Usage;
/** Undefined: no limit. */
export type Quotas = Readonly<Record<Resource, number | undefined>>;

export const noUsage: Usage = { vmCount: 0, vcpus: 0, memoryBytes: 0, diskBytes: 0 };

const resources = {
  vmCount: { noun: "VMs", option: "--max-vms", format: String },
  vcpus: { noun: "vCPUs", option: "--max-vcpus", format: String },
  memoryBytes: { noun: "memory", option: "--max-memory", format: approximateSize },
  diskBytes: { noun: "disk space", option: "--max-disk", format: approximateSize },
} as const;
const resourceNames = Object.keys(resources) as readonly Resource[];

function combine(left: Usage, right: Usage, operation: (left: number, right: number) => number): Usage {
  return {
    vmCount: operation(left.vmCount, right.vmCount),
    vcpus: operation(left.vcpus, right.vcpus),
    memoryBytes: operation(left.memoryBytes, right.memoryBytes),
    diskBytes: operation(left.diskBytes, right.diskBytes),
  };
}

export function addUsage(left: Usage, right: Usage): Usage {
  return combine(left, right, (first, second) => first + second);
}

/** Negative where `after` is less. */
export function growthOf(before: Usage, after: Usage): Usage {
  return combine(before, after, (first, second) => second - first);
}

/** Without what shrinks. */
export function growthOnly(growth: Usage): Usage {
  return combine(growth, noUsage, Math.max);
}

export function grows(growth: Usage): boolean {
  return resourceNames.some((resource) => growth[resource] > 0);
}

/**
 * A VM holds this until it is deleted, whether it runs or not, so it can always start. Every copy of its disks counts,
 * but for those that its volumes count themselves.
 * While settings are pending, the larger value counts.
 */
export function usageOfVm(vm: Pick<VmIntent, "spec" | "imageDiskBytes" | "pending">): Usage {
  const usageOf = (settings: Pick<VmSettings, "spec" | "imageDiskBytes">): Usage => {
    const { vcpus, memoryBytes, diskBytes } = resourcesOf(settings);
    const ofVolumes = volumeDisksOf(settings.spec).reduce((sum, disk) => sum + disk.sizeBytes * disk.volume.copies, 0);
    return { vmCount: 1, vcpus, memoryBytes, diskBytes: diskBytes * settings.spec.diskCopies - ofVolumes };
  };
  return vm.pending === undefined ? usageOf(vm) : combine(usageOf(vm), usageOf(vm.pending), Math.max);
}

/** Its files count once, however many nodes have them. */
export function usageOfImage({ files }: Pick<ImageManifest, "files">): Usage {
  return { ...noUsage, diskBytes: files.reduce((bytes, file) => bytes + file.sizeBytes, 0) };
}

export function hasQuota(quotas: Quotas): boolean {
  return resourceNames.some((resource) => quotas[resource] !== undefined);
}

/** Only what grows is checked, so a project above a lowered quota can still shrink, and change other things. */
export function findExceeded(quotas: Quotas, usage: Usage, growth: Usage): Resource | undefined {
  return resourceNames.find((each) => growth[each] > 0 && usage[each] + growth[each] > (quotas[each] ?? Infinity));
}

export interface Holder {
  /** `VM web`. */
  readonly title: string;
  readonly usage: Usage;
}

/** A request that needs more in a project. */
export interface Growth {
  readonly project: string;
  /** Who needs it: `VM web`. */
  readonly title: string;
  /** Of that VM or object, if it may come from the trash. */
  readonly id?: string;
  readonly usage: Usage;
}

/** @param before undefined for a new VM */
export function growthOfVm(before: VmIntent | undefined, after: VmIntent): Growth {
  const usage = growthOf(before === undefined ? noUsage : usageOfVm(before), usageOfVm(after));
  return { project: after.project, title: `VM ${after.name}`, id: after.id, usage };
}

const HOLDERS_NAMED = 5;

/** Names the largest holders. */
export function quotaExceeded(growth: Growth, resource: Resource, limit: number, all: Iterable<Holder>): BlixardError {
  const { noun, option } = resources[resource];
  const holders = [...all]
    .filter(({ usage }) => usage[resource] > 0)
    .toSorted((left, right) => right.usage[resource] - left.usage[resource]);
  const sumOf = (some: readonly Holder[]): number => some.reduce((sum, { usage }) => sum + usage[resource], 0);
  const { format } = resources[resource];
  const amount = (value: number): string => (resource === "vmCount" ? "" : ` (${format(value)})`);
  const rest = holders.slice(HOLDERS_NAMED);
  const named = [
    ...holders.slice(0, HOLDERS_NAMED).map(({ title, usage }) => `${title}${amount(usage[resource])}`),
    ...(rest.length === 0 ? [] : [`${rest.length} more${amount(sumOf(rest))}`]),
  ];
  const used = named.length === 0 ? "" : `, of which it uses ${format(sumOf(holders))}: ${named.join(", ")}`;
  const { project, title, usage } = growth;
  return new BlixardError(
    "QUOTA_EXCEEDED",
    `${title} exceeds the quota of project ${project} for ${noun}: it needs ${format(usage[resource])} more, and the project may have ${format(limit)}${used}`,
    {
      hint: `Delete or shrink something; stopped VMs count too. Or an admin raises the quota: \`blixard project update ${project} ${option} VALUE\`.`,
    },
  );
}
