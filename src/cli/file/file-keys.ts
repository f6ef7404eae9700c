/** The keys of a file's tables: how each is read and written, and how the JSON Schema describes it. Pure. */
import type { JsonObject } from "@bufbuild/protobuf";
import { messageWithHint } from "#base/errors.ts";
import { formatDuration, formatSize } from "#base/quantity.ts";
import { list, map } from "#config/collection-kinds.ts";
import { labels } from "#config/label-kind.ts";
import { type ObjectOf, optional, required, withDefault } from "#config/schema-types.ts";
import { tableList } from "#config/table-list-kind.ts";
import {
  boolean,
  choice,
  customText,
  decimal,
  duration,
  integer,
  quote,
  size,
  text,
  type ValueKind,
} from "#config/value-kinds.ts";
import type { Field } from "#kinds/kind.ts";
import { diskSizeLimits, MAXIMUM_DISKS, type VmDisk } from "#model/vm/vm-disk.ts";
import {
  describeField,
  MAXIMUM_TERMS,
  MAXIMUM_VARIABLES,
  MAXIMUM_WORDS,
  type SizeLimits,
} from "#model/vm/vm-field-kinds.ts";
import type { VmField } from "#model/vm/vm-fields.ts";
import { type FileMount, MAXIMUM_MOUNTS } from "#model/vm/vm-files.ts";
import { secretTargetRule } from "#model/secret/vm-secrets.ts";
import { escapeReferences } from "#model/applied.ts";
import { mountText } from "../vm/mount-text.ts";
import { readMount } from "../vm/read-mount.ts";
import { variablesKind, writeVariables } from "./file-variables.ts";
import { ENV_FILE_SUMMARY } from "../vm/env-file.ts";

/** A type of value in a file. */
export interface FileValue {
  readonly kind: ValueKind<unknown, string>;
  readonly schema: JsonObject;
  /** Writes the value as TOML. Reading that gives the same value. */
  write(value: never, objectName?: string): string;
}

export interface FileKey extends FileValue {
  readonly name: string;
  /** The field of requests that it belongs to, for example `memoryBytes`. */
  readonly field: string;
  readonly description: string;
}

export function fileKey(name: string, value: FileValue, description: string, field = name): FileKey {
  return { ...value, name, field, description };
}

function writeText(value: string): string {
  return quote(escapeReferences(value));
}

/** The node checks the limits of strings, together with the rest of the object. */
export function textValue(
  expectation: string,
  isValid: (value: string) => boolean,
  schema: JsonObject = {},
): FileValue {
  const parse = (value: string): string | undefined => (isValid(value) ? value : undefined);
  const kind = customText({ type: "string", expectation: `expected ${expectation}`, parse, show: (value) => value });
  return { kind, schema: { type: "string", ...schema }, write: writeText };
}

/** A port needs no quotes. */
export function orInteger(value: FileValue): FileValue {
  const fromToml: FileValue["kind"]["fromToml"] = (node, context) =>
    value.kind.fromToml(node.kind === "integer" ? { ...node, kind: "string", value: node.text } : node, context);
  return { ...value, kind: { ...value.kind, fromToml }, schema: { ...value.schema, type: ["string", "integer"] } };
}

export const anyText = textValue("a string that is not empty", (value) => value !== "", { minLength: 1 });
const word = orInteger(textValue("a string", () => true));
export const flagValue: FileValue = { kind: boolean, schema: { type: "boolean" }, write: String };

const unquotedTypes = ["string", "number", "boolean"];

export const labelsValue: FileValue = {
  kind: labels,
  schema: { type: "object", additionalProperties: { type: unquotedTypes } },
  write(values: Readonly<Record<string, string>>) {
    const pairs = Object.entries(values).map(
      ([key, value]) => `${/^[\w-]+$/.test(key) ? key : quote(key)} = ${writeText(value)}`,
    );
    return `{ ${pairs.toSorted().join(", ")} }`;
  },
};

const secretsValue: FileValue = {
  ...labelsValue,
  schema: { type: "object", additionalProperties: { type: "string" } },
  kind: map(text(), { keyPattern: secretTargetRule.pattern, keyExpectation: `expected ${secretTargetRule.text}` }),
};

function listValue(item: FileValue, maxItems = MAXIMUM_WORDS): FileValue {
  return {
    kind: list({ ...item.kind, unit: "" }, maxItems),
    schema: { type: "array", items: item.schema, maxItems },
    write: (items: readonly never[]) => `[${items.map((each) => item.write(each)).join(", ")}]`,
  };
}

/** One item needs no brackets: `select = "app=web"`. */
export function oneOrMore(item: FileValue, maxItems?: number): FileValue {
  const { kind, schema, ...others } = listValue(item, maxItems);
  const fromToml: FileValue["kind"]["fromToml"] = (node, context) =>
    kind.fromToml(
      node.kind === "string" || node.kind === "integer" ? { ...node, kind: "array", items: [node] } : node,
      context,
    );
  return {
    ...others,
    kind: { ...kind, type: "string or list of strings", fromToml },
    schema: { anyOf: [item.schema, schema] },
  };
}

export function integerValue({ minimum, maximum }: { readonly minimum: number; readonly maximum: number }): FileValue {
  return { kind: integer({ minimum, maximum }), schema: { type: "integer", minimum, maximum }, write: String };
}

export function choiceValue(choices: readonly string[]): FileValue {
  return { kind: choice(...choices), schema: { type: "string", enum: [...choices] }, write: quote };
}

function sizeKind({ minimum, maximum, multipleOf, isMemory = false }: SizeLimits) {
  return size({ minimumBytes: minimum, maximumBytes: maximum, multipleOf, isMemory });
}

const sizeSchema = { type: "string", examples: ["512MiB", "2GiB"] };

function sizeValue(limits: SizeLimits): FileValue {
  return { kind: sizeKind(limits), schema: sizeSchema, write: (bytes: number) => quote(formatSize(bytes)) };
}

const diskKeys = {
  name: required(text(), "Name of the disk, which is also its serial number in the guest."),
  size: required(sizeKind(diskSizeLimits), "Size of the disk."),
  persistent: withDefault(boolean, false, "Keep the disk and its content on its node."),
  path: optional(text(), "Where a container image mounts it."),
} as const;
const diskRows = tableList(diskKeys, { noun: "disk", maximumItems: MAXIMUM_DISKS });

const disksValue: FileValue = {
  kind: { ...diskRows, fromToml: (node, context) => diskRows.fromToml(node, context)?.map(diskOf) },
  schema: {
    type: "array",
    maxItems: MAXIMUM_DISKS,
    items: {
      type: "object",
      properties: {
        name: { type: "string", description: diskKeys.name.description },
        size: { ...sizeSchema, description: diskKeys.size.description },
        persistent: { type: "boolean", description: diskKeys.persistent.description },
        path: { type: "string", description: diskKeys.path.description },
      },
      required: ["name", "size"],
      additionalProperties: false,
    },
  },
  write(disks: readonly VmDisk[]) {
    const rows = disks.map(({ name, sizeBytes, kind, path }) => {
      const persistent = kind === "persistent" ? ", persistent = true" : "";
      return `{ name = ${quote(name)}, size = ${quote(formatSize(sizeBytes))}${persistent}${path === undefined ? "" : `, path = ${quote(path)}`} }`;
    });
    return `[${rows.join(", ")}]`;
  },
};

function diskOf({ name, sizeBytes, persistent, path }: ObjectOf<typeof diskKeys>): VmDisk {
  return { name, sizeBytes, kind: persistent ? "persistent" : "ephemeral", ...(path !== undefined && { path }) };
}

const variablesValue: FileValue = {
  kind: variablesKind,
  schema: { anyOf: [listValue(word, MAXIMUM_VARIABLES).schema, labelsValue.schema] },
  write: writeVariables,
};

const mountTexts = oneOrMore(anyText, MAXIMUM_MOUNTS);

const filesValue: FileValue = {
  schema: mountTexts.schema,
  kind: {
    ...mountTexts.kind,
    fromToml(node, context) {
      const texts = mountTexts.kind.fromToml(node, context) as readonly string[] | undefined;
      try {
        return texts?.map((each) => readMount(each, context.baseDirectory));
      } catch (error) {
        return context.fail(messageWithHint(error), { hideText: true });
      }
    },
  },
  // An export lacks their content. As for user data, it names a place that nobody else can choose.
  write(mounts: readonly FileMount[], objectName = "vm") {
    const texts = mounts.map(({ path, readOnly }) => {
      const source = `${objectName}.files${path.replace(/^(.*):/, ".$1")}`;
      return mountText(source, path, readOnly);
    });
    return mountTexts.write(texts as never);
  },
};

export const envFileKey = fileKey(
  "env_file",
  oneOrMore(anyText),
  `${ENV_FILE_SUMMARY}: a path from this file's folder. \`environment\` and later files override it.`,
  "environment",
);

type PlainField = Field | Exclude<VmField, { readonly kind: "network" | "programs" }>;

function valueOf(field: PlainField): FileValue {
  switch (field.kind) {
    case "integer":
      return integerValue(field);
    case "size":
      return sizeValue(field);
    case "limit": {
      const { unit, minimum, maximum } = field;
      if (unit === "bytes") {
        const kind = size({ minimumBytes: minimum, maximumBytes: maximum, isRate: true });
        return { ...sizeValue({ minimum, maximum, multipleOf: 1 }), kind };
      }
      return unit === "cpus"
        ? { kind: decimal(field), schema: { type: "number", minimum, maximum }, write: String }
        : integerValue(field);
    }
    case "duration":
      return {
        kind: duration({ minimumMs: field.minimum, maximumMs: field.maximum }),
        schema: { type: "string", examples: ["30s", "2m"] },
        write: (timeMs: number) => quote(formatDuration(timeMs)),
      };
    case "text":
    case "document":
      return anyText;
    case "choice":
      return choiceValue(field.choices);
    case "flag":
      return flagValue;
    case "labels":
      return labelsValue;
    case "secrets":
      return secretsValue;
    case "files":
      return filesValue;
    case "keys":
      return oneOrMore(word);
    case "words":
      return field.mayBeSingle === true ? oneOrMore(word) : listValue(word);
    case "terms":
      return oneOrMore(anyText, MAXIMUM_TERMS);
    case "disks":
      return disksValue;
  }
}

/** Problems do not show the value. An export has a reference in its place, which must stay one. */
function asSecret(value: FileValue): FileValue {
  const write = (references: string | readonly string[]): string =>
    typeof references === "string" ? quote(references) : `[${references.map(quote).join(", ")}]`;
  return { ...value, kind: { ...value.kind, secret: true }, write };
}

/** @param name of the field in requests */
export function keyOfField(name: string, field: PlainField, isSecret: boolean): FileKey {
  const plain = name.replace(/(Ms|Bytes)$/, "").replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const key = ("fileKey" in field ? field.fileKey : undefined) ?? plain;
  if (name === "environment") return fileKey(key, variablesValue, describeField(field), name);
  const value = valueOf(field);
  if (name === "files") return fileKey(key, value, `${describeField(field)} Sources are relative to this file.`, name);
  const note = isSecret ? " It is a secret: `${env:NAME}` and `${file:PATH}` keep it out of the file." : "";
  return fileKey(key, isSecret ? asSecret(value) : value, `${describeField(field)}${note}`, name);
}
