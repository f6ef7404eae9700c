/** A VM's spec from options or a file, and how to combine both. Pure. */
import type { VmSpec } from "#model/vm/vm.ts";
import { vmFieldEntries, type VmFieldName } from "#model/vm/vm-fields.ts";
import { mergeMounts } from "#model/vm/vm-files.ts";
import { mergeVariables } from "#model/vm/vm-update.ts";
import type { PublishedPort, VmNetwork } from "#model/vm/vm-network.ts";
import { usageError } from "../usage-error.ts";
import { forProgram } from "#model/program-names.ts";
import { carryMarks, type WithMarks } from "#model/secret/credential-marks.ts";
import { parseVmPrograms } from "#model/vm/vm-programs.ts";

export interface NetworkDraft {
  readonly kind?: VmNetwork["kind"] | undefined;
  readonly ports?: readonly PublishedPort[] | undefined;
  readonly egress?: boolean | undefined;
  readonly egressRanges?: readonly string[] | undefined;
  readonly bridge?: string | undefined;
  readonly macAddress?: string | undefined;
  /** Name of a private network. */
  readonly network?: string | undefined;
  /** An address in that network, or "auto". */
  readonly address?: string | undefined;
}

/** Undefined: not given. */
export type VmDraft = {
  readonly [Name in VmFieldName]?: (Name extends "network" ? NetworkDraft : VmSpec[Name]) | undefined;
} & WithMarks;

/** Moves the variables and secrets of the programs into the lists of the VM. @throws BlixardError INVALID_ARGUMENT */
export function withPrograms(draft: VmDraft, programs: readonly (VmDraft & { readonly name: string })[]): VmDraft {
  if (programs.length === 0) return draft;
  const variables = programs.flatMap(({ name, environment = [] }) => environment.map((text) => forProgram(name, text)));
  const secrets = programs.flatMap(({ name, secrets: own = {} }) =>
    Object.entries(own).map(([target, secret]) => [forProgram(name, target), secret] as const),
  );
  const files = programs.flatMap(({ name, files: own = [] }) =>
    own.map((mount) => ({ ...mount, path: forProgram(name, mount.path) })),
  );
  return {
    ...draft,
    ...(files.length > 0 && { files: [...(draft.files ?? []), ...files] }),
    programs: parseVmPrograms(programs, "spec.programs"),
    environment: [...(draft.environment ?? []), ...variables],
    secrets: { ...draft.secrets, ...Object.fromEntries(secrets) },
  };
}

/**
 * Options override the file, and a template its image. Labels, variables, secrets and files are merged; disks and ports are
 * replaced.
 * @throws BlixardError USAGE if settings contradict each other
 */
export function mergeVmDrafts(options: VmDraft, file: VmDraft, template?: string): Partial<VmSpec> {
  if (template !== undefined && options.image !== undefined)
    usageError("a VM has either an image or a template", "Leave out --image: the template has everything.");
  const merged = Object.fromEntries(vmFieldEntries.map(([name]) => [name, options[name] ?? file[name]]));
  if (template !== undefined) delete merged["image"];
  else if (merged["image"] === undefined)
    usageError("the VM needs an image", "Give one with --image; `blixard image list` shows them.");
  const network = mergeNetworks(options.network ?? {}, file.network ?? {});
  const spec = {
    ...merged,
    labels: { ...file.labels, ...options.labels },
    secrets: { ...file.secrets, ...options.secrets },
    files: mergeMounts(file.files, options.files),
    environment: mergeVariables(mergeVariables([], file.environment), options.environment),
    ...(network && { network }),
  };
  return { ...spec, ...carryMarks(spec, file, options) };
}

/**
 * Another kind of network, or another private network, replaces everything.
 * @throws BlixardError USAGE if settings contradict each other
 */
export function mergeNetworks(options: NetworkDraft, before: NetworkDraft): VmNetwork | undefined {
  const isOther = options.kind !== undefined && (options.kind !== kindOf(before) || options.network !== before.network);
  const merged = { ...(isOther || before.kind === "none" ? {} : before), ...withoutAbsent(options) };
  const { ports = [], egressRanges = [], bridge, macAddress, network = "", address = "auto" } = merged;
  const egress = merged.egress === true || egressRanges.length > 0;
  const kind = kindOf({ ...merged, egress }) ?? before.kind;
  if (macAddress !== undefined && kind !== "bridge")
    usageError("a MAC address needs the network bridge", "Write --network bridge=br0.");
  if (address !== "auto" && kind !== "private")
    usageError("a fixed address needs a private network", "Name the network, too: --network NAME.");
  if (kind === undefined) return undefined;
  if (kind === "private" && egress)
    usageError("egress is a setting of the private network", `Run \`blixard network update ${network} --egress\`.`);
  if (kind === "private")
    return { kind, network, ...(address !== "auto" && { address }), ...(ports.length > 0 && { ports }) };
  if (kind !== "user" && (ports.length > 0 || egress))
    usageError(`published ports and egress need the network user or a private one, not ${kind}`);
  if (kind === "bridge") {
    if (bridge === undefined)
      return usageError("the network bridge needs the name of a bridge", "Write --network bridge=br0.");
    return { kind, bridge, macAddress };
  }
  return kind === "none" ? { kind } : { kind, ports, egress, ...(egressRanges.length > 0 && { egressRanges }) };
}

export function withoutAbsent<T extends object>(values: T): Partial<T> {
  return Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined)) as Partial<T>;
}

function kindOf({ kind, ports = [], egress = false, bridge }: NetworkDraft): VmNetwork["kind"] | undefined {
  if (kind !== undefined) return kind;
  if (bridge !== undefined) return "bridge";
  return ports.length > 0 || egress ? "user" : undefined;
}
