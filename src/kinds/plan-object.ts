/** Applies a request to an object of any kind. Pure. */
import { create, isMessage, type Message } from "@bufbuild/protobuf";
import { hasSameContent } from "#base/same-content.ts";
import { type Change, LastWriterSchema, MetadataSchema, type ValueSources } from "#gen/api/blixard/v1/object_pb.ts";
import { type SecretSpec, SecretSpecSchema } from "#gen/api/blixard/v1/secret_pb.ts";
import { describe, invalid, isObjectId, parseLabels, parseObjectName } from "#model/names.ts";
import { kindNamed } from "./all-kinds.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { type StoredSecret, withValue } from "./declared/secret/secret.ts";
import {
  type AssignRequest,
  type EarlierVersion,
  isDefaultProject,
  isProjectKind,
  type Kind,
  type KindMessage,
  type KindView,
  nameOf,
  nounOf,
  type ObjectOf,
  type SpecField,
} from "./kind.ts";
import { usesOf } from "./links.ts";
import { objectChanged, objectInUse, objectNameTaken, objectNotFound } from "./object-errors.ts";
import { resolveReferences, withReferences } from "./secret-references.ts";
import { buildSpec, changedFields, type FieldValue, isSet, parseSpec, readField } from "./spec.ts";
import { changedVmFields, MAXIMUM_OWNER_NAME_LENGTH, mergeVmSettings, namesStartSetting, vmOf } from "./vm-settings.ts";
import { hasNewMarks } from "#model/secret/credential-marks.ts";
import { writerOf } from "#model/applied.ts";
import { hasSameAfter } from "#model/after.ts";

export interface ObjectTarget {
  /** An object that exists can also be named by its ID. */
  readonly name: string;
  /** Absent or empty: the default project. */
  readonly project?: string | undefined;
  /** If set and not 0, the object must have this generation. */
  readonly generation?: number | undefined;
}

export interface ObjectInput extends ObjectTarget {
  readonly labels?: Readonly<Record<string, string>> | undefined;
  readonly spec?: Message | undefined;
  /** See `Metadata.applied_from`. Absent in an update: it stays. */
  readonly appliedFrom?: string | undefined;
  /** Only an apply gives these. Absent in an update: they stay. */
  readonly valueSources?: ValueSources | undefined;
  readonly returnsTo?: EarlierVersion | undefined;
}

/** Fields that are set in `spec` change, and `labels` are added. Everything else stays. */
export interface ObjectChanges extends ObjectInput {
  readonly resetFields?: readonly string[] | undefined;
  readonly removedLabels?: readonly string[] | undefined;
  /** Nothing stays: `spec` and `labels` are complete, as for a creation. */
  readonly replace?: boolean | undefined;
  /** See `LastWriter.restoredApplyIds`. */
  readonly restoredApplyIds?: readonly string[] | undefined;
}

/** Without `before`, the object is created. Without `after`, it is deleted. If both are the same, nothing changes. */
export type ObjectPlan<T extends KindMessage> =
  | { readonly before: undefined; readonly after: ObjectOf<T> }
  | { readonly before: ObjectOf<T>; readonly after: ObjectOf<T> | undefined };

/** @throws BlixardError INVALID_ARGUMENT */
export function projectOf(kind: Kind, { name, project = "" }: ObjectTarget): string {
  if (isProjectKind(kind)) return name;
  return project === "" ? DEFAULT_PROJECT : parseObjectName("project", project, "project");
}

/** An ID finds only objects of the target's project. @throws BlixardError OBJECT_NOT_FOUND, INVALID_ARGUMENT */
export function findObject<T extends KindMessage>(view: KindView, kind: Kind<T>, target: ObjectTarget): ObjectOf<T> {
  const name = target.name;
  const project = projectOf(kind, target);
  const found = isObjectId(name)
    ? view.objectById(kind, name)
    : view.object(kind, project, parseObjectName(nounOf(kind.name), name));
  if (found !== undefined && (isProjectKind(kind) || found.metadata.project === project)) return found;
  throw objectNotFound({ kind: kind.name, project, name });
}

/** @throws BlixardError INVALID_ARGUMENT, OBJECT_NAME_TAKEN, OBJECT_NOT_FOUND; errors of `assign` */
export function planCreate<T extends KindMessage>(
  view: KindView,
  kind: Kind<T>,
  input: ObjectInput,
  { id, change }: { readonly id: string; readonly change: Change },
): ObjectPlan<T> {
  const name = parseObjectName(nounOf(kind.name), input.name);
  if (kind.vm !== undefined && name.length > MAXIMUM_OWNER_NAME_LENGTH) {
    const hint = `Use at most ${MAXIMUM_OWNER_NAME_LENGTH} characters.`;
    throw invalid("name", `the name is too long, because the names of the ${kind.name}'s VMs begin with it`, hint);
  }
  const project = projectOf(kind, input);
  const labels = parseLabels(input.labels);
  const { spec, secretReferences } = planSpec(view, kind, { ...input, replace: true }, undefined);
  if (view.object(kind, project, name) !== undefined) throw objectNameTaken({ kind: kind.name, project, name });
  const { appliedFrom = "", valueSources } = input;
  const history = { generation: 1, created: change, updated: change, appliedFrom, valueSources };
  const metadata = create(MetadataSchema, { id, name, project, labels, secretReferences, ...history });
  const object = { ...create(kind.schema), metadata, spec };
  const request = { before: undefined, restatesVm: true, returnsTo: input.returnsTo };
  return { before: undefined, after: complete(view, kind, object, request) };
}

/** @throws BlixardError INVALID_ARGUMENT, OBJECT_NOT_FOUND, OBJECT_CHANGED; errors of `assign` */
export function planUpdate<T extends KindMessage>(
  view: KindView,
  kind: Kind<T>,
  changes: ObjectChanges,
  change: Change,
): ObjectPlan<T> {
  const before = findGeneration(view, kind, changes);
  const { metadata } = before;
  const { spec, secretReferences } = planSpec(view, kind, changes, before);
  const labels = parseLabels(changes.replace ? changes.labels : mergeLabels(metadata.labels, changes));
  const { appliedFrom = metadata.appliedFrom, valueSources = metadata.valueSources } = changes;
  const changed = changedFields(kind, before.spec, spec);
  // A recovery without the cluster's key empties secret fields.
  const fixed = changed.find((field) => !field.isChangeable && (!field.isSecret || isSet(before.spec, field)));
  if (fixed !== undefined) {
    throw invalid(
      `spec.${fixed.name}`,
      `"${fixed.field.title}" is decided when a ${nounOf(kind.name)} is created`,
      `Create another ${nounOf(kind.name)} with this setting.`,
    );
  }
  const keepsSettings =
    changed.every(({ name }) => kind.scalingFields?.includes(name)) &&
    changedVmFields(before.spec, spec).length === 0 &&
    hasSameContent(metadata.labels, labels) &&
    hasSameContent(metadata.secretReferences, secretReferences) &&
    hasSameAfter(metadata.valueSources, valueSources) &&
    !hasNewMarks(vmOf(before.spec), vmOf(spec)) &&
    appliedFrom === metadata.appliedFrom;
  const isSame = keepsSettings && changed.length === 0;
  // The same settings can have another result than last time, for example after a failed release.
  const restatesVm = kind.vm !== undefined && (changes.replace === true || namesStartSetting(changes.spec));
  if (isSame && !restatesVm) return { before, after: before };
  const next = {
    ...metadata,
    labels,
    secretReferences,
    appliedFrom,
    valueSources,
    generation: metadata.generation + 1,
    updated: change,
    ...((!keepsSettings || restatesVm) && {
      lastWriter: create(LastWriterSchema, writerOf(change, changes.restoredApplyIds)),
    }),
  };
  // The fields of a newer release stay.
  const unknown = before.spec.$unknown === undefined ? {} : { $unknown: before.spec.$unknown };
  const object = { ...before, metadata: next, spec: { ...spec, ...unknown } };
  const after = complete(view, kind, object, {
    before,
    restatesVm,
    isApplied: changes.replace,
    returnsTo: changes.returnsTo,
  });
  return { before, after: isSame && hasSameContent(before.assigned, after.assigned) ? before : after };
}

/** @throws BlixardError INVALID_ARGUMENT, OBJECT_NOT_FOUND, OBJECT_CHANGED, OBJECT_IN_USE; errors of `remains` */
export function planDelete<T extends KindMessage>(
  view: KindView,
  kind: Kind<T>,
  target: ObjectTarget,
  change: Change,
): ObjectPlan<T> {
  const before = findGeneration(view, kind, target);
  const name = nameOf(kind, before);
  if (isDefaultProject(name)) {
    throw invalid("name", `the ${nounOf(kind.name)} ${name.name} always exists`, "Delete the objects in it instead.");
  }
  const after = kind.remains?.(before, change, view);
  const users = view.usersOf(name);
  if (users.size > 0) throw objectInUse(name, [...users.values()]);
  return { before, after };
}

function planSpec<T extends KindMessage>(
  view: KindView,
  kind: Kind<T>,
  changes: ObjectChanges,
  before: ObjectOf<T> | undefined,
) {
  const { name, spec: given, replace: isComplete = false } = changes;
  const written = isComplete || before === undefined ? given : mergeSpec(kind, withReferences(kind, before), changes);
  const resolved = resolveReferences(view, kind, before?.metadata.project ?? projectOf(kind, changes), written);
  const parsed = parseSpec(kind, resolved.spec);
  const spec = (isComplete && before && kind.carryOver?.(before.spec, parsed)) || parsed;
  if (!isMessage(spec, SecretSpecSchema)) return { ...resolved, spec };
  const request = {
    name,
    given: given as SecretSpec | undefined,
    before: before as StoredSecret | undefined,
    isComplete,
  };
  return { ...resolved, spec: { ...spec, ...withValue(view, spec, request) } };
}

/** @throws BlixardError OBJECT_CHANGED; as `findObject` */
export function findGeneration<T extends KindMessage>(
  view: KindView,
  kind: Kind<T>,
  target: ObjectTarget,
): ObjectOf<T> {
  const object = findObject(view, kind, target);
  const actual = object.metadata.generation;
  const expected = target.generation ?? 0;
  if (expected !== 0 && expected !== actual) throw objectChanged(nameOf(kind, object), actual, expected);
  return object;
}

/** Adds what the server chooses. */
function complete<T extends KindMessage>(
  view: KindView,
  kind: Kind<T>,
  object: ObjectOf<T>,
  request: AssignRequest<T>,
): ObjectOf<T> {
  for (const used of usesOf(kind, object.metadata.project, object.spec)) {
    const usedKind = kindNamed(used.kind);
    if (!usedKind || !view.object(usedKind, used.project, used.name)) throw objectNotFound(used, used.field);
  }
  kind.validate?.(object, view);
  return kind.assign === undefined ? object : withPart(kind, object, "assigned", kind.assign(object, view, request));
}

/** The object with its live status, if its kind has one. */
export function withStatus<T extends KindMessage>(
  view: KindView,
  kind: Kind<T>,
  object: ObjectOf<T>,
  nowMs: number,
): ObjectOf<T> {
  return kind.status === undefined ? object : withPart(kind, object, "status", kind.status(object, view, nowMs));
}

function withPart<T extends KindMessage>(
  { schema }: Kind,
  object: ObjectOf<T>,
  part: "assigned" | "status",
  value: object,
): ObjectOf<T> {
  return { ...object, [part]: create(schema, { [part]: value })[part] };
}

function mergeSpec(kind: Kind, current: Message, { spec, resetFields = [] }: ObjectChanges): Message {
  const isOfVm = (name: string): boolean => kind.vm !== undefined && name.startsWith("vm.");
  const unknown = resetFields.find((name) => !isOfVm(name) && !kind.fields.some((field) => field.name === name));
  if (unknown !== undefined) {
    const names = kind.fields.map(({ name }) => name).join(", ");
    throw invalid(
      "resetFields",
      `a ${nounOf(kind.name)} has no field ${describe(unknown)}`,
      `Its fields are ${names}.`,
    );
  }
  // An image replaces the template.
  const resets = vmOf(spec)?.image ? [...resetFields, "template"] : resetFields;
  const valueOf = (field: SpecField): FieldValue => {
    if (isSet(spec, field)) return readField(spec, field);
    return resets.includes(field.name) ? undefined : readField(current, field);
  };
  return buildSpec(kind, valueOf, kind.vm && mergeVmSettings(current, spec, resetFields.filter(isOfVm)));
}

type Labels = Readonly<Record<string, string>>;

function mergeLabels(current: Labels, { labels, removedLabels = [] }: ObjectChanges): Labels {
  const unknown = removedLabels.find((key) => !Object.hasOwn(current, key));
  if (unknown !== undefined) {
    throw invalid("removedLabels", `there is no label ${describe(unknown)}`, "Give the key of a label that exists.");
  }
  return { ...Object.fromEntries(Object.entries(current).filter(([key]) => !removedLabels.includes(key))), ...labels };
}
