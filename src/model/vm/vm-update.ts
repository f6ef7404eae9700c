/** Changes to the settings of an existing VM. Pure. */
import { describe, findRepeatedKey, invalid, keyOfPair } from "../names.ts";
import { carryMarks, parseCredentialMarks } from "../secret/credential-marks.ts";
import { isLost } from "../secret/lost-settings.ts";
import { approximateSize } from "#base/quantity.ts";
import { parseVmDisks, type VmDisk, type VmDiskInput, parseVmVolumes, splitVolume } from "./vm-disk.ts";
import { requestFieldName, vmFieldEntries, type VmFieldName, vmFields, type VmSpecValues } from "./vm-fields.ts";
import { type FileMount, mergeMounts } from "./vm-files.ts";
import type { VmSettings } from "./vm.ts";
import type { ChangeCost } from "./vm-field-kinds.ts";
import type { VmNetworkInput } from "./vm-network.ts";
import {
  isAbsent,
  parseVmSpecValues,
  refuseHoldWithCopies,
  refuseRestartWithVolumes,
  type VmSpecInput,
} from "./vm-spec.ts";
import { checkSecretReferences, type VmSecrets } from "../secret/vm-secrets.ts";
import { parseVmPrograms, type VmProgram, withoutItemsOfRemoved } from "./vm-programs.ts";
import { DATA_LABEL, SERVICE_LABEL } from "../compose-labels.ts";

export interface VmChanges {
  /** Absent fields stay as they are. Labels, variables, secrets, files, disks and volumes are added to those of the VM. */
  readonly spec: VmSpecInput;
  /** These are the keys of the labels. */
  readonly removedLabels: readonly string[];
  /** These are the names of the volumes. */
  readonly removedVolumes?: readonly string[] | undefined;
  /** These are the variables and files of the secrets. */
  readonly removedSecrets?: readonly string[] | undefined;
  /** These are the names of the programs. */
  readonly removedPrograms?: readonly string[] | undefined;
  /** These are the paths of the files and folders. */
  readonly removedFiles?: readonly string[] | undefined;
  /** Each names a setting that returns to its default, as in `aliases`, or a variable, as in `environment.DEBUG`. */
  readonly resetFields?: readonly string[] | undefined;
  /** The network that the caller has read, and from which it made the new one. */
  readonly expectedNetwork?: VmNetworkInput | undefined;
}

export function isChangeable(name: VmFieldName): boolean {
  return costOf(name) !== "never";
}

/** A VM needs an image, and it gives up disks and volumes only when a request names them. */
const FIELDS_WITHOUT_RESET: ReadonlySet<VmFieldName> = new Set(["image", "disks", "volumes"]);

export const resettableFields: readonly VmFieldName[] = vmFieldEntries
  .map(([name]) => name)
  .filter((name) => isChangeable(name) && !FIELDS_WITHOUT_RESET.has(name));

export function differingFields(before: Partial<VmSpecValues>, after: Partial<VmSpecValues>): readonly VmFieldName[] {
  return vmFieldEntries.flatMap(([name]) => (isSameValue(before[name], after[name]) ? [] : name));
}

/** Unlike `differingFields`, it also counts another version of the image. */
export function differingWithImage(before: VmSettings, after: VmSettings): readonly VmFieldName[] {
  const fields = differingFields(before.spec, after.spec);
  return fields.includes("image") || before.imageDigest === after.imageDigest ? fields : ["image", ...fields];
}

/** Unlike `differingWithImage`, it also counts another value of a secret. */
export function differingSettings(before: VmSettings, after: VmSettings): readonly VmFieldName[] {
  const fields = differingWithImage(before, after);
  const isComplete = fields.includes("secrets") || isSameValue(before.secretVersions, after.secretVersions);
  return isComplete ? fields : [...fields, "secrets"];
}

/** The order of keys does not count, and an absent property is the same as an undefined one. */
function isSameValue(left: unknown, right: unknown): boolean {
  if (left === right) return true;
  if (typeof left !== "object" || typeof right !== "object" || left === null || right === null) return false;
  const one = new Map(Object.entries(left));
  const other = new Map(Object.entries(right));
  return [...one.keys(), ...other.keys()].every((key) => isSameValue(one.get(key), other.get(key)));
}

/** A guest without a root disk begins from its image at every start. */
export function costOf(
  name: VmFieldName,
  ...settings: readonly Pick<VmSettings, "imageDiskBytes" | "spec">[]
): ChangeCost {
  const disks = name === "disks" ? settings.flatMap(({ spec }) => spec.disks) : [];
  // A guest mounts a disk at another path only when it boots.
  if (disks.some((one) => disks.some((other) => one.name === other.name && one.path !== other.path)))
    return "next-start";
  // The root disk was made with the user data that comes back.
  if (name === "userData" && settings.some(({ spec }) => isLost(spec, name))) return "next-start";
  const [before, after] = settings;
  // A disk cannot shrink, but the root of a service of Compose is disposable.
  const shrinksRoot = name === "diskSizeBytes" && before && after && after.imageDiskBytes < before.imageDiskBytes;
  if (shrinksRoot && before.spec.labels[SERVICE_LABEL] !== undefined) return "new-root-disk";
  const { change = "never" } = vmFields[name];
  const hasRoot = settings.some(({ imageDiskBytes }) => imageDiskBytes > 0);
  return change === "new-root-disk" && !hasRoot ? "next-start" : change;
}

/** As in a container, the data of a VM is in the volumes that it mounts or that its image declares, if there are any. */
export function hasDataOnRoot({ spec, imageDiskBytes, hasImageVolumes = false }: VmSettings): boolean {
  const mountsVolume = hasImageVolumes || spec.volumes.some((text) => splitVolume(text).path !== undefined);
  // That also holds for a service of Compose that has given up one volume, and is about to get the next.
  return imageDiskBytes > 0 && spec.rootDisk === "persistent" && !mountsVolume && spec.labels[DATA_LABEL] === undefined;
}

/** The first changed field that only a new root disk can follow. */
export function findRootChange(before: VmSettings, after: VmSettings): VmFieldName | undefined {
  return differingWithImage(before, after).find((name) => costOf(name, before, after) === "new-root-disk");
}

/** The settings that a request changes. @throws BlixardError INVALID_ARGUMENT if there are none, or if one is fixed */
function changedFields({
  spec,
  removedLabels,
  removedVolumes = [],
  removedSecrets = [],
  removedFiles = [],
  removedPrograms = [],
  resetFields = [],
}: VmChanges): ReadonlySet<VmFieldName> {
  const given = vmFieldEntries.flatMap(([name]) => (isAbsent(spec, name) ? [] : name));
  refuseFixedFields(given);
  const removals = [removedLabels, removedVolumes, removedSecrets, removedFiles, removedPrograms, resetFields];
  if ([given, ...removals].flat().length === 0) {
    throw invalid("spec", "there is nothing to change", "Give at least one setting.");
  }
  return new Set(removedLabels.length === 0 ? given : [...given, "labels"]);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function refuseFixedFields(changed: readonly VmFieldName[]): void {
  const fixed = changed.find((name) => !isChangeable(name));
  if (fixed === undefined) return;
  throw invalid(
    `spec.${requestFieldName(fixed)}`,
    `"${vmFields[fixed].title}" is decided when a VM is created`,
    "Create another VM with this setting.",
  );
}

/** @throws BlixardError INVALID_ARGUMENT */
export function applyVmChanges({ spec: before, isNodeLossDefault }: VmSettings, changes: VmChanges): VmSpecValues {
  const { spec, removedLabels } = changes;
  const current = withDefaults(before, changes);
  refuseHoldWithCopies(spec, current.diskCopies);
  const given = [...changedFields(changes)].map((name) => [name, spec[name]] as const);
  const unknown = removedLabels.find((key) => !Object.hasOwn(current.labels, key));
  if (unknown !== undefined) {
    const keys = Object.keys(current.labels).join(", ");
    throw invalid("removedLabels", `the VM has no label "${unknown}"`, `It has ${keys === "" ? "none" : keys}.`);
  }
  const both = removedLabels.find((key) => Object.hasOwn(spec.labels ?? {}, key));
  if (both !== undefined) throw invalid("removedLabels", `label "${both}" is also set`, "Either set it or remove it.");
  const kept = Object.entries(current.labels).filter(([key]) => !removedLabels.includes(key));
  const values = parseVmSpecValues({
    ...current,
    ...(isNodeLossDefault && { onNodeLoss: undefined }),
    ...Object.fromEntries(given),
    credentialMarks: undefined,
    labels: { ...Object.fromEntries(kept), ...spec.labels },
    // A password that becomes a secret must not stay in the store as plain text.
    environment: mergeVariables(current.environment, spec.environment).filter(
      (variable) => !Object.hasOwn(spec.secrets ?? {}, keyOfPair(variable)),
    ),
    secrets: mergeSecrets(current.secrets, changes),
    programs: mergePrograms(current.programs, changes),
    files: mergeFiles(current.files, changes),
    disks: mergeDisks(current.disks, spec.disks),
    volumes: mergeVolumes(current.volumes, changes),
  });
  refuseRestartWithVolumes(values);
  checkSecretReferences({ ...spec, environment: values.environment });
  const after = withoutItemsOfRemoved(before, values);
  // The request's marks are for its own texts, which the result has.
  const requested = { ...after, ...parseCredentialMarks(spec.credentialMarks, "spec.credentialMarks") };
  return { ...after, ...carryMarks(after, before, requested) };
}

/** @throws BlixardError INVALID_ARGUMENT if the VM has no such setting or variable */
function withDefaults(before: VmSpecValues, { resetFields = [] }: VmChanges): VmSpecValues {
  const unused = new Set(resetFields);
  const environment = before.environment.filter((variable) => !unused.delete(`environment.${keyOfPair(variable)}`));
  const defaults = resettableFields
    .filter((name) => unused.delete(requestFieldName(name)))
    .map((name) => [name, vmFields[name].parse(undefined, name)] as const);
  const [unknown] = unused;
  if (unknown === undefined) return { ...before, environment, ...Object.fromEntries(defaults) };
  const hint = "Name a variable that the VM has, or a setting that can change, except the image, disks and volumes.";
  throw invalid("resetFields", `the VM has no ${describe(unknown)} that can be removed`, hint);
}

function mergeSecrets(before: VmSecrets, { spec, removedSecrets = [] }: VmChanges): VmSecrets {
  const kept = new Map(Object.entries(before));
  for (const target of new Set(removedSecrets)) {
    const hint = `It has ${Object.keys(before).join(", ") || "none"}.`;
    if (!kept.delete(target)) throw invalid("removedSecrets", `the VM gets no secret as ${describe(target)}`, hint);
  }
  return { ...Object.fromEntries(kept), ...spec.secrets };
}

function mergePrograms(before: readonly VmProgram[], { spec, removedPrograms = [] }: VmChanges): readonly VmProgram[] {
  const merged = new Map(before.map((program) => [program.name, program]));
  for (const name of new Set(removedPrograms)) {
    const hint = `It has ${before.map((program) => program.name).join(", ") || "none"}.`;
    if (!merged.delete(name)) throw invalid("removedPrograms", `the VM has no further program ${describe(name)}`, hint);
  }
  for (const program of parseVmPrograms(spec.programs, "spec.programs")) merged.set(program.name, program);
  return [...merged.values()];
}

function mergeFiles(before: readonly FileMount[], { spec, removedFiles = [] }: VmChanges): readonly FileMount[] {
  const paths = before.map(({ path }) => path);
  const unknown = removedFiles.find((path) => !paths.includes(path));
  if (unknown !== undefined)
    throw invalid(
      "removedFiles",
      `the VM has no files at ${describe(unknown)}`,
      `It has ${paths.join(", ") || "none"}.`,
    );
  return mergeMounts(
    before.filter(({ path }) => !removedFiles.includes(path)),
    spec.files,
  );
}

function mergeVolumes(before: readonly string[], { spec, removedVolumes = [] }: VmChanges): readonly string[] {
  const named = (volumes: readonly string[]) => Map.groupBy(volumes, (text) => splitVolume(text).name);
  const merged = named(before);
  for (const name of new Set(removedVolumes)) {
    const hint = `It has ${before.length === 0 ? "none" : before.join(", ")}.`;
    if (!merged.delete(name)) throw invalid("removedVolumes", `the VM has no volume ${describe(name)}`, hint);
  }
  return [...new Map([...merged, ...named(parseVmVolumes(spec.volumes, "spec.volumes"))]).values()].flat();
}

function mergeDisks(before: readonly VmDisk[], after: readonly VmDiskInput[] = []): readonly VmDiskInput[] {
  const merged = new Map(before.map((disk) => [disk.name, disk]));
  // A disk that only grows stays where it is mounted.
  for (const disk of parseVmDisks(after, "spec.disks")) merged.set(disk.name, { ...merged.get(disk.name), ...disk });
  return [...merged.values()];
}

/** @throws BlixardError INVALID_ARGUMENT if a disk would lose data */
export function requireKeptDisks(before: readonly VmDisk[], after: readonly VmDisk[]): void {
  for (const { name, sizeBytes, kind } of before) {
    const index = after.findIndex((disk) => disk.name === name);
    const next = after[index];
    if (next === undefined) {
      throw invalid("spec.disks", `the VM has disk "${name}", and disks cannot be removed`, "Keep the disk.");
    }
    if (next.kind !== kind) {
      throw invalid(`spec.disks[${index}].kind`, `disk "${name}" is ${kind}`, "Add another disk, and copy the data.");
    }
    requireGrowth(`spec.disks[${index}].sizeBytes`, sizeBytes, next.sizeBytes);
  }
}

/** @throws BlixardError INVALID_ARGUMENT if a disk would become smaller */
export function requireGrowth(field: string, beforeBytes: number, afterBytes: number): void {
  if (afterBytes >= beforeBytes) return;
  throw invalid(field, "disks cannot shrink", `Use at least ${approximateSize(beforeBytes)}.`);
}

/** `NAME=value` each. @throws BlixardError INVALID_ARGUMENT as `checkVariables` */
export function mergeVariables(before: readonly string[] = [], after: readonly string[] = []): readonly string[] {
  checkVariables(after);
  const byName = [...before, ...after].map((variable) => [keyOfPair(variable), variable] as const);
  return [...new Map(byName).values()];
}

/** Refuses variables that would not reach the program as they are meant. @throws BlixardError INVALID_ARGUMENT */
export function checkVariables(variables: readonly string[]): void {
  const name = findRepeatedKey(variables);
  if (name !== undefined) throw invalid("spec.environment", `"${name}" has two values`, "Give one value for it.");
  checkSecretReferences({ environment: variables });
}
