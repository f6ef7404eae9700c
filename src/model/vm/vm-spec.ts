/**
 * Creates a complete, validated `VmSpec` from the partial spec of a request.
 *
 * The API and tests convert their own format to `VmSpecInput` (absent, zero and empty mean the default, as in proto3)
 * and call `parseVmSpec`. It accepts any value, and returns a spec within the limits or throws a BlixardError
 * INVALID_ARGUMENT with the field's JSON path. `vm-fields.ts` declares the fields; this file has the rules between
 * them.
 */
import { withoutContent } from "./vm-files.ts";
import { formatSize } from "#base/quantity.ts";
import { checkLivenessSettings } from "../liveness/liveness.ts";
import { describe, invalid, keyOfPair } from "../names.ts";
import { containerFieldNames } from "./container-fields.ts";
import { parseSecretMode } from "./container-options.ts";
import type { VmSpec } from "./vm.ts";
import { MAXIMUM_DISKS, type VmDiskInput, namedVolumes, splitVolume } from "./vm-disk.ts";
import { requestFieldName, vmFieldEntries, type VmFieldName, vmFields, type VmSpecValues } from "./vm-fields.ts";
import { publishedPortOf, type VmNetworkInput } from "./vm-network.ts";
import { splitProgram, splitTarget } from "../program-names.ts";
import { checkStartOrder, checkProgramMounts } from "./vm-programs.ts";
import { parseCredentialMarks, type WithMarks } from "../secret/credential-marks.ts";
import { checkSecretReferences, hasSecrets, namesSecret } from "../secret/vm-secrets.ts";
import { completeInnerSpec } from "./inner-vm.ts";

/** One command creates at most this many equal VMs with numbered names. */
export const MAXIMUM_COUNT = 1000;

interface PartInputs {
  readonly network: VmNetworkInput;
  readonly disks: readonly VmDiskInput[];
  readonly programs: readonly object[];
}

export type VmSpecInput = {
  readonly [Name in VmFieldName]?: Name extends keyof PartInputs ? PartInputs[Name] | undefined : InputOf<Name>;
} & WithMarks;
type InputOf<Name extends VmFieldName> = Loose<VmSpecValues[Name]> | undefined;
/** Enum values are plain strings here, and are validated. */
type Loose<Value> = Value extends string ? string : Value extends number ? number | bigint : Value;

/**
 * As in proto3, absent, zero and empty are the same. But for a flag without a fixed default, "no" is a choice, and so
 * is 0 for a limit.
 */
export function isAbsent(input: VmSpecInput, name: VmFieldName): boolean {
  const value = input[name];
  const field = vmFields[name];
  if (field.kind === "limit" || (field.kind === "duration" && field.isRemovable === true)) return value === undefined;
  if (typeof value === "object" && value !== null) return Object.keys(value).length === 0;
  if (value === false) return field.kind !== "flag" || field.default !== undefined;
  return value === undefined || value === "" || value === 0 || value === 0n;
}

/**
 * Parses the spec of a VM whose image has no disk.
 * @param field path of the spec in the request, for errors
 * @throws BlixardError INVALID_ARGUMENT
 */
export function parseVmSpec(input: VmSpecInput, field = "spec"): VmSpec {
  return completeVmSpec(parseVmSpecValues(input, field), { imageHasDisk: false }, field);
}

/** Validates each field separately. @throws BlixardError INVALID_ARGUMENT */
export function parseVmSpecValues(input: VmSpecInput, field = "spec"): VmSpecValues {
  if (typeof input !== "object" || input === null || Array.isArray(input)) {
    throw invalid(field, `${describe(input)} is not an object`, "Give its fields.");
  }
  const values = Object.fromEntries(
    vmFieldEntries.map(([name, { parse }]) => [name, parse(input[name], `${field}.${requestFieldName(name)}`)]),
  );
  // The table determines both the type and the properties.
  return { ...(values as VmSpecValues), ...parseCredentialMarks(input.credentialMarks, `${field}.credentialMarks`) };
}

interface SpecContext {
  readonly imageHasDisk: boolean;
  /** Default: true. */
  readonly imageHasKernel?: boolean;
  /** Default: true. */
  readonly isContainerImage?: boolean;
  /** Default: true. */
  readonly supportsPrograms?: boolean;
  /** The image needs this much memory. Default: 0. */
  readonly minimumMemoryBytes?: number;
}

/**
 * Applies the rules between fields and fills in dependent defaults.
 * @throws BlixardError INVALID_ARGUMENT if the VM could lose data without the user's consent
 */
export function completeVmSpec(given: VmSpecValues, context: SpecContext, field = "spec"): VmSpec {
  const values = completeInnerSpec(given, field);
  requireReachablePort(values, field);
  checkLivenessSettings(values, field);
  if (values.readyCommand !== "" && values.guestAgent === false) {
    throw invalid(`${field}.readyCommand`, "only Blixard's guest agent runs the command", "Leave out `guestAgent`.");
  }
  if (hasSecrets(values) && values.guestAgent === false) {
    throw invalid(`${field}.secrets`, "only Blixard's guest agent can receive secrets", "Leave out `guestAgent`.");
  }
  if (values.machine === "microvm" && context.imageHasKernel === false) {
    throw invalid(
      `${field}.machine`,
      `a microvm has no firmware that starts the disk of image "${values.image}"`,
      'Use "q35", or leave it out.',
    );
  }
  const { minimumMemoryBytes = 0 } = context;
  if (values.memoryBytes < minimumMemoryBytes) {
    throw invalid(
      `${field}.memoryBytes`,
      `image "${values.image}" cannot boot with ${formatSize(values.memoryBytes)} of memory`,
      `Give the VM at least ${formatSize(minimumMemoryBytes)}.`,
    );
  }
  if (context.isContainerImage === false) refuseContainerSettings(values, field);
  else if (context.supportsPrograms === false) refuseNewerSettings(values, field);
  checkSecretModes(values, field);
  if (values.shmSizeBytes > values.memoryBytes) {
    throw invalid(
      `${field}.shmSizeBytes`,
      `/dev/shm is part of the VM's ${formatSize(values.memoryBytes)} of memory, so it cannot have ${formatSize(values.shmSizeBytes)}`,
      "Give the VM more memory, or use a smaller size.",
    );
  }
  checkDisksAndVolumes(values, context, field);
  checkPrograms(values, field);
  const spec = decideVmSpec({ ...values, guestAgent: guestAgentOf(values) }, context);
  if (spec.diskCopies > 1) requireCopyableDisks(values, spec, context, field);
  const kept = keptDisk(spec, context);
  if (spec.onNodeLoss === "hold" || kept === undefined || spec.acceptDiskLoss) return spec;
  throw invalid(
    `${field}.onNodeLoss`,
    `restarting elsewhere would lose the content of disk "${kept}"`,
    `Use "hold"${kept === ROOT ? ", choose an ephemeral root disk," : ""} or set accept_disk_loss to say that the loss is accepted.`,
  );
}

function checkPrograms(values: VmSpecValues, field: string): void {
  const { programs, disks, volumes } = values;
  for (const [index, program] of [values, ...programs].entries()) {
    if (program.entrypoint.length === 0 || programOf(program).length > 0) continue;
    const path = index === 0 ? field : `${field}.programs[${index - 1}]`;
    throw invalid(`${path}.entrypoint`, "it is empty, and there is no command", "Give the command after `--`.");
  }
  for (const program of programs) checkSecretReferences(program);
  checkStartOrder(values, programs, field);
  checkProgramMounts(programs, [...disks, ...namedVolumes(volumes)], field);
  const targets = [...Object.keys(values.secrets), ...values.environment.filter(namesSecret).map(keyOfPair)];
  for (const [key, texts] of Object.entries({ secrets: targets, files: values.files.map(({ path }) => path) })) {
    const stray = texts.find((text) => splitProgram(values, text).item !== splitTarget(text).target);
    if (stray === undefined) continue;
    const hint = "Add the program, or leave out its name and the colon.";
    throw invalid(`${field}.${key}`, `${describe(stray)} is for a program that the VM does not have`, hint);
  }
}

function checkDisksAndVolumes(values: VmSpecValues, { isContainerImage }: SpecContext, field: string): void {
  const { disks, volumes, image } = values;
  const all = [...disks, ...volumes.map(splitVolume)];
  const count = disks.length + namedVolumes(volumes).length;
  if (count > MAXIMUM_DISKS)
    throw invalid(`${field}.volumes`, `${count} disks and volumes are too many`, `Use at most ${MAXIMUM_DISKS}.`);
  for (const [index, { name, path }] of all.entries()) {
    const own = `${field}.${index < disks.length ? "disks" : "volumes"}`;
    const earlier = all.slice(0, index);
    if (index >= disks.length && disks.some((other) => other.name === name)) {
      throw invalid(own, `the VM has a disk named "${name}", too`, "Give the disk another name.");
    }
    if (path === undefined) continue;
    if (isContainerImage === false) {
      const hint = "Leave out the path. Then format and mount the disk in the guest.";
      throw invalid(own, `"${image}" is not a container image, so nothing would mount ${name} at ${path}`, hint);
    }
    if (earlier.some((other) => other.path === path)) {
      throw invalid(own, `two disks have the path ${path}`, "Give every disk its own path.");
    }
    if (values.files.some((mount) => mount.path === path)) {
      throw invalid(`${field}.files`, `the files would hide ${name} at ${path}`, "Mount each file inside that folder.");
    }
  }
}

/**
 * A complete spec without other persistent disks has "restart" by default, so this checks only what a user has chosen.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function refuseRestartWithVolumes({ volumes, acceptDiskLoss, onNodeLoss }: VmSpecValues): void {
  if (volumes.length > 0 && (acceptDiskLoss || onNodeLoss === "restart")) {
    throw invalid(
      "spec.onNodeLoss",
      "a VM with a volume only starts where its data is",
      "Leave out `onNodeLoss` and `acceptDiskLoss`. With a volume that has two copies, the VM survives the loss of its node.",
    );
  }
}

/** Only the agent can run a ready command. */
export function guestAgentOf({ guestAgent, readyCommand }: VmSpecValues): boolean | undefined {
  return guestAgent ?? (readyCommand === "" ? undefined : true);
}

/** With copies, a VM never starts elsewhere without its data, so settings that allow this contradict them. */
function requireCopyableDisks(values: VmSpecValues, spec: VmSpec, { imageHasDisk }: SpecContext, field: string): void {
  const refuse = (problem: string, hint: string): never => {
    throw invalid(`${field}.diskCopies`, problem, hint);
  };
  // A stored spec says this without its image.
  const hasRoot = imageHasDisk || values.rootDisk === "persistent";
  if (!hasRoot && spec.disks.length === 0) {
    refuse(
      "the VM has no disk that could be copied",
      "Add a persistent disk, or leave this out. Volumes have their own copies.",
    );
  }
  const isRootEphemeral = imageHasDisk && spec.rootDisk === "ephemeral";
  const ephemeral = isRootEphemeral ? ROOT : spec.disks.find(({ kind }) => kind === "ephemeral")?.name;
  if (ephemeral !== undefined) {
    refuse(`disk "${ephemeral}" is ephemeral, and only persistent disks are copied`, "Make all disks persistent.");
  }
  if (values.acceptDiskLoss || values.onNodeLoss === "restart") {
    refuse(
      "a VM with two copies of its disks only starts where its data is",
      "Leave out `onNodeLoss` and `acceptDiskLoss`. If its node is lost, the VM starts on the node with the copy.",
    );
  }
}

/** Returns what a VM with its own entrypoint runs. As in Docker, an empty entrypoint leaves only the command. */
export function programOf({ entrypoint, command }: Pick<VmSpecValues, "entrypoint" | "command">): readonly string[] {
  return [...(entrypoint[0] === "" ? entrypoint.slice(1) : entrypoint), ...command];
}

/**
 * A stored spec with two copies has "hold" too, so this checks only what a request says.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function refuseHoldWithCopies({ onNodeLoss }: VmSpecInput, diskCopies: number): void {
  if (onNodeLoss !== "hold" || diskCopies === 1) return;
  throw invalid(
    "spec.onNodeLoss",
    "a VM with two copies of its disks does not wait for its node: it starts on the node with the copy",
    "Leave out `onNodeLoss`, or use a VM with one copy.",
  );
}

const newerFieldNames = [...containerFieldNames, "programs", "runsIn"] as const;

function refuseContainerSettings(values: VmSpecValues, field: string): void {
  const given = (["environment", "entrypoint", "command", "user", "shmSizeBytes", ...newerFieldNames] as const).find(
    (name) => !isAbsent(values, name),
  );
  if (given === undefined) return;
  throw invalid(
    `${field}.${given}`,
    `"${values.image}" is not a container image, and only those have this setting`,
    "Configure the guest with --user-data, or run programs there with `blixard vm exec`.",
  );
}

/** An image keeps the first process of the Blixard that imported it, and that would ignore these settings. */
function refuseNewerSettings(values: VmSpecValues, field: string): void {
  const given = newerFieldNames.find((name) => !isAbsent(values, name));
  if (given === undefined) return;
  throw invalid(
    `${field}.${given}`,
    `image "${values.image}" was imported by Blixard 0.1, whose guests do not have this setting`,
    "Import the image again with this version of the command.",
  );
}

/** A template has the modes, but not yet the secrets. */
function checkSecretModes(values: VmSpecValues, field: string): void {
  const paths = hasSecrets(values) ? values.secretModes.flatMap((text) => parseSecretMode(text).path ?? []) : [];
  const unknown = paths.find(
    (path) => !Object.keys(values.secrets).some((text) => splitProgram(values, text).item === path),
  );
  if (unknown === undefined) return;
  throw invalid(`${field}.secretModes`, `no secret is mounted at ${unknown}`, "Use a path that `secrets` has.");
}

/** The node knows a guest's address only in a private network. Elsewhere, it connects to the ready port as others do. */
function requireReachablePort({ readyPort, network }: VmSpecValues, field: string): void {
  if (readyPort === 0 || network.kind === "private" || publishedPortOf(network, readyPort) !== undefined) return;
  throw invalid(
    `${field}.readyPort`,
    `port ${readyPort} of the guest is not published, so the node cannot see whether it accepts connections`,
    `Publish it with \`--publish ${readyPort}\`, or put the VM in a private network.`,
  );
}

/** Does not validate, so that it also accepts stored specs. */
export function decideVmSpec(values: VmSpecValues, context: SpecContext): VmSpec {
  const rootDisk = values.rootDisk ?? (context.imageHasDisk ? "persistent" : "ephemeral");
  const kept = keptDisk({ ...values, rootDisk }, context);
  return {
    ...values,
    rootDisk,
    onNodeLoss:
      values.onNodeLoss ??
      ((kept === undefined && values.diskCopies === 1) || values.acceptDiskLoss ? "restart" : "hold"),
  };
}

/** `withoutSecrets` removes these fields. */
export const secretFields: readonly VmFieldName[] = ["userData", "environment", "files"];

/** Removes what may contain passwords. Viewers can read replies, and some records outlive the VM. */
export function withoutSecrets(spec: VmSpec): VmSpec {
  return { ...spec, userData: "", environment: [], files: spec.files.map(withoutContent) };
}

const ROOT = "root";

/**
 * Returns a disk that stays on its node, so that the VM must wait for the node.
 * @param context if it is missing, as for stored specs, `rootDisk` alone decides about the root disk
 */
export function keptDisk(
  { rootDisk, disks }: Pick<VmSpecValues, "rootDisk" | "disks">,
  { imageHasDisk }: Pick<SpecContext, "imageHasDisk"> = { imageHasDisk: true },
): string | undefined {
  if (imageHasDisk && rootDisk === "persistent") return ROOT;
  return disks.find((disk) => disk.kind === "persistent")?.name;
}
