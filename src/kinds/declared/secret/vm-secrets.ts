/** Decides which values of its secrets a VM has. It keeps them until a user starts or restarts it. Pure. */
import { formatSize } from "#base/quantity.ts";
import { hasSameContent } from "#base/same-content.ts";
import { invalid } from "#model/names.ts";
import {
  hasSecrets,
  isFileTarget,
  MAXIMUM_VM_SECRET_BYTES,
  secretNamesOf,
  secretSourcesOf,
  type SecretUser,
  secretValuesOf,
  type SecretVersions,
} from "#model/secret/vm-secrets.ts";
import { heldSettings, isBeingDeleted, settingsOf, wantedSettings } from "#model/vm/vm-intent.ts";
import type { VmIntent, VmSettings } from "#model/vm/vm.ts";
import type { KindView } from "../../kind.ts";
import { highestVersionOf, pinSecret, readSecretForVm, secretKind, versionOf } from "./secret.ts";

type SecretView = Pick<KindView, "object">;

const FIELD = "spec.secrets";

/**
 * Returns undefined for a VM without secrets.
 * @param kept the other secrets get their newest versions
 * @throws BlixardError OBJECT_NOT_FOUND; INVALID_ARGUMENT if a guest cannot get the values
 */
export function pinSecrets(
  view: SecretView,
  project: string,
  spec: SecretUser,
  kept: SecretVersions = {},
): SecretVersions | undefined {
  if (!hasSecrets(spec)) return undefined;
  const known = new Map(Object.entries(kept));
  const pins = new Map<string, number>();
  const isNamed = new Set(Object.values(spec.secrets));
  const values = secretValuesOf(spec, (name) => {
    const field = isNamed.has(name) ? FIELD : "spec.environment";
    const version = known.get(name) ?? pinSecret(view, project, name, field);
    pins.set(name, version);
    // The VM's node reports a value that was lost.
    return readSecretForVm(view, project, name, version) ?? new Uint8Array();
  });
  let totalBytes = 0;
  for (const [target, value] of Object.entries(values)) {
    if (!isFileTarget(target) && value.includes(0)) {
      const name = spec.secrets[target] ?? secretNamesOf({ secrets: {}, environment: [target] })[0];
      throw invalid(
        FIELD,
        `secret ${name} has a zero byte, so it cannot be a variable`,
        `Give it as a file: /run/secrets/${name}=${name}.`,
      );
    }
    totalBytes += value.length;
  }
  if (totalBytes <= MAXIMUM_VM_SECRET_BYTES) return Object.fromEntries(pins);
  throw invalid(
    FIELD,
    `together, the secrets are larger than ${formatSize(MAXIMUM_VM_SECRET_BYTES)}`,
    "Give the VM fewer or smaller secrets.",
  );
}

/** Returns the VM with a version for exactly the secrets that it names. @throws as `pinSecrets` */
export function withPinnedSecrets(view: SecretView, before: VmIntent | undefined, intent: VmIntent): VmIntent {
  const held = before === undefined ? [] : heldSettings(before);
  function pin<T extends VmSettings>(settings: T): T {
    const { spec, secretVersions: kept } = settings;
    // What was accepted once must not keep the VM from being stopped or deleted.
    if (held.some((each) => hasSameContent(secretSourcesOf(each), secretSourcesOf(settings)))) return settings;
    const secretVersions = pinSecrets(view, intent.project, spec, kept);
    return secretVersions === kept ? settings : { ...settings, secretVersions };
  }
  return intent.pending === undefined ? pin(intent) : { ...pin(intent), pending: pin(intent.pending) };
}

/**
 * Returns the VM with pending settings if one of its secrets has a newer value. They are not stored, so a change of a
 * secret writes no VM, and a restart right after it cannot miss it. A group or a job decides for its own VMs.
 */
export function withNewestSecrets(view: SecretView, intent: VmIntent): VmIntent {
  const wanted = wantedSettings(intent);
  if (wanted.secretVersions === undefined || intent.owner !== undefined || isBeingDeleted(intent)) return intent;
  const newer = secretNamesOf(wanted.spec).flatMap((name) => {
    const secret = view.object(secretKind, intent.project, name);
    if (secret === undefined) return [];
    // The VM may know a version that this view lacks. A higher one that the view has was withdrawn.
    const pinned = wanted.secretVersions?.[name] ?? 0;
    const isNewer = pinned !== versionOf(secret) && pinned <= highestVersionOf(secret);
    return isNewer ? [[name, versionOf(secret)] as const] : [];
  });
  if (newer.length === 0) return intent;
  const secretVersions = { ...wanted.secretVersions, ...Object.fromEntries(newer) };
  return { ...intent, pending: { ...settingsOf(wanted), secretVersions } };
}

/** Returns the IDs by the names, for all settings that the VM holds. Undefined: it has no secrets. */
export function secretIdsOf(view: SecretView, intent: VmIntent): Readonly<Record<string, string>> | undefined {
  const names = heldSettings(intent).flatMap(({ spec }) => secretNamesOf(spec));
  const secrets = names.flatMap((name) => view.object(secretKind, intent.project, name) ?? []);
  return secrets.length === 0
    ? undefined
    : Object.fromEntries(secrets.map(({ metadata }) => [metadata.name, metadata.id]));
}
