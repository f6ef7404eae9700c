/**
 * Compares declarations with the cluster, and validates every change. Changes nothing. The steps come in this order:
 *
 *   most objects, each after what it uses ─► images ─► templates ─► VMs ─► jobs, groups ─► deletions, in reverse
 *
 * A step that needs what another one frees comes later (`plan-order.ts`).
 */
import { create } from "@bufbuild/protobuf";
import { type ApplyProblem, ApplyProblemSchema, type Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { ImageSourceSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { EarlierRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import {
  describe,
  invalid,
  InvalidFieldError,
  listFirst,
  parseImageName,
  parseObjectName,
  parseVmName,
} from "#model/names.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { type UsedObject, useOfProject } from "#kinds/links.ts";
import { describeObject, objectNotFound, titleOfObject } from "#kinds/object-errors.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { requireRole } from "#model/access/principal.ts";
import { parseOrigin } from "#model/applied.ts";
import { parseProjectName } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { checkHolding } from "#store/cache/check-quota.ts";
import type { Vm } from "#model/vm/vm.ts";
import { withTrueValues } from "#wire/hidden-values.ts";
import type { StoredObject } from "../stacks/stack-objects.ts";
import { checkClaims } from "./check-claims.ts";
import { type ConsentFields, consentTo } from "./consent.ts";
import { type Dependencies, planAfter } from "./plan-after.ts";
import { planData } from "./plan-data.ts";
import { planImageOrTemplate, withStagedVersions } from "./plan-images.ts";
import { inOrderOfUse, planObject } from "./plan-objects.ts";
import { type Order, planOrder } from "./plan-order.ts";
import { describeKept, findPruned, planDeletion, transitionOfDeletion } from "./plan-prune.ts";
import { createTakeoverCheck, planStacks, recogniseOtherStacks, type StackInput } from "./plan-stacks.ts";
import { describeLeft } from "./sort-undeclared.ts";
import { createVmPlanner } from "./plan-vms.ts";
import { createPlannedView } from "./planned-view.ts";
import { createPools } from "./pools.ts";
import { reserveAddresses } from "./reserve-addresses.ts";
import type { Attempt, Caller, Planning, StackPlan, Step, DeclaredObject, Transition } from "./steps.ts";
import { declaredVersions, isOnItsWayOut, ownerOf, ownsVms } from "./plan-owners.ts";

export const MAXIMUM_OBJECTS = 10_000;
const MAXIMUM_PROBLEMS = 100;
const NAMED_OBJECTS = 10;

export interface ApplyInput extends Caller, StackInput {
  /** Declarations that name no project get this one. It is undefined if the caller has several. */
  readonly project: string | undefined;
  readonly declarations: readonly Declaration[];
  /** An apply that goes back has one for each declaration. */
  readonly earlier?: readonly EarlierRecord[] | undefined;
  /** An apply that goes back deletes these. The positions in their problems follow those of the declarations. */
  readonly removed?: readonly ObjectName[] | undefined;
  /** The way back only stops the VMs with these paths, because their disks have data. */
  readonly retired?: ReadonlySet<string> | undefined;
  /** The apply takes itself back, so no user sees this plan before it is carried out. */
  readonly isRollback?: boolean | undefined;
}

/** It has no steps if it has problems. */
export interface Plan extends Order {
  readonly warnings: readonly string[];
  /** It covers exactly the data that this plan deletes, or takes from programs. */
  readonly consent: ConsentFields;
  /** These sentences say where programs find other data. */
  readonly dataNotes: readonly string[];
  /** Programs leave the volumes with these paths, which have no data. */
  readonly leftEmpty: readonly string[];
  readonly restartReason: string;
  readonly problems: readonly ApplyProblem[];
  readonly targets: readonly DeclaredObject[];
  readonly unchanged: number;
  readonly appliedFrom: string;
  readonly stack: StackPlan;
  /** The stack has created these VMs, and no longer declares them. Their deletion may have begun earlier. */
  readonly prunedVmIds: readonly string[];
  readonly versions: ReturnType<typeof declaredVersions>;
  /** See `ApplyPlan.leavingMembers`. */
  readonly leavingMembers: readonly Vm[];
  readonly dependencies: Dependencies;
  /** These are the declared projects, and those in which something is pruned. */
  readonly projects: readonly string[];
  /** A VM that gets no node may need the place of one whose deletion is deferred. Only a later plan can see that. */
  readonly mayDisplaceVms: boolean;
}

export function problemOf(error: BlixardError, declaration: number | undefined): ApplyProblem {
  const { code, field = "", hint = "" } = error;
  const message = error instanceof InvalidFieldError ? error.problem : error.message;
  return create(ApplyProblemSchema, { ...(declaration !== undefined && { declaration }), code, field, message, hint });
}

/** @throws the reason of the signal of `turns` */
export async function planApply(stored: StoreView, input: ApplyInput, timeMs: number, turns: Turns): Promise<Plan> {
  const { header, declarations } = input;
  const view = withStagedVersions(stored, declarations, input.project);
  const { problems, attempt } = createProblemList();
  const targets = new Map<string, DeclaredObject>();
  const named = await flatMapInTurns([...declarations.entries()], turns, ([index, declaration]) =>
    attempt(index, () => {
      const target = targetOf(input, declaration, index);
      addTarget(targets, target);
      return [target];
    }),
  );
  const projects = new Set([...named, ...(input.removed ?? [])].map(({ project }) => project));
  if (header.stackId !== "" && declarations.length === 0) projects.add(projectOfStack(input));
  const stack = planStacks(view, input, named, projects);
  if (header.pruneAll) targets.clear();
  const declared = header.pruneAll ? [] : withKnownProjects(view, named, attempt);
  const search = { ...input, view, targets, stack };
  const { pruned, undeclared, obsolete, otherProjects, keptProjects, keptVolumes } = findPruned(search, projects);
  const positions = new Map(input.removed?.map((object, index) => [pathOf(object), declarations.length + index]));
  const deleting = findDeleting(view, projects.union(new Set(pruned.map(({ project }) => project))), pruned);
  const leaving = new Map([...deleting, ...pruned].map((object) => [pathOf(object), object]));
  const draft = createDraft(input, { view, targets, timeMs, stack, declared, leaving });
  const { planning } = draft;
  const transitions = await planDeclared(draft, declared, attempt, turns);
  const facts = {
    ...input,
    staying: transitions,
    undeclared: [...new Set([...pruned, ...(input.removed ? [] : undeclared)])],
    positions,
  };
  const { staying, ...data } = planData(planning, facts, attempt);
  checkClaims(planning, staying, attempt);
  const dependencies = planAfter(planning, attempt);
  if (header.prune && declarations.length === 0 && !(header.pruneAll && header.stackId !== ""))
    attempt(undefined, refuseEmptyFile);
  // The object of an invalid declaration would look as if it were no longer declared.
  const mayPrune = problems.size === 0;
  const deletions = await flatMapInTurns([...leaving.values()], turns, (object) => {
    const { target, used } = draft.uses.get(pathOf(object)) ?? {};
    // The file now names it as an external one.
    if (used !== undefined && obsolete.includes(object)) return [];
    const [step] = attempt(positions.get(pathOf(object)) ?? target?.index, () => {
      if (!mayPrune) return [];
      return used === undefined ? planDeletion(planning, object) : refusePruningOf(used);
    });
    return [transitionOfDeletion(planning, object, step)];
  });
  const { steps, waits } = await planOrder(planning, [...staying, ...deletions], attempt, turns);
  checkTrash(planning, staying, deletions, steps, attempt);
  const left = named.length < declarations.length ? [] : undeclared.filter((object) => !leaving.has(pathOf(object)));
  const erased = deletions.filter(({ step }) => step !== undefined && step.change.lostDisks.length > 0);
  return {
    steps: problems.size === 0 ? steps : [],
    waits: problems.size === 0 ? waits : [],
    warnings: [
      ...data.warnings,
      ...describeLeft(search, left),
      ...describeKept(search, named.length < declarations.length ? [] : keptVolumes),
      ...(header.prune ? describeSpared(stack.doubtful, otherProjects) : []),
      ...keptProjects,
    ],
    consent: consentTo(erased, data.left),
    dataNotes: data.notes,
    leftEmpty: data.leftEmpty.map(pathOf),
    restartReason: draft.restartReason(),
    problems: [...problems.values()].toSorted((a, b) => (a.declaration ?? Infinity) - (b.declaration ?? Infinity) || 0),
    targets: declared,
    unchanged: problems.size === 0 ? staying.filter(({ step }) => step === undefined).length : 0,
    appliedFrom: stack.id,
    stack,
    prunedVmIds: pruned.flatMap(({ vm }) => vm?.intent.id ?? []),
    versions: declaredVersions(planning),
    leavingMembers: planning.leavingVms.filter((vm) => isMemberInApply(planning, vm)),
    dependencies,
    projects: [...projects.union(new Set(pruned.map(({ project }) => project)))].toSorted(),
    mayDisplaceVms: steps.some(({ change, stage }) => stage.kind === "prune" && change.kind === "vm"),
  };
}

function createProblemList() {
  const problems = new Map<string, ApplyProblem>();
  /** Goes on after a refusal, so that the user gets all problems at once. */
  function attempt<T>(index: number | undefined, work: () => readonly T[]): readonly T[] {
    try {
      return problems.size < MAXIMUM_PROBLEMS ? work() : [];
    } catch (error) {
      if (!(error instanceof BlixardError)) throw error;
      problems.getOrInsertComputed(`${index ?? error.message}`, () => problemOf(error, index));
      return [];
    }
  }
  return { problems, attempt };
}

interface Scope extends Pick<Planning, "view" | "targets" | "timeMs" | "stack"> {
  readonly declared: readonly DeclaredObject[];
  /** The keys are their paths. */
  readonly leaving: ReadonlyMap<string, StoredObject>;
}

type Draft = ReturnType<typeof createDraft>;

/** Returns what the planners of single objects are given, and what they report while they work. */
function createDraft(input: ApplyInput, { view, targets, timeMs, stack, declared, leaving }: Scope) {
  const { header } = input;
  const isInApply = (object: ObjectName): boolean => targets.has(pathOf(object)) || leaving.has(pathOf(object));
  const uses = new Map<string, { readonly target: DeclaredObject; readonly used: UsedObject }>();
  const { view: planned, add } = createPlannedView(view, targets, isInApply, reserveAddresses(input));
  let restartReason = "";
  const planning: Planning = {
    ...input,
    view,
    targets,
    timeMs,
    planned,
    isInApply,
    pools: createPools(view, planned),
    stack,
    appliedFrom: stack.id,
    leavingVms: [...leaving.values()].flatMap(({ vm }) => vm ?? []),
    isOfOtherStack: recogniseOtherStacks(view, header, stack, declared),
    requireRestart(reason) {
      if (!header.restart)
        throw new BlixardError("VM_STATE_CONFLICT", reason, { hint: "To restart it, add --restart." });
      restartReason ||= reason;
    },
    use(target, ...all) {
      for (const used of all) uses.getOrInsert(pathOf(used), { target, used });
      const missing = all.filter((used) => {
        const kind = kindNamed(used.kind);
        return kind !== undefined && !targets.has(pathOf(used)) && !view.object(kind, used.project, used.name);
      });
      const [first] = missing;
      if (first === undefined) return;
      const error = objectNotFound(first, first.field);
      const others = [...new Set(missing.map(titleOfObject))].slice(1);
      if (others.length > 0) error.message += `, and no ${others.join(" or ")}`;
      throw error;
    },
  };
  return { planning, add, uses, restartReason: () => restartReason };
}

/** Each object comes after what it uses. */
async function planDeclared(
  { planning, add }: Draft,
  declared: readonly DeclaredObject[],
  attempt: Attempt,
  turns: Turns,
): Promise<readonly Transition[]> {
  const refuseTakeover = createTakeoverCheck(planning);
  const plan = (some: readonly DeclaredObject[], planOne: (target: DeclaredObject) => Transition | undefined) =>
    flatMapInTurns(some, turns, (target) =>
      attempt(target.index, () => {
        if (target.kind !== projectKind.name) planning.use(target, useOfProject(target.project));
        refuseTakeover(target);
        const transition = planOne(target);
        return transition === undefined ? [] : [transition];
      }),
    );
  const ofCase = (name: Declaration["content"]["case"]) =>
    declared.filter(({ declaration }) => declaration.content.case === name);
  const objects = inOrderOfUse(ofCase("object"), attempt);
  const planObjects = (some: readonly DeclaredObject[]) => plan(some, (target) => planObject(planning, target, add));
  return [
    ...(await planObjects(objects.filter((each) => !ownsVms(each)))),
    ...(await plan([...ofCase("image"), ...ofCase("template")], (target) => planImageOrTemplate(planning, target))),
    ...(await plan(ofCase("vm"), createVmPlanner(planning))),
    ...(await planObjects(objects.filter(ownsVms))),
  ];
}

function refusePruningOf(used: UsedObject): never {
  const message = `--prune would delete ${describeObject(used)}, which is no longer declared`;
  throw new BlixardError("OBJECT_IN_USE", message, { field: used.field, hint: "Declare it again." });
}

/** @throws BlixardError INVALID_ARGUMENT, PERMISSION_DENIED */
function projectOfStack({ principal, project: given }: ApplyInput): string {
  const project = projectOf({ project: "" }, given);
  requireRole(principal, "operator", project);
  return project;
}

/** Reports a missing project once, and leaves its objects out. Each of them would only repeat that. */
function withKnownProjects(
  view: StoreView,
  targets: readonly DeclaredObject[],
  attempt: Attempt,
): readonly DeclaredObject[] {
  const missing = new Set<string>();
  for (const [project, own] of Map.groupBy(targets, (target) => target.project)) {
    if (view.object(projectKind, project, project) || own.some(({ kind }) => kind === projectKind.name)) continue;
    missing.add(project);
    attempt(own[0]?.index, () => {
      throw objectNotFound(useOfProject(project), "project");
    });
  }
  return targets.filter(({ project }) => !missing.has(project));
}

function refuseEmptyFile(): never {
  throw new BlixardError(
    "INVALID_ARGUMENT",
    "nothing is declared, so --prune would delete everything that was applied",
    {
      hint: "If you want that, give the last version of the file to `blixard prune`.",
    },
  );
}

/** These VMs are about to free what they hold, also if another request has deleted them. */
function findDeleting(
  view: StoreView,
  projects: ReadonlySet<string>,
  pruned: readonly ObjectName[],
): readonly StoredObject[] {
  const prunedOwners = new Set(pruned.filter(ownsVms).map(pathOf));
  function isLeaving(vm: Vm): boolean {
    const owner = ownerOf(view, vm);
    return isOnItsWayOut(view, vm) || (owner !== undefined && prunedOwners.has(pathOf(owner)));
  }
  return [...projects].flatMap((project) =>
    view
      .vmsByName(project)
      .filter(isLeaving)
      .map((vm) => ({ kind: "vm", project, name: vm.intent.name, appliedFrom: "", vm }))
      .toArray(),
  );
}

/** A deleted owner has left no record of its file, so all of them count. */
function isMemberInApply({ view, isInApply }: Planning, vm: Vm): boolean {
  const owner = ownerOf(view, vm);
  return owner === undefined ? vm.intent.owner !== undefined : isInApply(owner);
}

/** A project gets no more disk space while its trash is above the quota, and early deletions add to the trash. */
function checkTrash(
  { view, planned }: Planning,
  staying: readonly Transition[],
  deletions: readonly Transition[],
  steps: readonly Step[],
  attempt: Attempt,
): void {
  const bytesOf = ({ growth }: Transition): number =>
    growth.entries().find(([pool]) => pool.resource === "diskBytes")?.[1] ?? 0;
  const handovers = steps.filter(({ change, stage }) => stage.kind === "handover" && change.lostDisks.length > 0);
  const paths = new Set(handovers.map(({ change }) => pathOf(change)));
  const early = deletions.filter((each) => paths.has(pathOf(each)));
  for (const [project, growing] of new Map(
    staying.filter((each) => bytesOf(each) > 0).map((each) => [each.project, each]),
  )) {
    const more = early.reduce((sum, each) => sum - (each.project === project ? bytesOf(each) : 0), 0);
    const request = { project, title: `with ${titleOfObject(growing)}, the apply` };
    attempt(growing.index, () => {
      checkHolding(view, request, "keptBytes", more, planned.object(projectKind, project, project)?.spec);
      return [];
    });
  }
}

function describeSpared(doubtful: readonly ObjectName[], otherProjects: readonly string[]): readonly string[] {
  const names = listFirst(doubtful.map(describeObject), NAMED_OBJECTS);
  const doubt = `--prune leaves ${names} alone: a file with this name has created that elsewhere, and may belong to another service. If it is this file, delete that by hand, and begin the file with \`set = "NAME"\`.`;
  return [
    ...(doubtful.length === 0 ? [] : [doubt]),
    ...otherProjects.map(
      (name) =>
        `Project ${name} stays, because --prune deletes only in projects that the file names. To delete it, use \`blixard prune\` with a file that names it.`,
    ),
  ];
}

/** @throws BlixardError INVALID_ARGUMENT, PERMISSION_DENIED */
function targetOf(
  { principal, project: given, earlier }: ApplyInput,
  declaration: Declaration,
  index: number,
): DeclaredObject {
  const { content, name } = declaration;
  parseOrigin(declaration.file, "file");
  if (content.case === "image") withTrueValues(ImageSourceSchema, content.value, "spec");
  if (content.case === "vm" || content.case === "template") withTrueValues(VmSpecSchema, content.value.spec, "spec");
  const kind = content.case === "object" ? kindNamed(content.value.kind)?.name : content.case;
  if (kind === undefined) {
    const named = content.case === "object" ? describe(content.value.kind) : "it";
    throw invalid("kind", `the cluster does not know ${named}`, "Use the release of Blixard that the cluster has.");
  }
  const project = kind === projectKind.name ? parseProjectName(name, "name") : projectOf(declaration, given);
  requireRole(principal, "operator", project);
  const target = { kind, project, index, declaration, earlier: earlier?.[index] };
  if (content.case === "object") return { ...target, name: parseObjectName(kind, name) };
  return { ...target, name: content.case === "vm" ? parseVmName(name) : parseImageName(name) };
}

function projectOf(declaration: Pick<Declaration, "project">, given: string | undefined): string {
  const project = declaration.project || given;
  if (project !== undefined) return parseProjectName(project);
  throw invalid(
    "project",
    "you have several projects",
    "Choose one with --project, or with default_project in the file.",
  );
}

/** Images and templates share their names. */
function addTarget(targets: Map<string, DeclaredObject>, target: DeclaredObject): void {
  const twin = { image: "template", template: "image" }[target.kind] ?? target.kind;
  const first = targets.get(pathOf(target)) ?? targets.get(pathOf({ ...target, kind: twin }));
  if (first !== undefined) {
    const where = first.declaration.file === target.declaration.file ? "" : `, also in ${first.declaration.file}`;
    throw invalid("name", `${describeObject(first)} is declared twice${where}`, "Give each its own name.");
  }
  if (targets.size >= MAXIMUM_OBJECTS) {
    throw new BlixardError("REQUEST_TOO_LARGE", `more than ${MAXIMUM_OBJECTS} objects are declared`, {
      hint: "Apply them in several parts.",
    });
  }
  targets.set(pathOf(target), target);
}
