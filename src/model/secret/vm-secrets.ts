/** Which secrets a VM gets, and where. Its settings have only their names and the numbers of their values. Pure. */
import { BlixardError } from "#base/errors.ts";
import { describe, invalid, parseObjectName } from "../names.ts";

/** The name of a secret for each target. A target is the name of a variable, or the absolute path of a file. */
export type VmSecrets = Readonly<Record<string, string>>;

/** The number of a value for each name of a secret. */
export type SecretVersions = Readonly<Record<string, number>>;

/** The value for each target. Nodes keep it only in memory. */
export type SecretValues = Readonly<Record<string, Uint8Array>>;

export const MAXIMUM_VM_SECRETS = 32;
/** The values of all targets of one VM have at most this size. */
export const MAXIMUM_VM_SECRET_BYTES = 512 * 1024;

export const secretTargetRule = {
  // Messages cannot have the key `__proto__`.
  pattern: /^(?=.{1,255}$)(?:(?!__proto__$)[A-Za-z_]\w*|(?:\/(?!\.\.?(?:\/|$))[\w.@+-]+)+)$/,
  text: "the name of a variable, such as DB_PASSWORD, or the absolute path of a file, such as /run/secrets/key",
};

const RESERVED_PATH = /^\/(?:(?:proc|sys|\.blixard|run\/blixard[^/]*|run\/agent)(?:\/|$)|dev(?!\/shm\/)(?:\/|$))/;

export function isFileTarget(target: string): boolean {
  return target.startsWith("/");
}

export function secretNamesOf({ secrets }: { readonly secrets: VmSecrets }): readonly string[] {
  return [...new Set(Object.values(secrets))].toSorted();
}

/** @param names has the new name for each old one that changes */
export function renameSecrets(secrets: VmSecrets, names: ReadonlyMap<string, string>): VmSecrets {
  return Object.fromEntries(Object.entries(secrets).map(([target, name]) => [target, names.get(name) ?? name]));
}

export function hasSecrets({ secrets }: { readonly secrets: VmSecrets }): boolean {
  return Object.keys(secrets).length > 0;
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
  if (RESERVED_PATH.test(target)) {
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
