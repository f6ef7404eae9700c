/**
 * Rules for VMs that are created from templates. The saved guest has its processors, its memory and its devices
 * already, so the template decides these settings. All others can be chosen as for any VM.
 */
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { maximumFileBytes } from "#disks/rules/copy-limits.ts";
import type { VmIntent } from "../vm/vm.ts";
import type { ImageManifest, SavedGuest } from "./image.ts";
import { withMarks } from "../secret/credential-marks.ts";
import { containerFieldNames } from "../vm/container-fields.ts";
import { requestFieldName, vmFields, type VmFieldName, type VmSpecValues } from "../vm/vm-fields.ts";
import type { VmNetwork, VmNetworkInput } from "../vm/vm-network.ts";
import { isAbsent, type VmSpecInput } from "../vm/vm-spec.ts";

const decidedFields = [
  ...(["vcpus", "cpu", "memoryBytes", "disks", "diskSizeBytes"] as const),
  ...(["commandLine", "sshKeys", "userData", "guestAgent", "machine", "readyCommand", "watchdog"] as const),
  ...(["environment", "entrypoint", "command", "user", "shmSizeBytes", "guestTelemetry"] as const),
  ...containerFieldNames,
  "programs",
] satisfies readonly VmFieldName[];

/** A VM gets these from its template, unless it has its own. */
const inheritedFields = [...decidedFields, "renewCommand"] satisfies readonly VmFieldName[];

/** A file can set these fields of a template's VM. That VM has no other disks, and always has the agent. */
export const templateFields: readonly VmFieldName[] = [
  "image",
  "network",
  ...inheritedFields.filter((name) => !["disks", "guestAgent", "programs"].includes(name)),
];

/** The disk of a template replaces that of its image, on which the root of a further program may lie. */
export function refuseTemplateOfPrograms(vmName: string, { programs }: Pick<VmSpecValues, "programs">): void {
  if (programs.length === 0) return;
  throw new BlixardError(
    "TEMPLATE_UNSUPPORTED",
    `VM ${vmName} has several programs, and a template can have only one`,
    {
      hint: "Create such VMs from their images.",
    },
  );
}

/** A template has only one disk. @throws BlixardError TEMPLATE_UNSUPPORTED */
export function refuseTemplateOnOtherRoot({ name, rootImage }: Pick<VmIntent, "name" | "rootImage">): void {
  if (rootImage === undefined) return;
  throw new BlixardError("TEMPLATE_UNSUPPORTED", `VM ${name} has got its image without a new root disk`, {
    hint: "Make the template from a new VM with that image.",
  });
}

/** The state of a saved guest's devices is small. It includes the contents of ROMs and of video memory. */
export const MAXIMUM_DEVICE_BYTES = 256 * 2 ** 20;

/** The VM's node announces the size of what it sends to a server, and is not trusted. @throws BlixardError QUOTA_EXCEEDED */
export function requireSavedSize(
  { name, spec, imageDiskBytes }: Pick<VmIntent, "name" | "spec" | "imageDiskBytes">,
  savedBytes: number,
): void {
  const diskBytes = maximumFileBytes({ sizeBytes: imageDiskBytes, snapshotCount: 0 });
  if (savedBytes <= spec.memoryBytes + MAXIMUM_DEVICE_BYTES + diskBytes) return;
  const message = `the node of VM ${name} sends ${approximateSize(savedBytes)}, which is more than the VM's memory and disk`;
  throw new BlixardError("QUOTA_EXCEEDED", message, {
    hint: "If the cluster was recovered after the disk had grown, set --disk-size again. Otherwise, do not trust that node.",
  });
}

/** The settings that all VMs of a template share. */
export function sharedSettings(spec: VmSpecValues): readonly unknown[] {
  return [...decidedFields.map((name) => spec[name] ?? null), spec.network.kind];
}

/** Settings that a request leaves out come from the template. */
export function fillFromTemplate(input: VmSpecInput, { spec }: SavedGuest): VmSpecInput {
  const inherited = inheritedFields.filter((name) => isAbsent(input, name)).map((name) => [name, spec[name]] as const);
  const filled = { ...input, ...Object.fromEntries(inherited), network: input.network ?? withoutPorts(spec.network) };
  // The VM must have the same texts as the template, so the same marks apply.
  const marks = spec.credentialMarks && withMarks([...spec.credentialMarks, ...(input.credentialMarks ?? [])]);
  return { ...filled, ...marks };
}

/** Its ports and its address belong to the saved VM. */
function withoutPorts(network: VmNetwork): VmNetworkInput {
  switch (network.kind) {
    case "none":
      return network;
    case "private":
      return { kind: "private", network: network.network };
    case "user":
      return { ...network, ports: [] };
    case "bridge":
      return { kind: "bridge", bridge: network.bridge };
  }
}

/** A setting that the VM has otherwise than the template's guest, so that it cannot continue where the guest was. */
export function findOtherSetting(values: VmSpecValues, { spec }: Pick<SavedGuest, "spec">): VmFieldName | undefined {
  const differing = decidedFields.find((field) => JSON.stringify(values[field]) !== JSON.stringify(spec[field]));
  return differing ?? (values.network.kind === spec.network.kind ? undefined : "network");
}

/** @throws BlixardError INVALID_ARGUMENT if the VM needs another machine than the template's guest was saved on */
export function checkFitsTemplate(values: VmSpecValues, { name, guest }: Pick<ImageManifest, "name" | "guest">): void {
  const field = guest && findOtherSetting(values, guest);
  if (field === undefined) return;
  throw new BlixardError(
    "INVALID_ARGUMENT",
    `spec.${requestFieldName(field)}: template ${name} was saved with another value of "${vmFields[field].title}"`,
    {
      field: `spec.${requestFieldName(field)}`,
      hint: "The template decides it, so leave it out, or remove it with --reset. Create another template for other values.",
    },
  );
}
