/**
 * Compares declarations with the cluster, and validates every change. Changes nothing. The steps come in this order:
 *
 *   objects of declared kinds, each after what it uses ─► images ─► templates ─► VMs ─► deletions, in reverse
 */
import { create } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  type ApplyProblem,
  ApplyProblemSchema,
  type Declaration,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { describe, invalid, InvalidFieldError, parseImageName, parseObjectName, parseVmName } from "#model/names.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { pathOf } from "#kinds/kind.ts";
import { type UsedObject, useOfProject } from "#kinds/links.ts";
import { describeObject, objectNotFound } from "#kinds/object-errors.ts";
import { projectKind } from "#kinds/project.ts";
import { requireRole } from "#model/access/principal.ts";
import { parseOrigin } from "#model/applied.ts";
import { parseProjectName } from "#model/project.ts";
import { MAXIMUM_COUNT } from "#model/vm/vm-spec.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { planImage, planTemplate } from "./plan-images.ts";
import { createObjectPlanner, inOrderOfUse } from "./plan-objects.ts";
import { findPruned, planDeletion, recogniseSet } from "./plan-prune.ts";
import { createVmPlanner } from "./plan-vms.ts";
import type { Caller, Planning, Step, Target } from "./steps.ts";
import { createQuotaCheck } from "./plan-quotas.ts";

export const MAXIMUM_OBJECTS = 10_000;
const MAXIMUM_PROBLEMS = 100;

export interface ApplyInput extends Caller {
  readonly header: ApplyHeader;
  /** Declarations that name no project get this one. It is undefined if the caller has several. */
  readonly project: string | undefined;
  readonly declarations: readonly Declaration[];
}

export interface Plan {
  /** There are no steps if there are problems. */
  readonly steps: readonly Step[];
  readonly problems: readonly ApplyProblem[];
  readonly targets: readonly Target[];
  readonly unchanged: number;
  readonly appliedFrom: string;
  /** The set has created these VMs, and no longer declares them. Their deletion may have begun earlier. */
  readonly prunedVmIds: readonly string[];
}

export function problemOf(error: BlixardError, declaration: number | undefined): ApplyProblem {
  const { code, field = "", hint = "" } = error;
  const message = error instanceof InvalidFieldError ? error.problem : error.message;
  return create(ApplyProblemSchema, { ...(declaration !== undefined && { declaration }), code, field, message, hint });
}

/** @throws the reason of the signal of `turns` */
export async function planApply(view: StoreView, input: ApplyInput, timeMs: number, turns: Turns): Promise<Plan> {
  const { header, declarations } = input;
  const problems = new Map<string, ApplyProblem>();
  /** Goes on after a refusal, so that the user gets all problems at once. Equal VMs report theirs once. */
  function attempt<T>(index: number | undefined, work: () => readonly T[]): readonly T[] {
    try {
      return problems.size < MAXIMUM_PROBLEMS ? work() : [];
    } catch (error) {
      if (!(error instanceof BlixardError)) throw error;
      problems.getOrInsertComputed(`${index ?? error.message}`, () => problemOf(error, index));
      return [];
    }
  }

  const targets = new Map<string, Target>();
  await flatMapInTurns([...declarations.entries()], turns, ([index, declaration]) =>
    attempt(index, () => targetsOf(input, declaration, index).flatMap((target) => addTarget(targets, target))),
  );
  const all = [...targets.values()];
  const set = recogniseSet(view, header, all);
  const uses = new Map<string, { readonly target: Target; readonly used: UsedObject }>();
  const objects = createObjectPlanner(view);
  const planning: Planning = {
    ...input,
    view,
    targets,
    timeMs,
    planned: objects.view,
    appliedFrom: set.own,
    replaceRootDisk: header.replaceRootDisk,
    swapVolumes: header.swapVolumes,
    claim: objects.claim,
    use(target, used) {
      const path = pathOf(used);
      const kind = kindNamed(used.kind);
      if (!uses.has(path)) uses.set(path, { target, used });
      const exists = kind === undefined || targets.has(path) || view.object(kind, used.project, used.name);
      if (!exists) throw objectNotFound(used, used.field);
    },
  };
  const plan = (some: readonly Target[], planOne: (target: Target) => Step | undefined) =>
    flatMapInTurns(some, turns, (target) =>
      attempt(target.index, () => {
        if (target.kind !== projectKind.name) planning.use(target, useOfProject(target.project));
        const step = planOne(target);
        return step === undefined ? [] : [step];
      }),
    );
  const ofCase = (name: Declaration["content"]["case"]) =>
    all.filter(({ declaration }) => declaration.content.case === name);
  const requireQuota = createQuotaCheck(planning);
  const writes = [
    ...(await plan(inOrderOfUse(ofCase("object"), attempt), (target) => objects.plan(planning, target, requireQuota))),
    ...(await plan(ofCase("image"), (target) => planImage(planning, target))),
    ...(await plan(ofCase("template"), (target) => planTemplate(planning, target))),
    ...(await plan(ofCase("vm"), createVmPlanner(planning, requireQuota))),
  ];

  // Prune nothing after a problem: the object of an invalid declaration would look as if it were no longer declared.
  const pruned = header.prune && problems.size === 0 ? attempt(undefined, () => findPruned(planning, set)) : [];
  const prunedPaths = new Set(pruned.map(pathOf));
  const deletions = await flatMapInTurns(pruned, turns, (object) => {
    const { target, used } = uses.get(pathOf(object)) ?? {};
    return attempt(target?.index, () => {
      if (used === undefined) return planDeletion(planning, object, prunedPaths, header.deleteDisks);
      const message = `--prune would delete ${describeObject(used)}, which is no longer declared`;
      throw new BlixardError("OBJECT_IN_USE", message, { field: used.field, hint: "Declare it again." });
    });
  });
  return {
    steps: problems.size === 0 ? [...writes, ...deletions] : [],
    problems: [...problems.values()].toSorted((a, b) => (a.declaration ?? Infinity) - (b.declaration ?? Infinity) || 0),
    targets: all,
    unchanged: problems.size === 0 ? all.length - writes.length : 0,
    appliedFrom: set.own,
    prunedVmIds: pruned.flatMap(({ vm }) => vm?.intent.id ?? []),
  };
}

/** @throws BlixardError INVALID_ARGUMENT, PERMISSION_DENIED */
function targetsOf(
  { principal, project: given }: ApplyInput,
  declaration: Declaration,
  index: number,
): readonly Target[] {
  const { content, name } = declaration;
  parseOrigin(declaration.file, "file");
  const kind = content.case === "object" ? kindNamed(content.value.kind)?.name : content.case;
  if (kind === undefined) {
    const named = content.case === "object" ? describe(content.value.kind) : "it";
    throw invalid("kind", `the cluster does not know ${named}`, "Use the release of Blixard that the cluster has.");
  }
  const project = kind === projectKind.name ? parseProjectName(name, "name") : projectOf(declaration, given);
  requireRole(principal, "operator", project);
  const target = { kind, project, index, declaration };
  if (content.case === "object") return [{ ...target, name: parseObjectName(kind, name) }];
  if (content.case !== "vm") return [{ ...target, name: parseImageName(name) }];
  const { count } = content.value;
  if (count > MAXIMUM_COUNT) throw invalid("count", `${count} VMs are too many`, `Use at most ${MAXIMUM_COUNT}.`);
  const names = count === 0 ? [name] : Array.from({ length: count }, (_, number) => `${name}-${number + 1}`);
  return names.map((each) => ({ ...target, name: parseVmName(each) }));
}

function projectOf(declaration: Declaration, given: string | undefined): string {
  const project = declaration.project || given;
  if (project !== undefined) return parseProjectName(project);
  throw invalid(
    "project",
    "you have several projects",
    "Choose one with --project, or with default_project in the file.",
  );
}

/** Images and templates share their names. */
function addTarget(targets: Map<string, Target>, target: Target): [] {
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
  return [];
}
