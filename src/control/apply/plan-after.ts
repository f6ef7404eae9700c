/** Finds what the VMs, groups and jobs of an apply wait for, and refuses what could never happen. Pure. */
import { addIn } from "#base/maps.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { type AfterCondition, afterConditions, MAXIMUM_AFTER } from "#model/after.ts";
import { describe, invalid, listFirst } from "#model/names.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Attempt, Planning, DeclaredObject } from "./steps.ts";

export interface Dependency {
  readonly on: ObjectName;
  /** A group with `before` runs its job itself, as soon as that is `runnable`: it has its settings, and waits for nothing. */
  readonly condition: Exclude<AfterCondition, ""> | "runnable";
}

/** The keys are the paths of declared objects. */
export type Dependencies = ReadonlyMap<string, readonly Dependency[]>;

const WAITING_KINDS = ["vm", groupKind.name, jobKind.name];
const NAMED_IN_CIRCLE = 10;

export function planAfter(planning: Planning, attempt: Attempt): Dependencies {
  const dependencies = new Map<string, readonly Dependency[]>();
  for (const [path, target] of planning.targets) {
    // What goes back has worked together before, and nothing should delay that.
    const own = target.earlier ? [] : attempt(target.index, () => dependenciesOf(planning, target));
    if (own.length > 0) dependencies.set(path, own);
  }
  const circle = findCircle(dependencies).flatMap((path) => planning.targets.get(path) ?? []);
  const [first] = circle;
  if (first === undefined) return dependencies;
  attempt(first.index, () => {
    const names = circle.map(titleOfObject);
    const way = names.length > NAMED_IN_CIRCLE ? listFirst(names, NAMED_IN_CIRCLE) : [...names, names[0]].join(" → ");
    throw invalid("after", `these wait for each other in a circle: ${way}`, "Remove one of the names.");
  });
  return dependencies;
}

/** @throws BlixardError INVALID_ARGUMENT */
function dependenciesOf(planning: Planning, target: DeclaredObject): readonly Dependency[] {
  const { kind, project, name, declaration } = target;
  const after = Object.entries(declaration.after);
  if (after.length > 0 && !WAITING_KINDS.includes(kind))
    throw invalid("after", `a ${kind} cannot wait`, "Only VMs, groups and jobs have this key.");
  if (after.length > MAXIMUM_AFTER) throw invalid("after", "it has too many names", `Name at most ${MAXIMUM_AFTER}.`);
  const before = kind === groupKind.name ? planning.planned.object(groupKind, project, name)?.spec.before : undefined;
  return [
    ...after.flatMap(([other, condition]) => resolve(planning, target, other, condition)),
    ...(before ? [{ on: { kind: jobKind.name, project, name: before }, condition: "runnable" } as const] : []),
  ];
}

/** A VM, a group and a job can have the same name. It then means all of them. */
function resolve(planning: Planning, target: DeclaredObject, name: string, text: string): readonly Dependency[] {
  const condition = afterConditions.find((each) => each === text);
  if (condition === undefined)
    throw invalid("after", `${describe(text)} is not a condition`, 'Use "started", "ready" or "completed".');
  const found = WAITING_KINDS.map((kind) => ({ kind, project: target.project, name })).filter((each) =>
    willExist(planning, each),
  );
  if (found.length === 0)
    throw invalid("after", `there is no VM, group or job ${describe(name)}`, "Declare it in the same project.");
  const others = found.length === 1 ? found : found.filter((each) => pathOf(each) !== pathOf(target));
  const fitting = others.filter(({ kind }) => condition !== "completed" || kind !== groupKind.name);
  if (fitting.length === 0) throw invalid("after", `group ${name} never completes`, 'Wait until it is "ready".');
  return fitting.map((on) => {
    const content = planning.targets.get(pathOf(on))?.declaration.content;
    if (content?.case === "vm" && content.value.stopped && !isStopped(target))
      throw invalid("after", `VM ${name} is declared as stopped`, "Let it run, or do not wait for it.");
    if (on.kind === jobKind.name) return { on, condition: condition === "started" ? condition : "completed" };
    return { on, condition: condition || "ready" };
  });
}

function isStopped({ declaration: { content } }: DeclaredObject): boolean {
  return content.case === "vm" && content.value.stopped;
}

function willExist({ view, targets, isInApply }: Planning, object: ObjectName): boolean {
  const { kind, project, name } = object;
  if (isInApply(object)) return targets.has(pathOf(object));
  if (kind === groupKind.name) return view.object(groupKind, project, name) !== undefined;
  if (kind === jobKind.name) return view.object(jobKind, project, name) !== undefined;
  const intent = view.findVm(name, project)?.intent;
  return intent?.name === name && intent.owner === undefined && !isBeingDeleted(intent);
}

/** Returns the paths in one circle. It uses no recursion, because a chain may have thousands of links. */
function findCircle(dependencies: Dependencies): readonly string[] {
  const awaited = new Map<string, Set<string>>();
  const waiting = new Map<string, Set<string>>();
  for (const [path, own] of dependencies) {
    for (const other of own.map(({ on }) => pathOf(on)).filter((each) => dependencies.has(each))) {
      addIn(awaited, path, other);
      addIn(waiting, other, path);
    }
  }
  const free = new Set(dependencies.keys().filter((path) => !awaited.has(path)));
  for (const path of free) {
    for (const other of waiting.get(path) ?? []) {
      awaited.get(other)?.delete(path);
      if (awaited.get(other)?.size === 0) free.add(other);
    }
  }
  const way = new Set<string>();
  let path = dependencies.keys().find((each) => !free.has(each));
  for (; path !== undefined && !way.has(path); [path] = awaited.get(path) ?? []) way.add(path);
  const paths = [...way];
  return paths.slice(paths.indexOf(path ?? ""));
}
