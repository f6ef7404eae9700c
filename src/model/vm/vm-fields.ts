/**
 * The settings of a VM, declared once. The type `VmSpec`, validation, the options of `vm create`, the keys of VM files,
 * `vm get`, messages and the reference are derived from this table. CONTRIBUTING.md has a checklist for new fields.
 */
import { parseSshKeys, parseUserData } from "./cloud-init.ts";
import { containerFields, shellCommand, startFields } from "./container-fields.ts";
import { parseImageName, parseLabels } from "../names.ts";
import { diskSizeLimits, parseVmDisks, parseVmVolumes } from "./vm-disk.ts";
import {
  choiceField,
  durationField,
  type FieldWords,
  flagField,
  integerField,
  limitField,
  MAXIMUM_VARIABLES,
  sizeField,
  switchField,
  termsField,
  textField,
  wordsField,
} from "./vm-field-kinds.ts";
import { parseVmNetwork } from "./vm-network.ts";
import { parseVmPrograms } from "./vm-programs.ts";
import type { WithMarks } from "../secret/credential-marks.ts";
import { parseVmSecrets } from "../secret/vm-secrets.ts";
import { innerVmFields } from "./inner-vm-fields.ts";

const MEBIBYTE = 1024 ** 2;
const TEBIBYTE = 1024 ** 4;
export const MAXIMUM_ALIASES = 16;

export const vmFields = {
  image: {
    ...textField({
      title: "Image",
      change: "new-root-disk",
      summary: "Name of an imported image",
      placeholder: "IMAGE",
      maximumLength: 63,
      expectation: "the name of an image",
    }),
    parse: parseImageName,
  },
  vcpus: integerField({
    title: "vCPUs",
    change: "next-start",
    summary: "Virtual CPUs",
    minimum: 1,
    maximum: 64,
    default: 1,
  }),
  memoryBytes: sizeField({
    title: "Memory",
    change: "next-start",
    summary: "Memory, in steps of 1 MiB. An image may need more than the minimum",
    minimum: 64 * MEBIBYTE,
    maximum: 4 * TEBIBYTE,
    multipleOf: MEBIBYTE,
    isMemory: true,
    default: 256 * MEBIBYTE,
  }),
  cpuLimit: limitField({
    title: "CPU limit",
    change: "at-once",
    summary: "Maximum processor time in CPUs, such as 0.5 or 2, or none",
    placeholder: "CPUS",
    unit: "cpus",
    minimum: 0.1,
    maximum: 64,
  }),
  diskIops: limitField({
    title: "Disk IOPS",
    change: "at-once",
    summary: "Maximum reads and writes per second, of all disks together, or none",
    placeholder: "N",
    unit: "operations",
    minimum: 10,
    maximum: 10_000_000,
  }),
  diskBandwidthBytes: limitField({
    title: "Disk bandwidth",
    change: "at-once",
    summary: "Maximum data that is read and written per second, of all disks together, such as 50MiB, or none",
    placeholder: "SIZE",
    unit: "bytes",
    minimum: 64 * 1024,
    maximum: TEBIBYTE,
  }),
  machine: choiceField({
    title: "Machine type",
    change: "next-start",
    summary: "Machine that QEMU emulates: q35 is like a PC, microvm starts faster and needs an image with a kernel",
    otherwise: "the node's choice",
    choices: ["q35", "microvm"],
    default: undefined,
  }),
  cpu: textField({
    title: "Processor",
    change: "next-start",
    summary:
      "Processor of the guest: host, or a model that `blixard node get` lists. Add features with a comma, as in host,+vmx",
    otherwise: "the best model that all suitable nodes can run",
    placeholder: "MODEL",
    maximumLength: 255,
    pattern: /^[A-Za-z0-9][\w.-]*(?:,\+[a-z0-9][a-z0-9.-]*)*$/,
    expectation: "host or the name of a model, and maybe features, such as EPYC-Rome,+svm",
  }),
  hostname: textField({
    title: "Host name",
    change: "new-root-disk",
    summary: "Host name of the guest, with or without a domain",
    otherwise: "the VM's name",
    placeholder: "NAME",
    maximumLength: 63,
    // A name that ends with a dot and a number would be read as an address.
    pattern: /^(?!.*\.\d+$)[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$/,
    expectation: "a name such as db-1 or mail.example.com, with lower-case letters, digits and '-'",
  }),
  sshKeys: {
    kind: "keys",
    title: "SSH keys",
    change: "new-root-disk",
    summary: "Public keys that may log in as the image's default user",
    option: "sshKey",
    parse: parseSshKeys,
  },
  userData: {
    kind: "document",
    title: "User data",
    change: "new-root-disk",
    summary:
      "Data for cloud-init: a file that begins with #cloud-config, a script, or a multi-part message, also with gzip",
    placeholder: "FILE",
    parse: parseUserData,
  },
  commandLine: textField({
    title: "Command line",
    change: "next-start",
    summary: "Text to append to the image's kernel command line",
    option: "cmdline",
    isPrivate: true,
    maximumLength: 1024,
    expectation: "text on one line",
  }),
  environment: wordsField({
    title: "Environment",
    change: "next-start",
    summary: "Environment variable for the program of a container image. Its value may contain `${secret:NAME}`",
    option: "env",
    short: "e",
    placeholder: "NAME[=VALUE]",
    pattern: /^[^=\0]+=[^\0]*$/,
    expectation: "NAME=VALUE",
    maximumCount: MAXIMUM_VARIABLES,
  }),
  secrets: {
    kind: "secrets",
    title: "Secrets",
    change: "next-start",
    summary:
      "Secret that the guest gets as a variable or as a file, such as DB_PASSWORD=db-password or /run/secrets/key=tls-key",
    option: "secret",
    parse: parseVmSecrets,
  },
  entrypoint: startFields.entrypoint,
  command: startFields.command,
  user: startFields.user,
  shmSizeBytes: startFields.shmSizeBytes,
  ...containerFields,
  programs: {
    kind: "programs",
    title: "Programs",
    change: "next-start",
    summary:
      "Further program that runs beside that of a container image, in a root of its own and with the VM's volumes",
    option: "program",
    parse: parseVmPrograms,
  },
  ...innerVmFields,
  network: {
    kind: "network",
    title: "Network",
    change: "next-start",
    summary: "Network connection of the guest",
    parse: parseVmNetwork,
  },
  aliases: wordsField({
    title: "Further names",
    change: "at-once",
    summary: "Further name in the private network, such as db_main or api.example.com",
    option: "alias",
    placeholder: "NAME",
    mayBeSingle: true,
    // With the network's domain, a name must stay within 253 characters. One that ends with a number is an address.
    pattern: /^(?=.{1,160}$)(?!(?:.*\.)?\d+$)\w[\w-]{0,62}(?:\.\w[\w-]{0,62})*$/,
    expectation: "a name with letters, digits, '_', '-' and '.', and at most 63 characters between two dots",
    maximumCount: MAXIMUM_ALIASES,
  }),
  disks: {
    kind: "disks",
    title: "Disks",
    change: "at-once",
    summary: "Volumes that end with the VM. With a path, a container image gets them formatted and mounted",
    option: "disk",
    parse: parseVmDisks,
  },
  volumes: {
    ...wordsField({
      title: "Volumes",
      change: "at-once",
      summary:
        "Volume to attach as a disk. With a path, a container image gets it formatted once and mounted there. The options are ro and subpath=FOLDER",
      option: "volume",
      placeholder: "NAME[:PATH[:OPTIONS]]",
      mayBeSingle: true,
      pattern: /^/,
      expectation: "NAME, NAME:/path or NAME:/path:ro,subpath=FOLDER",
    }),
    parse: parseVmVolumes,
  },
  protect: switchField({ title: "Protected", change: "at-once", summary: "Refuse to delete the VM" }),
  rootDisk: choiceField({
    title: "Root disk",
    change: "never",
    summary: "Whether the root disk stays on one node, or is new on each node, and for a container image at each boot",
    otherwise: "persistent when the image has a disk",
    option: "root",
    fileKey: "root",
    choices: ["persistent", "ephemeral"],
    default: undefined,
  }),
  diskSizeBytes: sizeField({
    title: "Disk size",
    change: "next-start",
    summary: "Size of the VM's copy of the image's disk, at least the size in the image",
    otherwise: "the size in the image",
    ...diskSizeLimits,
    default: 0,
  }),
  diskCopies: integerField({
    title: "Disk copies",
    change: "never",
    summary:
      "Number of nodes that store the VM's disks. With 2, the VM starts on the second node with its data when its node is lost",
    minimum: 1,
    maximum: 2,
    default: 1,
  }),
  labels: {
    kind: "labels",
    title: "Labels",
    change: "at-once",
    summary: "Labels of the VM",
    option: "label",
    short: "l",
    // The VMs of a group or a job have all of its labels, and one more that names it.
    parse: (value: unknown, path: string) => parseLabels(value, path, ["group", "job"]),
  },
  restartPolicy: startFields.restartPolicy,
  onNodeLoss: choiceField({
    title: "On node loss",
    change: "next-start",
    summary: "When the node is lost, restart the VM on another node, or hold it until the node returns",
    otherwise: "restart if no persistent disk is lost or its loss is accepted; otherwise hold",
    choices: ["restart", "hold"],
    default: undefined,
  }),
  failoverDelayMs: durationField({
    title: "Failover delay",
    change: "at-once",
    summary: "Time for which the cluster waits for a silent node, before it starts or replaces the VM on another one",
    otherwise: "that of the cluster, which is none unless `blixard cluster update` has set one",
    minimum: 1000,
    maximum: 3_600_000,
  }),
  acceptDiskLoss: flagField({
    title: "Disk loss accepted",
    change: "next-start",
    summary:
      "When the node is lost or drained, start the VM on another one, even though it loses the data on its persistent disks",
    default: false,
  }),
  placement: choiceField({
    title: "Placement",
    change: "at-once",
    summary: "Node to choose among those with enough resources: spread takes the emptiest, pack the fullest",
    choices: ["spread", "pack"],
    default: "spread",
  }),
  constraints: termsField({
    title: "Constraints",
    change: "at-once",
    summary: "Conditions on the node's labels, for example zone=a, zone!=a, gpu or !gpu",
    option: "constraint",
  }),
  affinity: termsField({
    title: "Runs beside",
    change: "at-once",
    summary: "Run the VM on the same node as VMs with this label, for example app=db",
  }),
  antiAffinity: termsField({
    title: "Keeps away from",
    change: "at-once",
    summary: "Keep the VM off nodes that run VMs with this label, for example app=web",
  }),
  lifetimeMs: durationField({
    title: "Lifetime",
    change: "at-once",
    summary:
      "Time after its creation at which the cluster deletes the VM with its disks, in any state, unless it is protected",
    otherwise: "it is kept",
    placeholder: "DURATION|none",
    isRemovable: true,
    minimum: 1000,
    maximum: 3650 * 86_400_000,
  }),
  bootTimeoutMs: durationField({
    title: "Boot timeout",
    change: "next-start",
    summary: "Maximum time until the guest is ready",
    otherwise: "2m, or 10m on a node without KVM",
    minimum: 1000,
    maximum: 3_600_000,
  }),
  stopTimeoutMs: durationField({
    title: "Stop timeout",
    change: "next-start",
    summary: "Maximum time for a graceful stop, before the guest is forced to stop",
    otherwise:
      "15s; for an image with a disk 2m, or 10m on a node without KVM, of which the program of a container image gets 10s",
    minimum: 100,
    maximum: 3_600_000,
  }),
  readyPort: integerField({
    title: "Ready port",
    change: "next-start",
    summary:
      "TCP port of the guest that must accept connections before the VM is running. Outside a private network, publish it, too",
    otherwise: "the guest reports that it is ready",
    placeholder: "PORT",
    minimum: 1,
    maximum: 65_535,
    default: 0,
  }),
  readyCommand: startFields.readyCommand,
  livePort: integerField({
    title: "Live port",
    change: "next-start",
    summary:
      "TCP port of the guest for its liveness check. A guest that keeps failing the check is ended, and the restart policy applies",
    otherwise: "none",
    placeholder: "PORT",
    minimum: 1,
    maximum: 65_535,
    default: 0,
  }),
  livePath: textField({
    title: "Live path",
    change: "next-start",
    summary: "HTTP path at the live port that must answer with a status below 400",
    otherwise: "the port only has to accept connections, which it may still do while its program hangs",
    placeholder: "PATH",
    maximumLength: 255,
    pattern: /^\/[!-~]*$/,
    expectation: "a path such as /health",
  }),
  liveCommand: startFields.liveCommand,
  liveTimeoutMs: startFields.liveTimeoutMs,
  renewCommand: textField({
    title: "Renew command",
    change: "next-start",
    summary:
      "Shell command that runs once in a guest that continues from a template, for example to restart a program that would repeat its trace IDs",
    otherwise: "that of the template",
    ...shellCommand,
  }),
  watchdog: flagField({
    title: "Watchdog",
    change: "next-start",
    summary:
      "Whether the guest gets a watchdog device. If the guest starts it and then hangs, it counts as crashed, and the restart policy applies",
    otherwise: "no",
    default: undefined,
  }),
  guestAgent: flagField({
    title: "Guest agent",
    change: "next-start",
    summary: "Whether the guest runs Blixard's guest agent. If it is not in the image, cloud-init starts it",
    otherwise: "the image's setting",
    default: undefined,
  }),
  guestTelemetry: choiceField({
    title: "Guest telemetry",
    change: "next-start",
    summary:
      "Whether the node forwards the guest's metrics and the OTLP that its programs send to localhost, and with journal also systemd's journal",
    otherwise: "on",
    choices: ["on", "journal", "off"],
    default: undefined,
  }),
} as const satisfies Readonly<
  Record<string, FieldWords & { readonly kind: string; parse(value: unknown, path: string): unknown }>
>;

type VmFields = typeof vmFields;
export type VmFieldName = keyof VmFields;
export type VmField = VmFields[VmFieldName];

/** A validated spec, before settings that depend on others are filled in. */
export type VmSpecValues = { readonly [Name in VmFieldName]: ReturnType<VmFields[Name]["parse"]> } & WithMarks;

export const vmFieldEntries = Object.entries(vmFields) as readonly (readonly [VmFieldName, VmField])[];

/** Name of the field in a request, without the unit. */
export function requestFieldName(name: VmFieldName): string {
  return vmFields[name].kind === "duration" ? name.replace(/Ms$/, "") : name;
}

/** Name of the field for users, in camelCase, without the unit. */
export function plainFieldName(name: VmFieldName): string {
  return name.replace(/(Ms|Bytes)$/, "");
}
