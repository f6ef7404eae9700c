/** Plans an apply for the objects of every declared kind. Changes nothing. */
import { create, fromJson, type JsonObject, type Message, toJson } from "@bufbuild/protobuf";
import { type Declaration, DeclarationSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { ChangeSchema, type ObjectReference, ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { allKinds, kindNamed } from "#kinds/all-kinds.ts";
import {
  type Kind,
  type KindMessage,
  type KindView,
  nameOf,
  type ObjectOf,
  pathOf,
  type SpecField,
} from "#kinds/kind.ts";
import { linksOf, usesOf } from "#kinds/links.ts";
import { describeObject, valueTaken } from "#kinds/object-errors.ts";
import { planCreate, planUpdate } from "#kinds/plan-object.ts";
import { buildSpec, changedFields, type FieldValue, parseSpec, readField } from "#kinds/spec.ts";
import { invalid } from "#model/names.ts";
import { vmIdOf } from "#store/repositories/vm-repository.ts";
import { checkPowers } from "../objects/object-admission.ts";
import { type Planning, type Step, stepFor, type Target } from "./steps.ts";
import type { QuotaCheck } from "./plan-quotas.ts";

/** @throws BlixardError INVALID_ARGUMENT */
function inputOf({ project, name, declaration: { content } }: Target) {
  const kind = content.case === "object" ? kindNamed(content.value.kind) : undefined;
  if (content.case !== "object" || kind === undefined) throw new BlixardError("INTERNAL", `${name} has no kind`);
  let spec: Message;
  try {
    spec = fromJson(kind.specSchema, content.value.spec ?? {});
  } catch {
    // The parser's message quotes the value, which may be a secret.
    const fields = kind.fields.map((field) => field.name).join(", ");
    throw invalid("spec", `this is not the spec of a ${kind.name}`, `Its fields are ${fields}.`);
  }
  return { kind, input: { project, name, labels: content.value.labels, spec } };
}

/** Each object comes after those that it uses. Otherwise, the order is that of the kinds, then that of the file. */
export function inOrderOfUse(
  targets: readonly Target[],
  attempt: <T>(index: number, work: () => readonly T[]) => readonly T[],
  usedBy: (target: Target) => readonly { readonly path: string; readonly field: string }[] = declaredUses,
): readonly Target[] {
  const byPath = new Map(targets.map((target) => [pathOf(target), target]));
  const rankOf = ({ kind }: Target): number => allKinds.findIndex(({ name }) => name === kind);
  const ordered = new Set<Target>();
  function visit(target: Target, way: readonly Target[]): void {
    if (ordered.has(target)) return;
    attempt(target.index, () => {
      const longer = [...way, target];
      for (const { path, field } of usedBy(target)) {
        const used = byPath.get(path);
        if (used !== undefined && longer.includes(used)) {
          const circle = [...longer.slice(longer.indexOf(used)), used].map(describeObject).join(" → ");
          throw invalid(field, `the references form a circle: ${circle}`, "Remove one of them.");
        }
        if (used !== undefined) visit(used, longer);
      }
      return [];
    });
    ordered.add(target);
  }
  for (const target of targets.toSorted((a, b) => rankOf(a) - rankOf(b))) visit(target, []);
  return [...ordered];
}

function declaredUses(target: Target) {
  const { kind, input } = inputOf(target);
  const uses = usesOf(kind, target.project, parseSpec(kind, input.spec));
  return uses.map((used) => ({ path: pathOf(used), field: used.field }));
}

/** Each object is planned in a view that has the earlier ones, so what they choose and claim is validated too. */
export function createObjectPlanner(stored: KindView) {
  const { view, add, claim } = createOverlay(stored);
  const change = create(ChangeSchema);

  function plan(planning: Planning, target: Target, requireQuota: QuotaCheck): Step | undefined {
    const { kind, input } = inputOf(target);
    const spec = parseSpec(kind, input.spec);
    const uses = usesOf(kind, target.project, spec);
    for (const used of uses) planning.use(target, used);
    // It is declared, and has a problem of its own.
    if (uses.some((used) => !view.object(kindNamed(used.kind) ?? kind, used.project, used.name))) return undefined;
    const before = stored.object(kind, target.project, target.name);
    if (kind.usage !== undefined) requireQuota(target, before && kind.usage(before.spec), kind.usage(spec));
    if (before === undefined) {
      planning.authorize(kind, "create", target.project);
      const created = { ...input, appliedFrom: planning.appliedFrom };
      // Any UUID will do, because the object gets another one when it is written.
      add(
        kind,
        checkPowers(kind, planning, planCreate(view, kind, created, { id: vmIdOf(pathOf(target)), change })).after,
      );
      return stepFor("create", target, ({ objects }, request, signal) =>
        objects.create(kind, { ...request, ...created }, signal),
      );
    }
    const changes = { ...input, replace: true, generation: before.metadata.generation };
    const { after = before } = checkPowers(kind, planning, planUpdate(view, kind, changes, change));
    if (after === before) return undefined;
    planning.authorize(kind, "update", target.project);
    add(kind, after);
    return stepFor(
      "update",
      target,
      ({ objects }, request, signal) => objects.update(kind, { ...request, ...changes }, signal),
      differenceOf(kind, before, after),
    );
  }

  return { view, plan, claim };
}

function differenceOf(kind: Kind, before: ObjectOf, after: ObjectOf) {
  const changed = changedFields(kind, before.spec, after.spec);
  const labelsOf = ({ metadata }: ObjectOf): string =>
    JSON.stringify(Object.entries(metadata.labels).map(String).toSorted());
  const shown = (object: ObjectOf): Declaration =>
    declareObject(kind, object, (field) =>
      changed.includes(field) && !field.isSecret ? readField(object.spec, field) : undefined,
    );
  const fields = [
    ...(labelsOf(before) === labelsOf(after) ? [] : [{ name: "labels", cost: "at-once" }]),
    ...changed.map(({ name, isSecret }) => ({ name, cost: "at-once", secret: isSecret })),
  ];
  return { fields, before: shown(before), after: shown(after) };
}

export function declareObject(
  kind: Kind,
  { metadata }: ObjectOf,
  valueOf: (field: SpecField) => FieldValue,
): Declaration {
  const { name, project, labels } = metadata;
  const spec = toJson(kind.specSchema, buildSpec(kind, valueOf)) as JsonObject;
  return create(DeclarationSchema, {
    name,
    project,
    content: { case: "object", value: { kind: kind.name, labels, spec } },
  });
}

function createOverlay(stored: KindView) {
  const added = new Map<string, ObjectOf>();
  const claims = new Map<string, Map<string, ObjectReference>>();
  const claimsOf = (scope: string) => claims.getOrInsertComputed(scope, () => new Map(stored.claims(scope)));
  const addedOf = <T extends KindMessage>({ name }: Kind<T>) =>
    added.entries().flatMap(([path, object]) => (path.startsWith(`${name}/`) ? [object as ObjectOf<T>] : []));
  const own: Pick<KindView, "object" | "objectById" | "objects" | "claims"> = {
    object: <T extends KindMessage>(kind: Kind<T>, project: string, name: string) =>
      (added.get(pathOf({ kind: kind.name, project, name })) as ObjectOf<T> | undefined) ??
      stored.object(kind, project, name),
    objectById: (kind, id) => addedOf(kind).find(({ metadata }) => metadata.id === id) ?? stored.objectById(kind, id),
    objects(kind, range) {
      const kept = stored.objects(kind, range).filter((object) => !added.has(pathOf(nameOf(kind, object))));
      const more = addedOf(kind).filter(({ metadata }) => (range?.project ?? metadata.project) === metadata.project);
      return [...kept, ...more].values();
    },
    claims: claimsOf,
  };
  // Everything else is read from the stored view, whose properties may be getters.
  const view = Object.assign(Object.create(stored) as KindView, own);

  /** @throws BlixardError VALUE_TAKEN */
  const claim: Planning["claim"] = ({ kind, project, name, id }, before, after) => {
    for (const { scope, value } of before.claims) claimsOf(scope).delete(value);
    for (const wanted of after.claims) {
      const other = claimsOf(wanted.scope).get(wanted.value);
      if (other !== undefined) throw valueTaken(wanted, other, project);
      claimsOf(wanted.scope).set(wanted.value, create(ObjectReferenceSchema, { kind, project, name, id }));
    }
  };

  function add(kind: Kind, object: ObjectOf | undefined): void {
    if (object === undefined) return;
    const name = nameOf(kind, object);
    claim(
      { ...name, id: object.metadata.id },
      linksOf(kind, view.object(kind, name.project, name.name)),
      linksOf(kind, object),
    );
    added.set(pathOf(name), object);
  }

  return { view, add, claim };
}
