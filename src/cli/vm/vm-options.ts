/** Options of `vm create` for the VM's spec, derived from the table of its fields. */
import { formatSize } from "#base/quantity.ts";
import type { Environment } from "#config/paths.ts";
import { parseEgressRanges } from "#model/vm/egress-ranges.ts";
import { diskSizeLimits } from "#model/vm/vm-disk.ts";
import { describeField, type LimitField, limitRange, parseLimit } from "#model/vm/vm-field-kinds.ts";
import { plainFieldName, type VmField, vmFieldEntries, type VmFieldName, vmFields } from "#model/vm/vm-fields.ts";
import { isChangeable } from "#model/vm/vm-update.ts";
import {
  anyText,
  converted,
  flag,
  option,
  type OptionDefinition,
  type Options,
  type OptionValues,
  repeated,
  repeatedByKey,
  textOption,
} from "../command.ts";
import type { CommandContext } from "../context.ts";
import { ENV_FILE_SUMMARY, withEnvFiles } from "./env-file.ts";
import { describeWithoutDefault, fieldOption, nonEmpty, requireWithin } from "../field-options.ts";
import { markCredentials } from "./mark-credentials.ts";
import { usageError } from "../usage-error.ts";
import { labelOption, pairsOption, variableOf } from "../values.ts";
import { PROGRAM_SYNTAX, type ProgramWords, readProgram } from "./program-option.ts";
import { type NetworkDraft, type VmDraft, withPrograms } from "./vm-draft.ts";
import { withFittingMounts } from "#model/vm/vm-files.ts";
import { MOUNT_FORM, readMount } from "./read-mount.ts";
import { sendMounts } from "./send-mounts.ts";
import { excessOfPorts, parseDisk, parsePublishedPorts, readInputFile, readSshKeys } from "./vm-input.ts";
import { programFieldNames } from "#model/vm/vm-programs.ts";

const extras: Partial<Record<VmFieldName, Pick<OptionDefinition, "complete" | "mayBeEmpty">>> = {
  image: { complete: "image" },
  volumes: { complete: { kind: "volume" } },
  // As in `docker run`, an empty entrypoint removes that of the image.
  entrypoint: { mayBeEmpty: true },
};

type Describe = typeof describeField;

function networkOptions(describe: Describe) {
  const network = describe({
    summary: "Network of the guest: the name of a private network, none, user or bridge=NAME",
    otherwise: "none, or user when ports are published or egress is allowed",
  });
  const macAddress = describe({ summary: "MAC address on the bridge", otherwise: "derived from the VM's ID" });
  return {
    network: option("NETWORK", network, networkOf, { values: ["none", "user", "bridge="] }),
    publish: repeated(
      "HOST:GUEST",
      "Forward a host port to the guest: [[ADDRESS:]HOST:]GUEST[/udp], also ranges. The node chooses a free port for host port 0.",
      portsOf,
      { short: "p" },
    ),
    egress: flag("Allow outgoing connections to public addresses. Of the nodes, only routes are reachable."),
    egressRange: repeated(
      "CIDR",
      "Allow egress, also to this private range, or with none to no private range. A range needs the right private-ranges.",
      (text) => (text === "none" ? [] : parseEgressRanges([text], "egressRange")),
    ),
    address: textOption(
      "ADDRESS",
      describe({ summary: "Fixed address in the private network, or auto", otherwise: "auto" }),
    ),
    macAddress: textOption("MAC", macAddress),
  };
}

function networkDraftOf(values: Partial<OptionValues<ReturnType<typeof networkOptions>>>): NetworkDraft {
  const { network, publish = [], egress, egressRange = [], address, macAddress } = values;
  // "none" gives an empty list, which replaces the earlier one.
  const egressRanges = nonEmpty(egressRange)?.flat();
  return {
    ...network,
    ports: nonEmpty(publish.flat()),
    egress: egress || undefined,
    egressRanges,
    address,
    macAddress,
  };
}

const envFileOption = repeated("FILE", `${ENV_FILE_SUMMARY}. --env overrides them.`, anyText, { complete: "file" });

/** Argument for the field `command`. */
export const containerCommand = {
  description: "Command for a container image, after `--`. It replaces the image's own command.",
  optional: true,
  variadic: true,
  forGuest: true,
  afterDashes: true,
} as const;

export const vmSpecOptions: Options = Object.fromEntries(vmFieldEntries.flatMap(([name]) => optionsOfField(name)));

export const changeableSpecOptions: Options = Object.fromEntries(
  vmFieldEntries.flatMap(([name]) => (isChangeable(name) ? optionsOfField(name, describeWithoutDefault) : [])),
);

/** Most fields have one option. The network and the environment have several, and the command is an argument. */
export function optionsOfField(name: VmFieldName, describe = describeField): [string, OptionDefinition][] {
  const field: VmField = vmFields[name];
  if (field.kind === "network") return Object.entries(networkOptions(describe));
  if (name === "command") return [];
  const own: [string, OptionDefinition] = [propertyOf(name), optionOf(name, field, describe(field))];
  return name === "environment" ? [own, ["envFile", envFileOption]] : [own];
}

function propertyOf(name: VmFieldName): string {
  const field: VmField = vmFields[name];
  return "option" in field ? field.option : plainFieldName(name);
}

/**
 * @param values of the options above and `command`, from the command line
 * @param own variables of the caller
 */
export function vmDraftFromOptions(values: Readonly<Record<string, unknown>>, own: Environment): VmDraft {
  const given = vmFieldEntries.map(([name]) => {
    const value = values[propertyOf(name)];
    // One value of a repeated option may give several items, as a file with keys does.
    return [name, Array.isArray(value) ? nonEmpty(value.flat()) : value] as const;
  });
  const draft: VmDraft = Object.fromEntries(given);
  const environment = draft.environment?.flatMap((variable) => withOwnValue(variable, own));
  const words = (values["program"] ?? []) as readonly ProgramWords[];
  const programs = words.map((program) => ({ ...vmDraftFromOptions(program.values, own), name: program.name }));
  return withPrograms({ ...draft, environment, network: networkDraftOf(values) }, programs);
}

/** Unlike `vmDraftFromOptions`, it also reads the files of variables, and sends mounted files. @throws BlixardError USAGE; as `sendMounts` */
export async function readVmDraft(
  values: Readonly<Record<string, unknown>>,
  context: CommandContext,
): Promise<VmDraft> {
  const { io, printer } = context;
  const draft = withFittingMounts(vmDraftFromOptions(values, io.environment));
  const warnings: string[] = [];
  const reading = { directory: ".", environment: io.environment, warn: (text: string) => void warnings.push(text) };
  const environment = withEnvFiles(draft.environment ?? [], (values["envFile"] ?? []) as readonly string[], reading);
  await printer.warn(...warnings);
  await sendMounts(context, draft.files);
  // An env file can put the caller's variables inside its own.
  const fromFiles = { environment: environment.slice(draft.environment?.length ?? 0) };
  const marks = markCredentials(fromFiles, { environment: io.environment, written: new Map(), expand: (text) => text });
  return { ...draft, environment: nonEmpty(environment), ...marks };
}

/** As in `docker run`, a name alone stands for the caller's variable, if there is one. */
function withOwnValue(variable: string, own: Environment): readonly string[] {
  if (variable.includes("=")) return [variable];
  const value = own[variable];
  if (value !== undefined) return [`${variable}=${value}`];
  // As in Docker, a variable that is not set is left out. But no shell has one such as `.env` or `PORT:80`.
  return /^[A-Z_]\w*$/i.test(variable)
    ? []
    : usageError("--env: a variable has no `=`", "Write NAME=VALUE, once for each variable.");
}

function optionOf(name: VmFieldName, field: Exclude<VmField, { kind: "network" }>, help: string): OptionDefinition {
  const placeholder = "placeholder" in field ? field.placeholder : undefined;
  const hints = "short" in field ? { short: field.short } : {};
  switch (field.kind) {
    case "limit":
      return option(placeholder ?? "N", help, (text) => limitOf(field, text));
    case "labels":
      return labelOption(help);
    case "secrets":
      return pairsOption("VARIABLE|PATH=SECRET", help);
    case "files":
      return repeated(MOUNT_FORM, help, readMount, { complete: "file" });
    case "keys":
      return repeated("FILE|KEY", help, readSshKeys, { complete: "file" });
    case "document":
      return option(placeholder ?? "FILE", help, readInputFile, { complete: "file" });
    case "programs":
      return programOption(help);
    case "disks":
      return repeated("SPEC", `${help} Write name=NAME,size=SIZE[,persistent][,path=PATH].`, diskOf);
    default:
      if ("isSwitch" in field) return converted(flag(`${field.summary}.`), (isGiven) => isGiven || undefined);
      if (name === "environment") return repeatedByKey(placeholder ?? "", help, variableOf, hints);
      return { ...fieldOption(field, help), ...extras[name] };
  }
}

function programOption(help: string): OptionDefinition {
  const names = [...programFieldNames, "environment", "secrets", "files"] as const;
  const options = Object.fromEntries(
    names.flatMap((name) => optionsOfField(name)).filter(([key]) => key !== "envFile"),
  );
  return repeated(PROGRAM_SYNTAX, `${help} It takes a container's options, such as --image and --env.`, (text) =>
    readProgram(text, options),
  );
}

function limitOf(field: LimitField, text: string): number {
  return parseLimit(field, text) ?? usageError(`"${text}" is not a valid limit`, `Use ${limitRange(field)}, or none.`);
}

/** @throws BlixardError USAGE */
export function networkOf(text: string): NetworkDraft {
  if (text === "none" || text === "user") return { kind: text };
  const bridge = /^bridge=(.+)$/.exec(text)?.[1];
  if (bridge !== undefined) return { kind: "bridge", bridge };
  return text !== "bridge" && /^[a-z][a-z0-9-]*$/.test(text)
    ? { kind: "private", network: text }
    : usageError(`"${text}" is not a network`, "Use the name of a private network, none, user or bridge=NAME.");
}

export function portsOf(text: string) {
  const ports = parsePublishedPorts(text);
  const excess = excessOfPorts(ports ?? []);
  if (excess !== undefined)
    usageError(`"${text}" ${excess}`, "With `--network bridge=NAME`, the VM has its own address with all ports.");
  if (ports !== undefined) return ports;
  if (text.includes("[") || text.includes("::"))
    usageError(`"${text}" has an IPv6 address`, "Publish the port at an IPv4 address of the host.");
  return usageError(
    `"${text}" is not a port to publish`,
    "Write [[ADDRESS:]HOST:]GUEST[/udp], such as 8080:80 or 8000-8010:8000-8010.",
  );
}

function diskOf(text: string) {
  const disk =
    parseDisk(text) ?? usageError(`"${text}" is not a disk`, "Write name=NAME,size=SIZE[,persistent][,path=PATH].");
  const size = text.split(",").find((part) => part.startsWith("size=")) ?? text;
  requireWithin(diskSizeLimits, disk.sizeBytes, size, formatSize);
  return disk;
}
