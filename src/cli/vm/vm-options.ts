/** Options of `vm create` for the VM's spec, derived from the table of its fields. */
import { plainFieldName, type VmField, vmFieldEntries, type VmFieldName } from "#model/vm/vm-fields.ts";
import { formatSize } from "#base/quantity.ts";
import { describeField, type LimitField, limitRange, parseLimit } from "#model/vm/vm-field-kinds.ts";
import { diskSizeLimits } from "#model/vm/vm-disk.ts";
import { MAXIMUM_PUBLISHED_PORTS } from "#model/vm/vm-network.ts";
import { isChangeable } from "#model/vm/vm-update.ts";
import { anyText, flag, option, type Options, repeated, repeatedByKey } from "../command.ts";
import { usageError } from "../usage-error.ts";
import { type KeyValue, keyValue, recordOf } from "../values.ts";
import type { NetworkDraft, VmDraft } from "./vm-draft.ts";
import { parseDisk, parsePublishedPorts, readSshKeys, readInputFile } from "./vm-input.ts";
import { fieldOption, requireWithin, withoutDefault } from "../field-options.ts";
import { parseEgressRanges } from "#model/vm/egress-ranges.ts";

/** The options for one field, and how to convert them. */
interface FieldOptions {
  readonly options: Options;
  /** Undefined: not given. */
  read(values: Readonly<Record<string, unknown>>): unknown;
}

const networkOptions: FieldOptions = {
  options: {
    network: option(
      "NETWORK",
      "Network of the guest: the name of a private network, none, user or bridge=NAME (default: none, or user when ports are published or egress is allowed).",
      networkOf,
      { values: ["none", "user", "bridge="] },
    ),
    publish: repeated(
      "HOST:GUEST",
      "Forward a host port to the guest: [[ADDRESS:]HOST:]GUEST[/udp], also ranges. The node chooses a free port for host port 0.",
      portsOf,
      { short: "p" },
    ),
    egress: flag("Allow outgoing connections to public addresses. The nodes stay unreachable."),
    egressRange: repeated(
      "CIDR",
      "Allow egress, also to this private range, or with none to no private range. A range needs the right private-ranges.",
      (text) => (text === "none" ? [] : parseEgressRanges([text], "egressRange")),
    ),
    macAddress: option("MAC", "MAC address on the bridge (default: derived from the VM's ID).", anyText),
  },
  read: ({ network, publish, egress, egressRange, macAddress }): NetworkDraft => ({
    ...(network as NetworkDraft | undefined),
    ports: nonEmpty((publish as readonly unknown[] | undefined)?.flat()) as NetworkDraft["ports"],
    egress: egress === true || undefined,
    // "none" gives an empty list, which replaces the earlier one.
    egressRanges: (nonEmpty(egressRange) as readonly string[][] | undefined)?.flat(),
    macAddress: macAddress as string | undefined,
  }),
};

/** Argument for the field `command`. */
export const containerCommand = {
  description: "Command for a container image, after `--`. It replaces the image's own command.",
  optional: true,
  variadic: true,
  forGuest: true,
  afterDashes: true,
} as const;
const commandWords: FieldOptions = { options: {}, read: ({ command }) => nonEmpty(command) };

export const fieldOptions: readonly (readonly [VmFieldName, FieldOptions])[] = vmFieldEntries.map(([name, field]) => [
  name,
  field.kind === "network" ? networkOptions : name === "command" ? commandWords : optionsOf(name, field),
]);

export const vmSpecOptions: Options = Object.assign({}, ...fieldOptions.map(([, { options }]) => options));

export const changeableSpecOptions: Options = Object.fromEntries(
  fieldOptions
    .filter(([name]) => isChangeable(name))
    .flatMap(([, { options }]) => Object.entries(options))
    .map(([name, each]) => [name, withoutDefault(each)]),
);

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * @param values of the options above and `command`, from the command line
 * @param own variables of the caller
 */
export function vmDraftFromOptions(values: Readonly<Record<string, unknown>>, own: Environment): VmDraft {
  const draft: VmDraft = Object.fromEntries(fieldOptions.map(([name, { read }]) => [name, read(values)]));
  return { ...draft, environment: draft.environment?.flatMap((variable) => withOwnValue(variable, own)) };
}

/** As in `docker run`, a name alone stands for the caller's variable, if there is one. */
function withOwnValue(variable: string, own: Environment): readonly string[] {
  if (variable.includes("=")) return [variable];
  const value = own[variable];
  return value === undefined ? [] : [`${variable}=${value}`];
}

function optionsOf(name: VmFieldName, field: Exclude<VmField, { readonly kind: "network" }>): FieldOptions {
  const property = "option" in field ? field.option : plainFieldName(name);
  const description = describeField(field);
  const placeholder = "placeholder" in field ? field.placeholder : undefined;
  const hints = "short" in field ? { short: field.short } : {};
  const single = (definition: Options[string]): FieldOptions => ({
    // As in `docker run`, an empty entrypoint removes that of the image.
    options: { [property]: name === "entrypoint" ? { ...definition, mayBeEmpty: true } : definition },
    read: (values) => values[property],
  });
  switch (field.kind) {
    case "text":
      return single({ ...fieldOption(field), ...(name === "image" && { complete: "image" as const }) });
    case "limit":
      return single(option(placeholder ?? "N", description, (text) => limitOf(field, text)));
    case "labels":
      return {
        ...single(repeatedByKey("KEY=VALUE", description, keyValue, { short: "l" })),
        read: (values) => recordOf((values[property] ?? []) as readonly KeyValue[]),
      };
    case "keys":
      return {
        ...single(repeated("FILE|KEY", description, readSshKeys, { complete: "file" })),
        read: (values) => nonEmpty(((values[property] ?? []) as readonly (readonly string[])[]).flat()),
      };
    case "document":
      return single(option(placeholder ?? "FILE", description, readInputFile, { complete: "file" }));
    case "disks":
      return {
        ...single(repeated("SPEC", `${description} Write name=NAME,size=SIZE[,persistent][,path=PATH].`, diskOf)),
        read: (values) => nonEmpty(values[property]),
      };
    default:
      if (name === "protect")
        return { ...single(flag(`${field.summary}.`)), read: ({ protect }) => protect === true || undefined };
      if (name === "volumes") return single({ ...fieldOption(field), complete: { kind: "volume" } });
      if (name !== "environment") return single(fieldOption(field));
      return {
        ...single(repeatedByKey(placeholder ?? "", description, anyText, hints)),
        read: (values) => nonEmpty(values[property]),
      };
  }
}

function limitOf(field: LimitField, text: string): number {
  return parseLimit(field, text) ?? usageError(`"${text}" is not a valid limit`, `Use ${limitRange(field)}, or none.`);
}

function nonEmpty(values: unknown): unknown {
  return Array.isArray(values) && values.length > 0 ? values : undefined;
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

function portsOf(text: string) {
  const ports = parsePublishedPorts(text);
  // A request with more would be refused as too large.
  if (ports !== undefined && ports.length > MAXIMUM_PUBLISHED_PORTS)
    usageError(
      `"${text}" has ${ports.length} ports, and a VM can publish ${MAXIMUM_PUBLISHED_PORTS}`,
      "With `--network bridge=NAME`, the VM has its own address with all ports.",
    );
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
