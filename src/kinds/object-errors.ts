/** Refusals that are the same for every kind. They never name an object of another project. */
import { BlixardError } from "#base/errors.ts";
import { listFirst } from "#model/names.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { type Claim, nounOf, type ObjectName, PROJECT_KIND } from "./kind.ts";

const MAXIMUM_USERS_NAMED = 5;

/** `network web`, or `network web in project shop`. A person who has only the default project never reads the word. */
export function describeObject(object: ObjectName): string {
  return `${titleOf(object.kind)} ${object.name}${isPlain(object) ? "" : ` in project ${object.project}`}`;
}

/** The command with this verb for the object's kind and project, in backticks. */
function commandFor(object: ObjectName, words: string): string {
  return `\`blixard ${nounOf(object.kind)} ${words}${isPlain(object) ? "" : ` --project ${object.project}`}\``;
}

function isPlain({ kind, project }: ObjectName): boolean {
  return kind === PROJECT_KIND || project === DEFAULT_PROJECT;
}

/** `VM web` */
export function titleOfObject({ kind, name }: Pick<ObjectName, "kind" | "name">): string {
  return `${titleOf(kind)} ${name}`;
}

function titleOf(kind: string): string {
  return kind === "vm" ? "VM" : nounOf(kind);
}

/** @param purpose of a secret */
export function objectNotFound(object: ObjectName, field = "name", purpose = "vms"): BlixardError {
  const option = purpose === "vms" ? "" : ` --purpose ${purpose}`;
  const creation =
    object.kind === "secret" ? `, and ${commandFor(object, `create ${object.name}${option}`)} creates it` : "";
  return new BlixardError("OBJECT_NOT_FOUND", `there is no ${describeObject(object)}`, {
    field,
    hint: `${commandFor(object, "list")} shows those that exist${creation}.`,
  });
}

export function objectNameTaken(object: ObjectName): BlixardError {
  return new BlixardError("OBJECT_NAME_TAKEN", `${describeObject(object)} already exists`, {
    field: "name",
    hint: `Choose another name, or change it with ${commandFor(object, `update ${object.name}`)}.`,
  });
}

export function objectChanged(object: ObjectName, generation: number, expected: number): BlixardError {
  return new BlixardError("OBJECT_CHANGED", `${describeObject(object)} has generation ${generation}, not ${expected}`, {
    field: "generation",
    hint: "Someone has changed it meanwhile. Read it again, and repeat the request.",
  });
}

export function objectInUse(object: ObjectName, users: readonly ObjectName[]): BlixardError {
  const names = users.map(titleOfObject);
  const relation = object.kind === PROJECT_KIND ? "still has" : "is used by";
  const message = `${describeObject(object)} ${relation} ${listFirst(names, MAXIMUM_USERS_NAMED)}`;
  return new BlixardError("OBJECT_IN_USE", message, { hint: hintForUsers(object, users) });
}

function hintForUsers(object: ObjectName, users: readonly ObjectName[]): string {
  if (object.kind === "volume") return `Detach it first: ${commandFor(object, `detach ${object.name} --wait`)}.`;
  const which = users.length === 1 ? users.map(titleOfObject).join("") : "them";
  if (object.kind !== PROJECT_KIND) return `Change or delete ${which} first.`;
  const all = `\`blixard export --project ${object.name}\` shows its objects`;
  return `Delete ${which} first. ${all}. To delete all that a file has created, leave only its [[project]] in that file, and apply it with --prune.`;
}

/** @param project of the object that wants the value */
export function valueTaken(claim: Claim, holder: ObjectName, project: string): BlixardError {
  const by = holder.project === project ? ` by ${titleOfObject(holder)}` : "";
  return new BlixardError("VALUE_TAKEN", `${claim.description} is already used${by}`, {
    field: claim.field,
    hint: claim.hint ?? "Choose another one.",
  });
}
