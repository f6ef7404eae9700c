/** A project groups objects, limits what they may use, and may have its own destination for their telemetry. */
import { create, isMessage } from "@bufbuild/protobuf";
import { type Metadata, MetadataSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { ProjectSchema, ProjectService, type ProjectSpec } from "#gen/api/blixard/v1/project_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { invalid } from "#model/names.ts";
import { choiceField, integerField, sizeField, textField, wordsField } from "#model/vm/vm-field-kinds.ts";
import { defaultQuotas, type HoldingQuotas, type Quotas, quotaWarnings } from "#model/quota.ts";
import { defineKind, type DerivedKind, PROJECT_KIND } from "../kind.ts";

const MEBIBYTE = 1024 ** 2;
const PEBIBYTE = 1024 ** 5;
const quota = { otherwise: "no limit", minimum: 0, default: 0 };
const sizeQuota = { ...quota, maximum: PEBIBYTE, multipleOf: MEBIBYTE };

export const projectKind = defineKind({
  name: PROJECT_KIND,
  plural: "projects",
  summary: "groups of VMs and other objects, with quotas",
  example: ["shop", "--max-vms", "20", "--max-memory", "64GiB", "--max-disk", "1TiB"],
  schema: ProjectSchema,
  service: ProjectService,
  fields: {
    maxVms: integerField({ ...quota, title: "Max VMs", summary: "Maximum number of VMs", maximum: 1_000_000 }),
    maxVcpus: integerField({
      ...quota,
      title: "Max vCPUs",
      summary: "Maximum number of vCPUs of all VMs together",
      maximum: 1_000_000,
    }),
    maxMemoryBytes: sizeField({
      ...sizeQuota,
      isMemory: true,
      title: "Max memory",
      summary: "Maximum memory of all VMs together",
    }),
    maxDiskBytes: sizeField({
      ...sizeQuota,
      title: "Max disk",
      summary: "Maximum size of all disks, images and templates together",
    }),
    maxKeptBytes: sizeField({
      ...sizeQuota,
      title: "Max kept",
      summary: "Maximum size of snapshots, older disks, the trash and the memory of suspended guests together",
      otherwise: "as much as the maximum for disks",
    }),
    maxBackupBytes: sizeField({
      ...sizeQuota,
      title: "Max backups",
      summary: "Maximum size of the disks in all backups together",
      option: "max-backups",
    }),
    maxObjects: integerField({
      ...quota,
      title: "Max objects",
      summary: "Maximum number of images, volumes, networks and other objects",
      otherwise: String(defaultQuotas.objectCount),
      maximum: 1_000_000,
    }),
    maxRecordBytes: sizeField({
      ...sizeQuota,
      title: "Max records",
      summary: "Maximum size of the project's records in the cluster's store",
      otherwise: approximateSize(defaultQuotas.recordBytes),
      option: "max-records",
    }),
    // Nodes connect to it from the hosts' network, so only the cluster's administrators may change a project.
    otlpEndpoint: textField({
      title: "OTLP endpoint",
      summary: "Destination for the telemetry of the project's guests",
      otherwise: "the destinations of the nodes",
      placeholder: "URL",
      maximumLength: 500,
      pattern: /^https?:\/\/[^\s/@?#]+(\/[^\s?#]*)?$/,
      expectation: "a URL without user and query, such as https://otlp.example.com:4318",
    }),
    otlpProtocol: choiceField({
      title: "OTLP protocol",
      summary: "Protocol of this destination",
      otherwise: "http/protobuf with port 4318 or a path, else grpc",
      choices: ["grpc", "http/protobuf", "http/json"],
      default: undefined,
    }),
    otlpHeaders: wordsField({
      title: "OTLP headers",
      summary: "Header for this destination, such as a token. `${secret:NAME}` as its value names a secret",
      option: "otlp-header",
      placeholder: "NAME=VALUE",
      pattern: /^(?!(content-(type|length|encoding)|host|te|connection|grpc-[\w.-]*|[\w.-]*-bin)=)[\w.-]+=[ -~]*$/i,
      expectation: "NAME=VALUE in ASCII, with a name that HTTP and gRPC do not set themselves",
    }),
    calls: choiceField({
      title: "Calls",
      summary: "Whether nodes read the requests and queries of the project's guests from their traffic",
      otherwise: "on",
      choices: ["on", "off"],
      default: undefined,
    }),
  },
  changeable: [
    "maxVms",
    "maxVcpus",
    "maxMemoryBytes",
    "maxDiskBytes",
    "maxKeptBytes",
    "maxBackupBytes",
    "maxObjects",
    "maxRecordBytes",
    "otlpEndpoint",
    "otlpProtocol",
    "otlpHeaders",
    "calls",
  ],
  secretPurposes: { otlpHeaders: "otlp-header" },
  normalize(spec) {
    if (spec.otlpEndpoint === "" || URL.canParse(spec.otlpEndpoint)) return spec;
    throw invalid("spec.otlpEndpoint", "this is not a URL", "Write it like this: https://otlp.example.com:4318.");
  },
  // The headers are secret, so only the nodes that export the project's telemetry get them.
  delivery: {
    groups: ({ metadata, spec }) => (spec.otlpEndpoint === "" ? [] : [{ kind: PROJECT_KIND, name: metadata.name }]),
    ignoresUsers: true,
  },
  status({ metadata }, view) {
    const { vmCount, vcpus, memoryBytes, diskBytes } = view.usageOf(metadata.name);
    const held = (holding: keyof HoldingQuotas): number => view.holdingOf(metadata.name, holding);
    return {
      vms: vmCount,
      vcpus,
      memoryBytes: BigInt(memoryBytes),
      diskBytes: BigInt(diskBytes),
      keptBytes: BigInt(held("keptBytes")),
      backupBytes: BigInt(held("backupBytes")),
      objects: held("objectCount"),
      recordBytes: BigInt(held("recordBytes")),
    };
  },
  details({ spec, status }) {
    const { keptBytes, backupBytes, objectCount, recordBytes } = holdingQuotasOf(spec);
    return [
      ["Kept", usageText(status?.keptBytes, keptBytes, approximateSize)],
      ["Backups", usageText(status?.backupBytes, backupBytes, approximateSize)],
      ["Objects", usageText(status?.objects, objectCount, String)],
      ["Records", usageText(status?.recordBytes, recordBytes, approximateSize)],
    ];
  },
  warnings({ spec, status }) {
    if (status === undefined) return [];
    const used = {
      vmCount: status.vms,
      vcpus: status.vcpus,
      memoryBytes: Number(status.memoryBytes),
      diskBytes: Number(status.diskBytes),
      keptBytes: Number(status.keptBytes),
      backupBytes: Number(status.backupBytes),
      objectCount: status.objects,
      recordBytes: Number(status.recordBytes),
    };
    return quotaWarnings({ ...quotasOf(spec), ...holdingQuotasOf(spec) }, used);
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

export function holdingQuotasOf(spec: ProjectSpec): HoldingQuotas {
  const numberOf = (max: bigint | undefined): number | undefined => (max === undefined ? max : Number(max));
  return {
    keptBytes: numberOf(spec.maxKeptBytes ?? spec.maxDiskBytes),
    backupBytes: numberOf(spec.maxBackupBytes),
    objectCount: spec.maxObjects ?? defaultQuotas.objectCount,
    recordBytes: numberOf(spec.maxRecordBytes) ?? defaultQuotas.recordBytes,
  };
}

type Amount = number | bigint | undefined;

/** `3 of 20`, or `3` without a quota. */
function usageText(used: Amount, limit: Amount, format: (amount: number) => string): string {
  return `${format(Number(used ?? 0))}${limit === undefined ? "" : ` of ${format(Number(limit))}`}`;
}

/**
 * Every node knows which projects have a destination. A guest's first span can arrive before its project, and must not
 * go to the site then.
 */
export const exportingProjectKind: DerivedKind<Metadata> = {
  name: "exporting-project",
  schema: MetadataSchema,
  deriveFromObject(object) {
    const { id, name, generation } = object.metadata;
    const hasDestination = isMessage(object, ProjectSchema) && object.spec?.otlpEndpoint !== "";
    return hasDestination ? create(MetadataSchema, { id, name, generation }) : undefined;
  },
};

/** Every node knows which projects have turned the reading of calls off, before it gets their first guest. */
export const unreadProjectKind: DerivedKind<Metadata> = {
  name: "unread-project",
  schema: MetadataSchema,
  deriveFromObject(object) {
    const { id, name } = object.metadata;
    const isOff = isMessage(object, ProjectSchema) && object.spec?.calls === "off";
    return isOff ? create(MetadataSchema, { id, name }) : undefined;
  },
};
