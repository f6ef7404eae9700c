/**
 * Which secrets a VM gets, and where. Its settings have only their names and the numbers of their values. Pure.
 *
 * A VM with secrets cannot be suspended. Its saved memory would need a key that survives the host but is not on it, and
 * a cipher between QEMU and the file that survives the daemon.
 */
import { BlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { describe, invalid, keyOfPair, parseObjectName } from "../names.ts";
import { splitTarget } from "../program-names.ts";

/** The name of a secret for each target. A target is the name of a variable, or the absolute path of a file. */
export type VmSecrets = Readonly<Record<string, string>>;

/** The number of a value for each name of a secret. */
export type SecretVersions = Readonly<Record<string, number>>;

/** A variable can have secrets inside its value, as in `URL=postgres://app:${secret:db-password}@db/app`. */
export interface SecretUser {
  readonly secrets: VmSecrets;
  readonly environment: readonly string[];
}

/**
 * The value for each target, and for each variable with secrets inside. Nodes keep it only in memory. Those secrets are
 * also there by themselves, with their references as keys, so that the guest's output hides them.
 */
export type SecretValues = Readonly<Record<string, Uint8Array>>;

export const NO_SECRETS: SecretUser = { secrets: {}, environment: [] };

export const MAXIMUM_VM_SECRETS = 32;
/** The values of all targets of one VM have at most this size. */
export const MAXIMUM_VM_SECRET_BYTES = 512 * 1024;

/**
 * As for other variables, Java and .NET programs read names with dots, dashes and colons. A name with a slash is a path
 * that is not absolute. Messages cannot have the key `__proto__`.
 */
const VARIABLE_NAME = /(?!__proto__$)[^\s\p{C}="'`$#/]+(?<![+?:])/u;
const FILE_PATH = /(?:\/(?!\.\.?(?:\/|$))[\w.@+-]+)+/;

export const secretTargetRule = {
  pattern: new RegExp(`^(?=.{1,255}$)(?:[a-z][a-z0-9-]*:)?(?:${VARIABLE_NAME.source}|${FILE_PATH.source})$`, "u"),
  text: "the name of a variable, such as DB_PASSWORD, or the absolute path of a file, such as /run/secrets/key",
};

const RESERVED_PATH = /^\/(?:(?:proc|sys|\.blixard|run\/blixard[^/]*|run\/agent)(?:\/|$)|dev(?!\/shm\/)(?:\/|$))/;

export function isFileTarget(target: string): boolean {
  return splitTarget(target).target.startsWith("/");
}

const REFERENCE_START = "${secret:";
const REFERENCE = /\$\{secret:([a-z0-9-]{1,63})\}/g;

const referenceTo = (name: string): string => `${REFERENCE_START}${name}}`;

/** A value that is only there to be hidden has this key. It looks like a reference, so no guest gets the value. */
export function keyOfHiddenValue(index: number): string {
  return referenceTo(`#${index}`);
}

/** Returns whether a text tries to name a secret. A key of `SecretValues` that does is not for the guest. */
export function namesSecret(text: string): boolean {
  return text.includes(REFERENCE_START);
}

function secretsInside(text: string): readonly string[] {
  return Array.from(text.matchAll(REFERENCE), ([, name = ""]) => name);
}

export function secretNamesOf({ secrets, environment }: SecretUser): readonly string[] {
  return [...new Set([...Object.values(secrets), ...environment.flatMap(secretsInside)])].toSorted();
}

/** @param names has the new name for each old one that changes */
export function renameSecrets<T extends SecretUser>(spec: T, names: ReadonlyMap<string, string>): T {
  const rename = (name: string): string => names.get(name) ?? name;
  return {
    ...spec,
    secrets: Object.fromEntries(Object.entries(spec.secrets).map(([target, name]) => [target, rename(name)])),
    environment: spec.environment.map((text) => text.replaceAll(REFERENCE, (_, name) => referenceTo(rename(name)))),
  };
}

export function hasSecrets({ secrets, environment }: SecretUser): boolean {
  return Object.keys(secrets).length > 0 || environment.some(namesSecret);
}

/** Returns all that decides the values which a guest gets. */
export function secretSourcesOf(vm: {
  readonly spec: SecretUser;
  readonly secretVersions?: SecretVersions | undefined;
}) {
  return [vm.spec.secrets, vm.spec.environment.filter(namesSecret), vm.secretVersions] as const;
}

export function hasSameSecrets(one: SecretUser, other: SecretUser): boolean {
  return hasSameContent(secretSourcesOf({ spec: one }), secretSourcesOf({ spec: other }));
}

/** @param read returns the value of a secret. @throws errors of `read` */
export function secretValuesOf({ secrets, environment }: SecretUser, read: (name: string) => Uint8Array): SecretValues {
  const encoder = new TextEncoder();
  const variables = environment.filter(namesSecret).map((variable) => {
    // Texts and names of secrets alternate. A value that looks like a reference stays as it is.
    const parts = variable.slice(variable.indexOf("=") + 1).split(REFERENCE);
    const bytes = parts.flatMap((part, index) => [...(index % 2 === 0 ? encoder.encode(part) : read(part))]);
    return [keyOfPair(variable), Uint8Array.from(bytes)] as const;
  });
  return Object.fromEntries([
    ...environment.flatMap(secretsInside).map((name) => [referenceTo(name), read(name)] as const),
    ...variables,
    ...Object.entries(secrets).map(([target, name]) => [target, read(name)] as const),
  ]);
}

/** Refuses references that would reach the program as text. @throws BlixardError INVALID_ARGUMENT */
export function checkSecretReferences(
  spec: Partial<Record<"environment" | "entrypoint" | "command", readonly string[] | undefined>>,
): void {
  const variables = spec.environment?.filter(namesSecret) ?? [];
  for (const variable of variables) {
    const name = keyOfPair(variable);
    if (isFileTarget(name) || !secretTargetRule.pattern.test(name)) {
      const hint = "Use a name of at most 255 characters, without '/', '$' and '#'.";
      throw invalid("spec.environment", `${describe(name)} cannot have a secret`, hint);
    }
    if (namesSecret(variable.replaceAll(REFERENCE, ""))) {
      const hint = "Write ${secret:NAME}, with the name that `blixard secret list` shows.";
      throw invalid("spec.environment", `${name} does not name a secret`, hint);
    }
  }
  if (variables.flatMap(secretsInside).length > MAXIMUM_VM_SECRETS) {
    throw invalid("spec.environment", "it names too many secrets", `Name at most ${MAXIMUM_VM_SECRETS}.`);
  }
  const field = (["entrypoint", "command"] as const).find((name) => spec[name]?.some(namesSecret));
  if (field === undefined) return;
  const hint = `Give the secret as a variable, and let a shell insert that: sh -c 'exec PROGRAM "$PASSWORD"'.`;
  throw invalid(`spec.${field}`, "it names a secret, but the guest would get only that text", hint);
}

export function cannotBeTemplate(vmName: string): BlixardError {
  return new BlixardError("TEMPLATE_UNSUPPORTED", `VM ${vmName} has secrets, which the template would contain`, {
    hint: "Make the template from a VM without secrets. VMs and groups from the template can have them.",
  });
}

export function cannotBeSuspended(vmName: string): BlixardError {
  const message = `cannot suspend VM ${vmName}: its secrets would be written to the node's disk with its memory`;
  return new BlixardError("VM_STATE_CONFLICT", message, {
    field: "vm",
    hint: `Use \`blixard vm pause ${vmName}\` or \`blixard vm stop ${vmName}\`.`,
  });
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseVmSecrets(value: unknown, field: string): VmSecrets {
  if (value === undefined || value === null) return {};
  if (typeof value !== "object" || Array.isArray(value)) {
    throw invalid(field, "secrets must be a table of strings", 'Write them as DB_PASSWORD = "db-password".');
  }
  const entries: [string, unknown][] = Object.entries(value);
  if (entries.length > MAXIMUM_VM_SECRETS) {
    throw invalid(field, `${entries.length} secrets are too many`, `Use at most ${MAXIMUM_VM_SECRETS}.`);
  }
  const targets = Object.keys(value);
  for (const target of targets) checkTarget(target, targets, field);
  return Object.fromEntries(entries.map(([target, name]) => [target, parseSecretName(target, name, field)]));
}

function checkTarget(target: string, all: readonly string[], field: string): void {
  if (!secretTargetRule.pattern.test(target)) {
    throw invalid(field, `${describe(target)} is neither a variable nor a file`, `Use ${secretTargetRule.text}.`);
  }
  if (RESERVED_PATH.test(splitTarget(target).target)) {
    throw invalid(field, `${target} belongs to the guest's system`, "Use another path, such as /run/secrets/key.");
  }
  if (all.some((other) => other.startsWith(`${target}/`))) {
    throw invalid(field, `${target} cannot be both a file and a folder`, "Give every file its own path.");
  }
}

/** The error leaves out what was given, because it may be the secret's value. */
function parseSecretName(target: string, name: unknown, field: string): string {
  try {
    return parseObjectName("secret", name, field);
  } catch {
    const hint = "Give the secret's name, not its value. `blixard secret create NAME` stores a value under a name.";
    throw invalid(field, `${target} does not name a secret`, hint);
  }
}
