/**
 * Counts what the objects of a project hold, and checks whether they may hold more. Pure.
 *
 * Kept data counts towards its quota with the whole size of its disks, because the real size changes without a request.
 * It also grows by failovers and deletions, which are never refused.
 *
 * People delete in order to make room, so the trash does not count towards the quota for disks. But a project could
 * then fill every node by creating and deleting. So it gets no more disk space while its kept data exceeds a second
 * quota. Emptying the trash early would break the promise of a day, and refusing a deletion would help nobody.
 */
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import type { VmShare } from "./cluster/node.ts";
import { isReplaced } from "./cluster/node-loss.ts";
import { resourcesOf, resourcesOfVm } from "./cluster/vm-resources.ts";
import type { ImageManifest } from "./image/image.ts";
import type { VmPlacement } from "./vm/vm-placement.ts";
import type { Vm, VmIntent, VmSettings } from "./vm/vm.ts";
import { heldSettings, isSuspended } from "./vm/vm-intent.ts";
import { effectiveSpecOf, volumeDisksOf } from "#disks/rules/vm-volumes.ts";

export type Usage = VmShare;
export type Resource = keyof Usage;
/** Undefined: no limit. */
export type Quotas = Readonly<Record<Resource, number | undefined>>;

export const noUsage: Usage = { vmCount: 0, vcpus: 0, memoryBytes: 0, diskBytes: 0 };

/**
 * A project holds these beside its `Usage`. Failovers, deletions and policies add to them, and are never refused. So
 * their quotas only refuse what users ask for, and a project can be above them.
 */
export type Holdings = Readonly<Record<"keptBytes" | "backupBytes" | "objectCount" | "recordBytes", number>>;
export type HoldingQuotas = Readonly<Record<keyof Holdings, number | undefined>>;

/** The store has one size for all projects, so these hold without a quota. */
export const defaultQuotas = { objectCount: 1_000, recordBytes: 256 * 2 ** 20 } as const;

const resources = {
  vmCount: { noun: "VMs", option: "--max-vms", format: String },
  vcpus: { noun: "vCPUs", option: "--max-vcpus", format: String },
  memoryBytes: { noun: "memory", option: "--max-memory", format: approximateSize },
  diskBytes: { noun: "disk space", option: "--max-disk", format: approximateSize },
} as const;
export const resourceNames = Object.keys(resources) as readonly Resource[];

const holdings = {
  keptBytes: {
    noun: "snapshots, kept disks and saved memory",
    option: "--max-kept",
    format: approximateSize,
    advice: "Delete a snapshot, resume a suspended VM, or empty the trash with `blixard trash purge NAME`.",
  },
  backupBytes: {
    noun: "backups",
    option: "--max-backups",
    format: approximateSize,
    advice: "Delete a backup, or let a policy keep fewer.",
  },
  objectCount: {
    noun: "objects",
    option: "--max-objects",
    format: String,
    advice: "Delete an image, a volume, a network or another object.",
  },
  recordBytes: {
    noun: "records in the store",
    option: "--max-records",
    format: approximateSize,
    advice: "Delete VMs or objects, and empty the trash. Labels and user data take the most room.",
  },
} as const;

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

/** Leaves out what shrinks. */
export function growthOnly(growth: Usage): Usage {
  return combine(growth, noUsage, Math.max);
}

export function grows(growth: Usage): boolean {
  return resourceNames.some((resource) => growth[resource] > 0);
}

/**
 * A VM holds this until it is deleted, whether it runs or not, so it can always start. Every copy of its disks counts,
 * but for those that its volumes count themselves.
 * While settings are pending or may return, the larger value counts.
 */
export function usageOfVm(
  vm: Pick<VmIntent, "spec" | "imageDiskBytes" | "pending" | "release" | "volumes">,
  placement?: VmPlacement,
): Usage {
  const usageOf = (settings: Pick<VmSettings, "spec" | "imageDiskBytes">): Usage => {
    const spec = effectiveSpecOf({ intent: { spec: settings.spec, volumes: vm.volumes }, placement });
    const { vcpus, memoryBytes, diskBytes } = resourcesOf({ spec, imageDiskBytes: settings.imageDiskBytes });
    const ofVolumes = volumeDisksOf(spec).reduce((sum, disk) => sum + disk.sizeBytes * disk.volume.copies, 0);
    return { vmCount: 1, vcpus, memoryBytes, diskBytes: diskBytes * spec.diskCopies - ofVolumes };
  };
  return heldSettings(vm)
    .map(usageOf)
    .reduce((most, each) => combine(most, each, Math.max));
}

/** A lost member leaves its share to the one that replaces it, because a quota must not prevent a failover. */
export function holdsQuota(vm: Vm): boolean {
  return !isReplaced(vm);
}

/** Counts its snapshots and its saved memory. */
export function keptBytesOfVm(vm: Vm): number {
  const { intent, status } = vm;
  const hasMemory = status.hasSavedMemory || isSuspended(vm);
  return status.snapshots.length * bytesOfSnapshot(vm) + (hasMemory ? intent.spec.memoryBytes : 0);
}

/** A snapshot can become as large as the disks that the guest sees, and every copy of them has it. */
export function bytesOfSnapshot(vm: Pick<Vm, "intent" | "placement">): number {
  return resourcesOfVm(vm).diskBytes * effectiveSpecOf(vm).diskCopies;
}

/** Its files count once, however many nodes and however many of its versions have them. */
export function usageOfImage(...versions: readonly Pick<ImageManifest, "files">[]): Usage {
  const sizes = new Map(
    versions.flatMap(({ files }) => files.map(({ role, sha256, sizeBytes }) => [role + sha256, sizeBytes])),
  );
  return { ...noUsage, diskBytes: sizes.values().reduce((sum, bytes) => sum + bytes, 0) };
}

export function hasQuota(quotas: Quotas): boolean {
  return resourceNames.some((resource) => quotas[resource] !== undefined);
}

/** Only what grows is checked, so a project above a lowered quota can still shrink, and change other things. */
export function findExceeded(quotas: Quotas, usage: Usage, growth: Usage): Resource | undefined {
  return resourceNames.find((each) => growth[each] > 0 && usage[each] + growth[each] > (quotas[each] ?? Infinity));
}

/** The alert BlixardProjectQuotaNearlyFull has the same threshold. */
const NEARLY_FULL = 0.9;

/** Returns a sentence for each quota that is nearly full, full or exceeded. */
export function quotaWarnings(quotas: Quotas & HoldingQuotas, used: Usage & Holdings): readonly string[] {
  const all = { ...resources, ...holdings };
  return (Object.keys(all) as (keyof typeof all)[]).flatMap((name) => {
    const { noun, format } = all[name];
    const [amount, limit = Infinity] = [used[name], quotas[name]];
    if (amount === 0 || amount < limit * NEARLY_FULL) return [];
    const state = amount > limit ? "exceeded" : amount === limit ? "full" : "nearly full";
    return `Its quota for ${noun} is ${state}: it has ${format(amount)} of ${format(limit)}.`;
  });
}

export interface Holder {
  /** `VM web`. */
  readonly title: string;
  readonly usage: Usage;
}

/** A request that needs more in a project. */
export interface Growth {
  readonly project: string;
  /** Names the object that needs the quota, such as `VM web`. */
  readonly title: string;
  /** The ID of that VM or object, if it may come from the trash. */
  readonly id?: string;
  /** It creates or changes something, so the quotas for objects and records apply. A stop or a deletion does not. */
  readonly addsRecords?: boolean;
  readonly usage: Usage;
}

/** @param before undefined for a new VM */
export function growthOfVm(before: VmIntent | undefined, after: VmIntent): Growth {
  const usage = growthOf(before === undefined ? noUsage : usageOfVm(before), usageOfVm(after));
  const addsRecords = before === undefined || before.updateCount !== after.updateCount;
  return { project: after.project, title: `VM ${after.name}`, id: after.id, usage, addsRecords };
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

/** @param more what the request adds. 0: it is refused only because the project is above its quota already */
export function holdingExceeded(
  { project, title }: Pick<Growth, "project" | "title">,
  holding: keyof Holdings,
  { held, more, limit }: { readonly held: number; readonly more: number; readonly limit: number },
): BlixardError {
  const { noun, option, format, advice } = holdings[holding];
  const problem = more === 0 ? "gets no more disk space, because of" : `needs ${format(more)} more, which exceeds`;
  return new BlixardError(
    "QUOTA_EXCEEDED",
    `${title} ${problem} the quota of project ${project} for ${noun}: it has ${format(held)}, and may have ${format(limit)}`,
    { hint: `${advice} Or an admin raises the quota: \`blixard project update ${project} ${option} VALUE\`.` },
  );
}
