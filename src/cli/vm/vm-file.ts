/**
 * VM files contain the options of `vm create` in TOML. They are read like the configuration: all problems at once, with
 * line and column. The keys are derived from the table of a VM's fields.
 */
import { dirname, resolve } from "node:path";
import { list } from "#config/collection-kinds.ts";
import { readTomlFile } from "#config/config.ts";
import { ConfigError, type Problem } from "#config/problem.ts";
import { labels } from "#config/label-kind.ts";
import { nestValues, readDocument } from "#config/read-section.ts";
import {
  type Key,
  type ObjectOf,
  optional,
  propertyName,
  required,
  section,
  type Section,
  type SectionKeys,
  withDefault,
} from "#config/schema-types.ts";
import { tableList } from "#config/table-list-kind.ts";
import { readSubstitute } from "#config/text-files.ts";
import { parseTomlDocument } from "#config/toml-document.ts";
import { boolean, choice, customText, decimal, duration, integer, size, text } from "#config/value-kinds.ts";
import { MAXIMUM_SSH_KEYS } from "#model/vm/cloud-init.ts";
import { diskSizeLimits, MAXIMUM_DISKS, type VmDisk } from "#model/vm/vm-disk.ts";
import { describeField, MAXIMUM_TERMS, MAXIMUM_WORDS } from "#model/vm/vm-field-kinds.ts";
import { plainFieldName, type VmField, vmFieldEntries, type VmFieldName } from "#model/vm/vm-fields.ts";
import { MAXIMUM_PUBLISHED_PORTS } from "#model/vm/vm-network.ts";
import type { VmDraft } from "./vm-draft.ts";
import { formatPublishedPort, parsePublishedPorts } from "./vm-input.ts";

const publishedPorts = customText({
  type: "port",
  expectation: 'expected [[address:]host port:]guest port[/udp], such as "8080:80" or "8000-8010:8000-8010"',
  parse: parsePublishedPorts,
  show: (ports) => ports.map(formatPublishedPort).join(" "),
});

// Its limits are checked with the rest of the VM.
const word = customText({
  type: "string",
  expectation: "expected a string",
  parse: (value) => value,
  show: (value) => value,
});

const document = customText({
  type: "string",
  expectation: "expected a string that is not empty",
  parse: (value) => value || undefined,
  show: (value) => value,
});

const networkKeys = {
  kind: optional(
    choice("none", "user", "bridge"),
    "Type of the connection. `user` supports published ports and egress (default: `none`, or `user` when ports are published or egress is allowed).",
  ),
  publish: optional(
    list(publishedPorts, MAXIMUM_PUBLISHED_PORTS),
    'Host ports to forward to the guest, for example `["8080:80"]`.',
  ),
  egress: optional(boolean, "Allow outgoing connections to other machines."),
  bridge: optional(text(), "Name of the host's bridge."),
  mac_address: optional(text(), "MAC address on the bridge (default: derived from the VM's ID)."),
} as const;

const diskKeys = {
  name: required(text(), "Name of the disk, which is also its serial number in the guest."),
  size: required(size(sizeLimits(diskSizeLimits)), "Size of the disk."),
  persistent: withDefault(boolean, false, "Keep the disk and its content on its node."),
} as const;

function sizeLimits({ minimum, maximum, multipleOf }: typeof diskSizeLimits) {
  return { minimumBytes: minimum, maximumBytes: maximum, multipleOf };
}

/** Keys of a VM file. docs/reference/cli.md lists them. */
export const vmFileSchema: SectionKeys = {
  name: optional(text(), "Name of the VM. A name on the command line overrides it."),
  ...Object.fromEntries(vmFieldEntries.map(([name, field]) => [fileKeyOf(name, field), keyOf(field)])),
  stopped: optional(boolean, "Create the VM without starting it."),
};

function fileKeyOf(name: VmFieldName, field: VmField): string {
  if ("fileKey" in field) return field.fileKey;
  return plainFieldName(name).replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function keyOf(field: VmField): Key<unknown> | Section {
  const description = describeField(field);
  switch (field.kind) {
    case "integer":
      return optional(integer(field), description);
    case "size":
      return optional(size(sizeLimits(field)), description);
    case "limit":
      if (field.unit === "bytes") return optional(size(sizeLimits({ ...field, multipleOf: 1 })), description);
      return optional(field.unit === "cpus" ? decimal(field) : integer(field), description);
    case "duration":
      return optional(duration({ minimumMs: field.minimum, maximumMs: field.maximum }), description);
    case "text":
      return optional(text({ maximumLength: field.maximumLength }), description);
    case "choice":
      return optional(choice(...field.choices), description);
    case "flag":
      return optional(boolean, description);
    case "labels":
      return optional(labels, description);
    case "keys":
      return optional(list(text(), MAXIMUM_SSH_KEYS), description);
    case "document":
      return optional(document, `${description} \`"\${file:PATH}"\` stands for the content of a file.`);
    case "words":
      return optional(list(word, MAXIMUM_WORDS), description);
    case "terms":
      return optional(list(text({ maximumLength: 320 }), MAXIMUM_TERMS), description);
    case "disks":
      return optional(tableList(diskKeys, { noun: "disk", maximumItems: MAXIMUM_DISKS }), description);
    case "network":
      return section(description, networkKeys);
  }
}

export interface VmFile {
  readonly name: string | undefined;
  readonly stopped: boolean;
  readonly spec: VmDraft;
}

export interface LoadedVmFile {
  readonly vm: VmFile;
  readonly warnings: readonly string[];
}

/** @throws BlixardError CONFIG_UNREADABLE, ConfigError */
export async function loadVmFile(
  path: string,
  environment: Readonly<Record<string, string | undefined>>,
): Promise<LoadedVmFile> {
  return parseVmFile(path, await readTomlFile(path), environment);
}

/** @throws ConfigError */
export function parseVmFile(
  path: string,
  source: string,
  environment: Readonly<Record<string, string | undefined>>,
): LoadedVmFile {
  const problems: Problem[] = [];
  const warnings: string[] = [];
  const options = {
    file: path,
    baseDirectory: dirname(resolve(path)),
    environment,
    readSubstitute,
    subject: "a VM file",
    problems,
    warnings,
  };
  const values = readDocument(parseTomlDocument(path, source), vmFileSchema, options);
  if (problems.length > 0) throw new ConfigError(path, problems);
  const content = nestValues(vmFileSchema, (key) => values.get(key)?.value);
  return {
    vm: {
      name: content["name"] as string | undefined,
      stopped: content["stopped"] === true,
      spec: Object.fromEntries(vmFieldEntries.map(([name, field]) => [name, valueOf(name, field, content)])),
    },
    warnings,
  };
}

function valueOf(name: VmFieldName, field: VmField, content: Readonly<Record<string, unknown>>): unknown {
  const key = fileKeyOf(name, field);
  const item = vmFileSchema[key];
  const value = content[propertyName(key, item !== undefined && "kind" in item ? item.kind.unit : "")];
  if (field.kind === "disks") return (value as readonly ObjectOf<typeof diskKeys>[] | undefined)?.map(diskOf);
  if (field.kind !== "network") return value;
  const { publish, ...others } = value as ObjectOf<typeof networkKeys>;
  return { ...others, ports: publish?.flat() };
}

function diskOf({ name, sizeBytes, persistent }: ObjectOf<typeof diskKeys>): VmDisk {
  return { name, sizeBytes, kind: persistent ? "persistent" : "ephemeral" };
}
