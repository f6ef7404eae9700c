/** A project groups objects, and limits what they may use. */
import { ProjectSchema, ProjectService, type ProjectSpec } from "#gen/api/blixard/v1/project_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { integerField, sizeField } from "#model/vm/vm-field-kinds.ts";
import type { Quotas } from "#model/quota.ts";
import { defineKind } from "./kind.ts";

const MEBIBYTE = 1024 ** 2;
const PEBIBYTE = 1024 ** 5;
const quota = { otherwise: "no limit", minimum: 0, default: 0 };
const sizeQuota = { ...quota, maximum: PEBIBYTE, multipleOf: MEBIBYTE };

export const projectKind = defineKind({
  name: "project",
  plural: "projects",
  summary: "groups of VMs and other objects, with quotas",
  example: ["shop", "--max-vms", "20", "--max-memory", "64GiB", "--max-disk", "1TiB"],
  schema: ProjectSchema,
  service: ProjectService,
  isProject: true,
  builtIn: DEFAULT_PROJECT,
  fields: {
    maxVms: integerField({ ...quota, title: "Max VMs", summary: "Maximum number of VMs", maximum: 1_000_000 }),
    maxVcpus: integerField({
      ...quota,
      title: "Max vCPUs",
      summary: "Maximum number of vCPUs of all VMs together",
      maximum: 1_000_000,
    }),
    maxMemoryBytes: sizeField({ ...sizeQuota, title: "Max memory", summary: "Maximum memory of all VMs together" }),
    maxDiskBytes: sizeField({
      ...sizeQuota,
      title: "Max disk",
      summary: "Maximum size of all disks, images and templates together",
    }),
  },
  changeable: ["maxVms", "maxVcpus", "maxMemoryBytes", "maxDiskBytes"],
  status({ metadata }, view) {
    const { vmCount, vcpus, memoryBytes, diskBytes } = view.usageOf(metadata.name);
    return { vms: vmCount, vcpus, memoryBytes: BigInt(memoryBytes), diskBytes: BigInt(diskBytes) };
  },
  columns: [
    { title: "VMs", text: ({ spec, status }) => usageText(status?.vms, spec.maxVms, String) },
    { title: "vCPUs", text: ({ spec, status }) => usageText(status?.vcpus, spec.maxVcpus, String) },
    {
      title: "Memory",
      text: ({ spec, status }) => usageText(status?.memoryBytes, spec.maxMemoryBytes, approximateSize),
    },
    { title: "Disk", text: ({ spec, status }) => usageText(status?.diskBytes, spec.maxDiskBytes, approximateSize) },
  ],
});

export function quotasOf({ maxVms, maxVcpus, maxMemoryBytes, maxDiskBytes }: ProjectSpec): Quotas {
  const [memoryBytes, diskBytes] = [maxMemoryBytes, maxDiskBytes].map((max) => (max === undefined ? max : Number(max)));
  return { vmCount: maxVms, vcpus: maxVcpus, memoryBytes, diskBytes };
}

type Amount = number | bigint | undefined;

/** `3 of 20`, or `3` without a quota. */
function usageText(used: Amount, limit: Amount, format: (amount: number) => string): string {
  return `${format(Number(used ?? 0))}${limit === undefined ? "" : ` of ${format(Number(limit))}`}`;
}
