/**
 * A secret has numbered values. The spec has the present one, and `assigned` the older ones that its users still pin.
 * The leader removes the others (`src/control/secret/`).
 */
import { create } from "@bufbuild/protobuf";
import {
  type Secret,
  type SecretAssigned,
  SecretAssignedSchema,
  SecretDeletionSchema,
  SecretSchema,
  SecretService,
  type SecretSpec,
} from "#gen/api/blixard/v1/secret_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { formatSize } from "#base/quantity.ts";
import { invalid, listFirst } from "#model/names.ts";
import { choiceField, flagField, type TextField } from "#model/vm/vm-field-kinds.ts";
import { minuteText } from "#wire/common-codec.ts";
import {
  type AssignRequest,
  defineKind,
  type Kind,
  type KindView,
  nameOf,
  type ObjectOf,
  TRASH,
  type Use,
} from "../../kind.ts";
import { objectNotFound, titleOfObject } from "../../object-errors.ts";
import { projectKind } from "../project.ts";
import {
  bytesOf,
  hasValue,
  isSameValue,
  MAXIMUM_SECRET_BYTES,
  requireFittingValue,
  type SecretPurpose,
  secretPurposes,
  valueOfBytes,
} from "#model/secret/secret-value.ts";

export type StoredSecret = ObjectOf<Secret>;

export const secretLimits = {
  olderValues: 100,
  /** All values of a secret are in one record of the store. */
  bytesOfSecret: 12 * MAXIMUM_SECRET_BYTES,
  /** Every server keeps them in its memory. */
  bytesOfProject: 8 * 2 ** 20,
} as const;
const MAXIMUM_USERS_SHOWN = 20;

export const secretKind: Kind<Secret> = defineKind({
  name: "secret",
  plural: "secrets",
  summary: "passwords and keys, which are stored encrypted and never shown",
  example: ["db-password", "--generate"],
  schema: SecretSchema,
  service: SecretService,
  fields: {
    value: valueField("The value as text. Without any value, the secret must exist, and keeps the one that it has"),
    valueBase64: valueField("The value in Base64, if it is not text"),
    generate: flagField({
      title: "Value",
      summary: "Let the cluster choose 40 random letters and digits. A file does so only for a new secret",
      default: false,
    }),
    purpose: choiceField({
      title: "Purpose",
      summary: "The only place that may get the value. It cannot be changed",
      choices: secretPurposes,
      default: "vms",
    }),
  },
  changeable: ["value", "valueBase64", "generate"],
  assign,
  // A secret in the trash still counts for its project.
  indexKey: ({ metadata, assigned }) =>
    metadata.project === TRASH ? (assigned?.deletion?.project ?? "") : metadata.project,
  sizeOf: storedBytes,
  afterKeyLoss: (secret) => withoutOlderValues(secret, secret.assigned?.deletion),
  remains(secret, { time }, view) {
    if (!hasValue(secret.spec)) return undefined;
    const { name, project, id } = secret.metadata;
    const projectId = view.object(projectKind, project, project)?.metadata.id ?? "";
    const deletion = create(SecretDeletionSchema, { project, projectId, name, time });
    return { ...withoutOlderValues(secret, deletion), metadata: { ...secret.metadata, project: TRASH, name: id } };
  },
  status(secret, view) {
    const all = view.usersOf(nameOf(secretKind, secret));
    // A group or a job stands for its VMs.
    const users = [...all].filter(([id]) => !all.has(view.vm(id)?.intent.owner?.id ?? ""));
    const shown = users.slice(0, MAXIMUM_USERS_SHOWN).map(([, user]) => titleOfObject(user));
    // The answer to a change has been stored without the value.
    const { spec } = view.objectById(secretKind, secret.metadata.id) ?? secret;
    return { users: shown.toSorted(), userCount: users.length, isLost: !hasValue(spec) };
  },
  columns: [
    { title: "Version", text: (secret) => String(versionOf(secret)) },
    { title: "Purpose", text: ({ spec }) => spec.purpose },
    { title: "Value", text: ({ status }) => (status?.isLost ? "lost" : "not shown") },
    { title: "Used by", text: usersText },
  ],
  details: ({ assigned }) =>
    (assigned?.versions ?? []).map(({ number, change }, index) => [
      index === 0 ? "Kept versions" : "",
      `${number}, set at ${minuteText(change?.time)} by ${change?.caller}`,
    ]),
  explain: (secret) => `Its value has version ${versionOf(secret)}, and is used by ${usersText(secret) || "nothing"}.`,
  warnings: ({ metadata, status }) =>
    status?.isLost
      ? [`A recovery without the key has lost its value. Set it with \`blixard secret update ${metadata.name}\`.`]
      : [],
  isFailing: ({ status }) => status?.isLost === true,
});

/** @param deletion is undefined outside the trash */
export function withoutOlderValues(secret: StoredSecret, deletion: SecretAssigned["deletion"]): StoredSecret {
  const versions = secret.assigned?.versions.slice(0, 1) ?? [];
  return { ...secret, assigned: create(SecretAssignedSchema, { versions, deletion }) };
}

export function useOfSecret(name: string, field: string): Use {
  return { kind: secretKind.name, name, field };
}

export function versionOf({ assigned }: Secret): number {
  return assigned?.versions[0]?.number ?? 0;
}

export function highestVersionOf(secret: Secret): number {
  return Math.max(versionOf(secret), secret.assigned?.withdrawnVersion ?? 0);
}

/** Returns the present version of a secret that VMs may get. @throws as `findSecret` */
export function pinSecret(view: Pick<KindView, "object">, project: string, name: string, field: string): number {
  return versionOf(findSecret(view, { project, name, field }, "vms"));
}

/** @throws BlixardError OBJECT_NOT_FOUND; INVALID_ARGUMENT if the secret has another purpose */
export function findSecret(
  view: Pick<KindView, "object">,
  { project, name, field }: { readonly project: string; readonly name: string; readonly field: string },
  purpose: SecretPurpose,
): StoredSecret {
  const secret = view.object(secretKind, project, name);
  if (secret === undefined) throw objectNotFound({ kind: secretKind.name, project, name }, field, purpose);
  if (secret.spec.purpose === purpose) return secret;
  throw invalid(
    field,
    `secret ${name} has the purpose ${secret.spec.purpose}, not ${purpose}`,
    `A secret can be used only for its purpose. Create one with \`blixard secret create NAME --purpose ${purpose}\`.`,
  );
}

/** Returns undefined if the value was removed or lost, or is not for VMs. */
export function readSecretForVm(
  view: Pick<KindView, "object">,
  project: string,
  name: string,
  version: number,
): Uint8Array | undefined {
  const secret = view.object(secretKind, project, name);
  if (secret?.spec.purpose !== "vms") return undefined;
  if (version !== versionOf(secret)) return secret.assigned?.olderValues[version];
  return hasValue(secret.spec) ? bytesOf(secret.spec) : undefined;
}

/** Its size is checked in bytes, by `valueOfBytes`. */
function valueField(summary: string): TextField {
  const parse = (value: unknown): string => (typeof value === "string" ? value : "");
  return { title: "Value", summary, kind: "text", default: "", maximumLength: 2 * MAXIMUM_SECRET_BYTES, parse };
}

interface SecretRequest {
  readonly name: string;
  /** The spec as the request has it. */
  readonly given: SecretSpec | undefined;
  readonly before: StoredSecret | undefined;
  /** The request describes the whole object, as a creation and a file do. */
  readonly isComplete: boolean;
}

/**
 * Completes a parsed spec with its value. Nobody can read that, so even a complete request may leave it out.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function withValue(
  view: KindView,
  spec: SecretSpec,
  { name, given, before, isComplete }: SecretRequest,
): SecretSpec {
  const { value = "", valueBase64 = "", generate = false } = given ?? {};
  if ([value, valueBase64, generate].filter(Boolean).length > 1)
    throw invalid("spec.value", "the value is given in several ways", "Give one of value, value_base64 and generate.");
  const { purpose } = given?.purpose ? spec : (before?.spec ?? spec);
  if (generate && purpose !== "vms") {
    const hint = "Nobody can read a generated value, and this one is needed outside the cluster. Give it yourself.";
    throw invalid("spec.generate", `a secret with the purpose ${purpose} cannot be generated`, hint);
  }
  const isGenerated = generate && !(isComplete && before !== undefined);
  const wanted = { value: isGenerated ? view.generateSecret() : value, valueBase64 };
  if (hasValue(wanted)) requireFittingValue(bytesOf(wanted), purpose);
  const source = hasValue(wanted) ? wanted : before?.spec;
  if (source !== undefined) return { ...spec, ...valueOfBytes(bytesOf(source)), generate: false, purpose };
  const option = purpose === "vms" ? "" : ` --purpose ${purpose}`;
  const hint = `Someone who knows the value must run \`blixard secret create ${name}${option}\` first.`;
  throw invalid("spec.value", `secret ${name} does not exist, and no value is given`, hint);
}

function assign(secret: StoredSecret, view: KindView, { returnsTo }: AssignRequest<Secret>): SecretAssigned {
  const { metadata, spec, assigned: earlier = create(SecretAssignedSchema) } = secret;
  const before = view.object(secretKind, metadata.project, metadata.name);
  if (before !== undefined && isSameValue(before.spec, spec)) return earlier;
  const highest = highestVersionOf(secret);
  // With its earlier number, the users that still have this value need no restart.
  const version = { number: returnsTo?.number ?? highest + 1, change: metadata.updated };
  const { [version.number]: _returned, ...olderValues } = earlier.olderValues;
  const withdrawnVersion = highest > version.number ? highest : 0;
  const isInUse = before !== undefined && hasValue(before.spec) && view.usersOf(nameOf(secretKind, secret)).size > 0;
  if (isInUse && spec.purpose === "backup-key") {
    const hint = "Its backups need this key. Create another target with another secret.";
    throw invalid("spec.value", "the key of a backup target cannot change", hint);
  }
  const assigned = create(
    SecretAssignedSchema,
    isInUse && spec.purpose === "vms"
      ? {
          versions: [version, ...earlier.versions.filter(({ number }) => number !== version.number)],
          olderValues: { ...olderValues, [versionOf(before)]: bytesOf(before.spec) },
          withdrawnVersion,
        }
      : { versions: [version], withdrawnVersion },
  );
  requireRoom({ ...secret, assigned }, view);
  return assigned;
}

function requireRoom(secret: StoredSecret, view: KindView): void {
  const { project, name } = secret.metadata;
  const olderCount = Object.keys(secret.assigned?.olderValues ?? {}).length;
  if (olderCount > secretLimits.olderValues || storedBytes(secret) > secretLimits.bytesOfSecret) {
    throw new BlixardError("QUOTA_EXCEEDED", `secret ${name} cannot keep more older values`, {
      hint: "An older value is removed a minute after its last use. Restart the VMs that have one, and try again then.",
    });
  }
  const before = view.object(secretKind, project, name);
  const bytes = view.sizeWithKey(secretKind, project) - (before ? storedBytes(before) : 0) + storedBytes(secret);
  if (bytes <= secretLimits.bytesOfProject) return;
  const message = `the secrets of project ${project} would be larger than ${formatSize(secretLimits.bytesOfProject)}`;
  throw new BlixardError("QUOTA_EXCEEDED", message, {
    hint: "Delete secrets that nothing uses, with --purge. Those in `blixard trash list` count too.",
  });
}

function storedBytes({ spec, assigned }: StoredSecret): number {
  const values = [spec.value, spec.valueBase64, ...Object.values(assigned?.olderValues ?? {})];
  return values.reduce((sum, { length }) => sum + length, 0);
}

export function usersText({ status }: StoredSecret): string {
  const { users = [], userCount = 0 } = status ?? {};
  return userCount > users.length ? `${userCount} VMs and objects` : listFirst(users, 5);
}
