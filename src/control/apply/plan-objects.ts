/** Plans an apply for the objects of every declared kind. Changes nothing. */
import { create, fromJson, isMessage, type JsonObject, type Message, toJson } from "@bufbuild/protobuf";
import { type Declaration, DeclarationSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { GroupSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { JobSchema } from "#gen/api/blixard/v1/job_pb.ts";
import type { VmSpec as VmSpecMessage } from "#gen/api/blixard/v1/vm_pb.ts";
import { type Change, ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { ServiceSchema } from "#gen/api/blixard/v1/service_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { hasSameContent } from "#base/same-content.ts";
import { allKinds, kindNamed } from "#kinds/all-kinds.ts";
import { isProjectKind, type Kind, type ObjectOf, pathOf, type SpecField } from "#kinds/kind.ts";
import { type UsedObject, usesOf } from "#kinds/links.ts";
import { describeObject, titleOfObject } from "#kinds/object-errors.ts";
import { planCreate, planUpdate } from "#kinds/plan-object.ts";
import { buildSpec, changedFields, type FieldValue, parseSpec, readField } from "#kinds/spec.ts";
import { invalid } from "#model/names.ts";
import { vmIdOf } from "#store/repositories/vm-repository.ts";
import { checkPowers, type ObjectRequest } from "../objects/object-admission.ts";
import { networkKind, vmsIn } from "#kinds/declared/network/network.ts";
import { claimOfVolume } from "#kinds/declared/vm-links.ts";
import { requireRoomToGrow, userOf, volumeKind } from "#kinds/declared/volume.ts";
import { withTrueLabels, withTrueValues } from "#wire/hidden-values.ts";
import { vmSpecFromMessage } from "#wire/vm-spec-codec.ts";
import type { VmIntent, VmSpec } from "#model/vm/vm.ts";
import { findReferences, hasOwnSecret, usesOfReferences, withReferences } from "#kinds/secret-references.ts";
import { vmOf } from "#kinds/vm-settings.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { heldByObject, wantedByObject } from "./claims.ts";
import { hasGuest } from "./give-way.ts";
import { servesClients } from "./handovers.ts";
import { withoutVms } from "./planned-view.ts";
import { growthBetween } from "./pools.ts";
import {
  type Attempt,
  LEAVES_STACK,
  NEW_MARKS,
  NEW_ORDER,
  type Planning,
  type Step,
  stepFor,
  type DeclaredObject,
  type Transition,
} from "./steps.ts";
import {
  differenceOfVms,
  releaseNotesOf,
  startsGuests,
  useImageAndVolumes,
  withKeptCount,
  withMembers,
  withVolumesOfRuns,
} from "./plan-owners.ts";
import { sourcesOf } from "./variables.ts";
import { notesOfPorts } from "./port-notes.ts";
import { hasNewMarks } from "#model/secret/credential-marks.ts";
import { hasSameAfter } from "#model/after.ts";

/** @throws BlixardError INVALID_ARGUMENT */
function inputOf({ project, name, earlier, declaration: { content, credentialMarks } }: DeclaredObject) {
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
  const vm = vmOf(spec);
  if (vm !== undefined) vm.credentialMarks = [...vm.credentialMarks, ...credentialMarks];
  const returnsTo = earlier?.version && { ...earlier.version, isCountDeclared: earlier.isCountDeclared };
  return { kind, input: { project, name, labels: content.value.labels, spec, returnsTo } };
}

/** Each object comes after those that it uses. Otherwise, the order is that of the kinds, then that of the file. */
export function inOrderOfUse(
  targets: readonly DeclaredObject[],
  attempt: Attempt,
  usedBy: (target: DeclaredObject) => readonly { readonly path: string; readonly field: string }[] = declaredUses,
): readonly DeclaredObject[] {
  const byPath = new Map(targets.map((target) => [pathOf(target), target]));
  const rankOf = ({ kind }: DeclaredObject): number => allKinds.findIndex(({ name }) => name === kind);
  const ordered = new Set<DeclaredObject>();
  function visit(target: DeclaredObject, way: readonly DeclaredObject[]): void {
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

function usesOfInput(kind: Kind, { project, spec }: Input): readonly UsedObject[] {
  const secrets = usesOfReferences(findReferences(kind, spec)).map((use) => ({ ...use, project }));
  // A spec that names secrets is parsed later, with their values. A project cannot wait for the secrets that are in it.
  return [
    ...usesOf(kind, project, secrets.length > 0 ? spec : parseSpec(kind, spec)),
    ...(isProjectKind(kind) ? [] : secrets),
  ];
}

function declaredUses(target: DeclaredObject) {
  const { kind, input } = inputOf(target);
  const uses = usesOfInput(kind, input);
  return uses.map((used) => ({ path: pathOf(used), field: used.field }));
}

/**
 * Returns undefined if the object uses one that is declared, and has a problem of its own.
 * @param add puts the result into the view in which later objects are planned
 */
export function planObject(
  planning: Planning,
  target: DeclaredObject,
  add: (kind: Kind, object: ObjectOf) => void,
): Transition | undefined {
  const { view, planned, pools } = planning;
  const { kind, input: given } = inputOf(target);
  withTrueValues(kind.specSchema, given.spec, "spec");
  withTrueLabels(given.labels);
  const uses = usesOfInput(kind, given);
  planning.use(target, ...uses);
  const vm = vmOf(given.spec);
  if (vm !== undefined) useImageAndVolumes(planning, target, given.spec);
  if (uses.some((used) => !planned.object(kindNamed(used.kind) ?? kind, used.project, used.name))) return undefined;
  const before = view.object(kind, target.project, target.name);
  const valueSources = vm && sourcesOf(planning.principal, target, vm, before?.metadata.valueSources);
  const input = { ...given, spec: withKeptCount(given.spec, before), valueSources };
  const { after, ...steps } =
    before === undefined
      ? planCreation(planning, target, kind, input)
      : planChange(planning, target, kind, input, before);
  add(kind, after);
  const transition = {
    ...target,
    ...steps,
    step: steps.step && { ...steps.step, startsGuests: startsGuests(before, after) },
    uses,
    changesOnlySelector: changesOnlySelector(before, after),
    held: heldByObject(kind, before),
    wanted: wantedByObject(kind, before, after),
    withdrawn: before && kind.withdraws?.(before, after, view),
    growth: growthBetween(pools.ofObject(kind, before), pools.ofObject(kind, after)),
  };
  if (isMessage(after, JobSchema)) return withVolumesOfRuns(planning, transition, after);
  return isMessage(after, GroupSchema) ? withMembers(planning, transition, after) : transition;
}

function changesOnlySelector(before: ObjectOf | undefined, after: ObjectOf): boolean {
  if (!isMessage(before, ServiceSchema) || !isMessage(after, ServiceSchema)) return false;
  const { select } = after.spec;
  return !hasSameContent(before.spec.select, select) && hasSameContent({ ...before.spec, select }, after.spec);
}

type Input = ReturnType<typeof inputOf>["input"];
type ObjectSteps = Pick<Transition, "step" | "borrowed" | "untilPruning" | "giveWay"> & { readonly after: ObjectOf };

function changeAt({ timeMs }: Planning): Change {
  return create(ChangeSchema, { time: timeToMessage(timeMs) });
}

function planCreation(planning: Planning, target: DeclaredObject, kind: Kind, input: Input): ObjectSteps {
  planning.authorize(kind, "create", target.project);
  const created = { ...input, appliedFrom: target.earlier?.appliedFrom ?? planning.appliedFrom };
  // Any UUID will do, because the object gets another one when it is written.
  const identity = { id: vmIdOf(pathOf(target)), change: changeAt(planning) };
  const after = checkPowers(kind, planning, planCreate(planning.planned, kind, created, identity)).after as ObjectOf;
  const details = { notes: notesOfPorts(kind.powers?.(after.spec)), warnings: [...(kind.warnings?.(after) ?? [])] };
  const stepWith = (spec: Message): Step =>
    stepFor("create", target, { verb: "create", kind, input: { ...created, spec } }, details);
  const untilPruning = kind.withoutClaims && { step: stepWith(kind.withoutClaims(after.spec)) };
  return { after, step: stepWith(input.spec), untilPruning, giveWay: () => undefined };
}

function planChange(
  planning: Planning,
  target: DeclaredObject,
  kind: Kind,
  input: Input,
  before: ObjectOf,
): ObjectSteps {
  // Files often share their project, which is never pruned while it has objects.
  const leavesStack = !isProjectKind(kind) && planning.isOfOtherStack(before.metadata.appliedFrom);
  const changes = { ...input, replace: true, ...(leavesStack && { appliedFrom: "" }) };
  const volume =
    kind.name === volumeKind.name ? planning.view.object(volumeKind, target.project, target.name) : undefined;
  const user = volume && userOf(planning.view, volume);
  // A detach may wait for the second copy. The change to one copy ends that wait, so it must not wait for the detach.
  const endsWait = volume?.spec.copies === 2 && user?.disk.volume.state === "released";
  const isDetached = user !== undefined && !endsWait && planning.isInApply({ ...user.vm.intent, kind: "vm" });
  const view = isDetached ? withoutVms(planning.planned) : planning.planned;
  const { after = before } = checkPowers(kind, planning, planUpdate(view, kind, changes, changeAt(planning)));
  if (after === before) return { after, step: undefined, giveWay: () => undefined };
  planning.authorize(kind, "update", target.project);
  // Without its VM, the volume seems to be on no node.
  if (volume && isDetached && isMessage(after, volumeKind.schema))
    requireRoomToGrow(planning.planned, volume, after.spec.sizeBytes);
  const difference = differenceOf(kind, before, after);
  const isChanged = (field: string): boolean => difference.fields.some(({ name }) => name === field);
  if (isChanged("network")) requireMovingGuests(planning, target, kind, before);
  const { generation } = before.metadata;
  const writing = (spec: Message): ObjectRequest => ({ verb: "update", kind, input: { ...changes, spec, generation } });
  const release = kind.withoutClaims && stepFor("release", target, writing(kind.withoutClaims(before.spec)));
  return {
    after,
    step: stepFor("update", target, writing(input.spec), {
      ...difference,
      notes: [
        ...releaseNotesOf(planning, before, after),
        ...notesOfPorts(kind.powers?.(after.spec), kind.powers?.(before.spec)),
      ],
      warnings: [...(kind.warnings?.(after) ?? [])],
    }),
    borrowed:
      isDetached && isChanged("copies")
        ? [{ ...claimOfVolume(target.project, target.name), description: "another number of copies" }]
        : [],
    untilPruning: servesClients(target) ? { step: undefined } : undefined,
    giveWay: (need, isWritten) => (isWritten ? {} : "scope" in need ? { step: release } : undefined),
  };
}

function declaredSpecOf({ targets }: Planning, { project, name }: VmIntent): VmSpec | undefined {
  const content = targets.get(pathOf({ kind: "vm", project, name }))?.declaration.content;
  return content?.case === "vm" && content.value.spec ? vmSpecFromMessage(content.value.spec) : undefined;
}

/** A rule or a service moves at once. Guests that are meant to follow it would be without it until their restart. */
function requireMovingGuests(planning: Planning, target: DeclaredObject, kind: Kind, before: ObjectOf): void {
  const { view } = planning;
  const name = kind.uses?.(before.spec).find((used) => used.kind === networkKind.name)?.name ?? "";
  const left = view.object(networkKind, target.project, name);
  const follower =
    left &&
    vmsIn(view, left)
      .filter(hasGuest)
      .find(({ intent }) => {
        const network = declaredSpecOf(planning, intent)?.network;
        return network?.kind === "private" && network.network !== name;
      });
  if (follower !== undefined)
    planning.requireRestart(
      `${titleOfObject(target)} leaves network ${name}, in which VM ${follower.intent.name} stays while it runs`,
    );
}

function differenceOf(kind: Kind, before: ObjectOf, after: ObjectOf) {
  const written = (object: ObjectOf): Message => withReferences(kind, object);
  const rewritten = changedFields(kind, written(before), written(after));
  const changed = [...new Set([...rewritten, ...changedFields(kind, before.spec, after.spec)])];
  const isHidden = (field: SpecField): boolean => [before, after].some((object) => hasOwnSecret(object, field));
  const labelsOf = ({ metadata }: ObjectOf): string =>
    JSON.stringify(Object.entries(metadata.labels).map(String).toSorted());
  const ofVms = kind.vm && differenceOfVms(before, after);
  const costOf = (field: string): string => (ofVms && field === "template" ? ofVms.costOfStart : "at-once");
  const hasNewOrder = !hasSameAfter(before.metadata.valueSources, after.metadata.valueSources);
  const shown = (object: ObjectOf): Declaration =>
    declareObject(
      kind,
      object,
      (field) => (changed.includes(field) && !isHidden(field) ? readField(written(object), field) : undefined),
      ofVms?.shownOf(object),
    );
  const fields = [
    ...(labelsOf(before) === labelsOf(after) ? [] : [{ name: "labels", cost: "at-once" }]),
    ...changed.map((field) => ({ name: field.name, cost: costOf(field.name), secret: isHidden(field) })),
    ...(ofVms?.fields ?? []),
    ...(hasNewOrder ? [NEW_ORDER] : []),
    ...(ofVms?.fields.length === 0 && hasNewMarks(vmOf(before.spec), vmOf(after.spec)) ? [NEW_MARKS] : []),
    ...(before.metadata.appliedFrom === after.metadata.appliedFrom ? [] : [LEAVES_STACK]),
  ];
  return { fields, before: shown(before), after: shown(after) };
}

export function declareObject(
  kind: Kind,
  { metadata }: ObjectOf,
  valueOf: (field: SpecField) => FieldValue,
  vm?: VmSpecMessage,
): Declaration {
  const { name, project, labels } = metadata;
  const spec = toJson(kind.specSchema, buildSpec(kind, valueOf, vm)) as JsonObject;
  return create(DeclarationSchema, {
    name,
    project,
    after: metadata.valueSources?.after ?? {},
    content: { case: "object", value: { kind: kind.name, labels, spec } },
  });
}
