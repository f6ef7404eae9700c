/** A project groups objects, and limits what they may use. */
import { ProjectSchema, ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { formatSize } from "#base/quantity.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { integerField, sizeField } from "#model/vm/vm-field-kinds.ts";
import { defineKind } from "./kind.ts";

const MEBIBYTE = 1024 ** 2;
const PEBIBYTE = 1024 ** 5;
const quota = { otherwise: "no limit", minimum: 0, default: 0 };
const sizeQuota = { ...quota, maximum: PEBIBYTE, multipleOf: MEBIBYTE };
const sizeText = (bytes: bigint | undefined): string => (bytes === undefined ? "" : formatSize(Number(bytes)));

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
    maxDiskBytes: sizeField({ ...sizeQuota, title: "Max disk", summary: "Maximum size of all disks together" }),
  },
  changeable: ["maxVms", "maxVcpus", "maxMemoryBytes", "maxDiskBytes"],
  columns: [
    { title: "Max VMs", text: ({ spec }) => String(spec.maxVms ?? "") },
    { title: "Max vCPUs", text: ({ spec }) => String(spec.maxVcpus ?? "") },
    { title: "Max memory", text: ({ spec }) => sizeText(spec.maxMemoryBytes) },
    { title: "Max disk", text: ({ spec }) => sizeText(spec.maxDiskBytes) },
  ],
});
