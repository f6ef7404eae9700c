/**
 * Validates texts that users choose: names of VMs and images, operation IDs, labels. Every parser accepts any value and
 * returns the text, or throws a BlixardError INVALID_ARGUMENT that names the field.
 */
import { BlixardError } from "#base/errors.ts";

/** A label in DNS can be no longer. */
export const MAXIMUM_NAME_LENGTH = 63;
const VM_NAME = new RegExp(`^[a-z]([a-z0-9-]{0,${MAXIMUM_NAME_LENGTH - 2}}[a-z0-9])?$`);
const IMAGE_NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/;
const VM_ID = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/;
const OPERATION_ID = /^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$/;
const NODE_ID = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;
const USER_NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/;
export const labelKeyRule = {
  pattern: /^[A-Za-z0-9](?:[A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$/,
  text: "1 to 63 letters, digits, '.', '_', '/' and '-', starting and ending with a letter or a digit",
};
export const MAXIMUM_LABELS = 64;
export const MAXIMUM_LABEL_VALUE_LENGTH = 253;

/**
 * 1 to 63 lower-case letters, digits and `-`, starting with a letter and not ending with `-`. Must not look like a VM's
 * ID.
 */
export function parseVmName(value: unknown, field = "name"): string {
  return parseObjectName("VM", value, field);
}

/** The same rule for every kind, so that each name can be a label in DNS. @param noun for example "project" */
export function parseObjectName(noun: string, value: unknown, field = "name"): string {
  if (typeof value !== "string" || !VM_NAME.test(value)) {
    throw invalid(
      field,
      `${describe(value)} is not a ${noun} name`,
      "Use 1 to 63 lower-case letters, digits and '-', starting with a letter and not ending with '-'.",
    );
  }
  if (VM_ID.test(value)) {
    throw invalid(
      field,
      `"${value}" has the form of a ${noun}'s id`,
      "Choose another name: this format is reserved for IDs.",
    );
  }
  return value;
}

/** One label of a DNS name, as for VMs. The words with which `--network` chooses another kind are reserved. */
export function parseNetworkName(value: unknown, field = "name"): string {
  if (typeof value === "string" && VM_NAME.test(value) && !["none", "user", "bridge"].includes(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not a name for a network`,
    "Use 1 to 63 lower-case letters, digits and '-', starting with a letter, but not none, user or bridge.",
  );
}

/** 1 to 63 lower-case letters, digits, `-`, `_` and `.`, starting with a letter or a digit. */
export function parseImageName(value: unknown, field = "name"): string {
  if (typeof value === "string" && IMAGE_NAME.test(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not an image name`,
    "Use 1 to 63 lower-case letters, digits, '-', '_' and '.', starting with a letter or a digit.",
  );
}

/** 1 to 63 lower-case letters, digits, `-`, `_` and `.`, starting with a letter or a digit. */
export function parseSnapshotName(value: unknown, field = "name"): string {
  if (typeof value === "string" && IMAGE_NAME.test(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not a name for a snapshot`,
    "Use 1 to 63 lower-case letters, digits, '-', '_' and '.', starting with a letter or a digit.",
  );
}

/** Returns whether the text has the form of the ID of a VM or another object. No name has that form. */
export function isObjectId(text: string): boolean {
  return VM_ID.test(text);
}

/** Name or ID of a VM in a request. */
export function parseVmReference(value: unknown, field = "vm"): string {
  if (typeof value === "string" && (VM_NAME.test(value) || VM_ID.test(value))) return value;
  throw invalid(
    field,
    `${describe(value)} is neither a VM's name nor an id`,
    "Give the name or the id that `blixard vm list` shows.",
  );
}

/** The caller's ID, or undefined if the node should create one. At most 128 characters. */
export function parseOperationId(value: unknown, field = "operationId"): string | undefined {
  if (value === undefined || value === "") return undefined;
  if (typeof value === "string" && OPERATION_ID.test(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not an operation id`,
    "Use 1 to 128 letters, digits, '.', '_', ':' and '-', e.g. a UUID.",
  );
}

/** Letters, digits, `.`, `_` and `-`, 1 to 63. */
export function parseNodeId(value: unknown, field = "node"): string {
  if (typeof value === "string" && NODE_ID.test(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not a node id`,
    "Use 1 to 63 letters, digits, '.', '_' and '-', starting with a letter or a digit.",
  );
}

/** Lower-case letters, digits, `.`, `_` and `-`, 1 to 63. */
export function parseUserName(value: unknown, field = "name"): string {
  if (typeof value === "string" && USER_NAME.test(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not a user name`,
    "Use 1 to 63 lower-case letters, digits, '.', '_' and '-', starting with a letter or a digit.",
  );
}

/** Accepts at most 64 labels. Keys have at most 63 characters, values at most 253 without control characters. */
export function parseLabels(
  value: unknown,
  field = "labels",
  uncountedKeys: readonly string[] = [],
): Readonly<Record<string, string>> {
  if (value === undefined || value === null) return {};
  if (typeof value !== "object" || Array.isArray(value)) {
    throw invalid(field, "labels must be a table of strings", 'Write them as key = "value".');
  }
  const entries: [string, unknown][] = Object.entries(value);
  if (entries.length > MAXIMUM_LABELS + (uncountedKeys.some((key) => Object.hasOwn(value, key)) ? 1 : 0)) {
    throw invalid(field, `${entries.length} labels are too many`, `Keep at most ${MAXIMUM_LABELS}.`);
  }
  return Object.fromEntries(
    entries.map(([key, text]) => [parseLabelKey(key, field), parseLabelValue(text, `${field}.${key}`)]),
  );
}

function parseLabelKey(key: string, field: string): string {
  if (labelKeyRule.pattern.test(key)) return key;
  throw invalid(field, `${describe(key)} is not a label key`, `Use ${labelKeyRule.text}.`);
}

function parseLabelValue(value: unknown, field: string): string {
  if (typeof value === "string" && value.length <= MAXIMUM_LABEL_VALUE_LENGTH && !hasControlCharacter(value))
    return value;
  throw invalid(
    field,
    `${describe(value)} is not a label value`,
    `Use a text of at most ${MAXIMUM_LABEL_VALUE_LENGTH} characters without control characters.`,
  );
}

/** Control characters (C0, DEL, C1) and lone surrogates, which would break lines, terminals or UTF-8. */
export function hasControlCharacter(text: string): boolean {
  return /\p{Cc}/u.test(text) || !text.isWellFormed();
}

/** Formats a value for a message: quoted, printable and short. */
export function describe(value: unknown): string {
  if (typeof value === "string")
    return value.length > 80 ? `${JSON.stringify(value.slice(0, 80))}…` : JSON.stringify(value);
  if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") return String(value);
  return value === null ? "null" : typeof value;
}

export function invalid(field: string, message: string, hint: string): BlixardError {
  return new InvalidFieldError(field, message, hint);
}

export class InvalidFieldError extends BlixardError {
  /** This is the message without the field, for readers who know the field by another name. */
  readonly problem: string;

  constructor(field: string, problem: string, hint: string) {
    super("INVALID_ARGUMENT", `${field}: ${problem}`, { field, hint });
    this.problem = problem;
  }
}

/** Returns the key of `KEY=VALUE`, such as the name of a variable. */
export function keyOfPair(pair: string): string {
  return pair.split("=", 1)[0] ?? "";
}

/** A key that has different values. @param pairs `KEY=VALUE` each */
export function findRepeatedKey(pairs: readonly string[]): string | undefined {
  const keys = [...new Set(pairs)].map(keyOfPair);
  return keys.find((key, index) => keys.indexOf(key) !== index);
}

/** Splits `KEY=VALUE` at its first equals sign. The value may be empty. Undefined: the text has no key. */
export function splitPair(text: string): readonly [key: string, value: string] | undefined {
  const equals = text.indexOf("=");
  return equals > 0 ? [text.slice(0, equals), text.slice(equals + 1)] : undefined;
}

/** Lists names in a message: `web, db and 3 more`. */
export function listFirst(names: readonly string[], maximum: number): string {
  const more = names.length > maximum ? ` and ${names.length - maximum} more` : "";
  return `${names.slice(0, maximum).join(", ")}${more}`;
}
