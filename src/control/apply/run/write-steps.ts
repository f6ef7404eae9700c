/** Writes steps of a plan through the admission of ordinary requests, in the name of the apply's author. */
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, isPassing } from "#base/errors.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { type ObjectOf, pathOf } from "#kinds/kind.ts";
import { describePrincipal, requireRole } from "#model/access/principal.ts";
import { callerWithFile } from "#model/applied.ts";
import { qualifiedName } from "#model/project.ts";
import type { ObjectRequest } from "../../objects/object-admission.ts";
import type { Request } from "../../request.ts";
import { type Caller, isImport, type Step, type Writers } from "../steps.ts";

export interface StepWriting {
  readonly writers: Writers;
  /** It is asked for each step, because rights can be withdrawn at any time. @throws BlixardError PERMISSION_DENIED */
  callerNow(): Caller;
  fileOf(step: Step): string;
  newStepId(): string | undefined;
  /** See `LastWriter.restoredApplyIds`. */
  restoredApplyIdsOf(step: Step): readonly string[];
  readonly reservedAddresses: ReadonlySet<string>;
  readonly signal: AbortSignal;
}

export interface Refusal {
  readonly step: Step | undefined;
  readonly error: BlixardError;
}

export interface WriteResult {
  readonly written: ReadonlySet<Step>;
  readonly refusal: Refusal | undefined;
}

const CONCURRENT_STEPS = 16;

/**
 * The first refusal ends it.
 * @throws BlixardError NOT_LEADER, STORE_*
 */
export async function writeSteps(writing: StepWriting, steps: readonly Step[]): Promise<WriteResult> {
  const { writers, reservedAddresses, signal } = writing;
  const written = new Set<Step>();
  let refusal: Refusal | undefined;
  /** A later step must not take the release of its object for the change of somebody else. */
  const generations = new Map<string, number>();

  /** The admission leaves the check of roles to the API, which this request has not passed. */
  function requestOf(step: Step): Request {
    const { project } = step.change;
    const caller = writing.callerNow();
    const { principal } = caller;
    requireRole(principal, "operator", project);
    if (step.effect.kind === "object") caller.authorize(step.effect.request.kind, step.effect.request.verb, project);
    const name = callerWithFile(describePrincipal(principal), writing.fileOf(step));
    const restoredApplyIds = writing.restoredApplyIdsOf(step);
    return { principal, caller: name, project, reservedAddresses, restoredApplyIds, stepId: writing.newStepId() };
  }

  function complete(step: Step, { input: own, ...request }: ObjectRequest): ObjectRequest {
    const generation = generations.get(pathOf(step.change)) ?? own.generation;
    return { ...request, input: { ...requestOf(step), ...own, generation } };
  }

  function finish(step: Step, object?: ObjectOf): void {
    if (object !== undefined) generations.set(pathOf(step.change), object.metadata.generation);
    written.add(step);
  }

  function asRefusal(error: unknown): BlixardError {
    signal.throwIfAborted();
    if (error instanceof BlixardError && !mayPass(error) && !isDefect(error)) return error;
    throw error;
  }

  async function pruneImage(step: Step): Promise<unknown> {
    const { project, name } = step.change;
    const { stepId: operationId = "" } = requestOf(step);
    if (step.stage.kind === "handover") return writers.deleteImage({ project, name }, signal);
    const digest = (await writers.images.get(qualifiedName(step.change), { signal }))?.value.digest ?? "";
    return writers.images.chooseVersion(
      { project, name, from: digest, to: digest, operationId, isUnclaimed: true },
      { signal },
    );
  }

  async function writeOne(step: Step): Promise<void> {
    const { change, effect } = step;
    if (refusal !== undefined) return;
    try {
      if (effect.kind === "object") {
        const { verb, kind, input } = complete(step, effect.request);
        return finish(step, await writers.objects[verb](kind, input, signal));
      }
      if (effect.kind === "import") throw new BlixardError("INTERNAL", `only a client can import ${change.name}`);
      await (effect.kind === "call" ? effect.call(writers, requestOf(step), signal) : pruneImage(step));
      finish(step);
    } catch (cause) {
      const error = asRefusal(cause);
      // A VM is still being deleted, or has not restarted yet.
      const isInUse = error.code === "IMAGE_IN_USE" || error.code === "OBJECT_IN_USE";
      if (!isInUse || change.action !== "delete" || step.stage.kind === "handover") refusal ??= { step, error };
    }
  }

  async function writeTogether(group: readonly Step[]): Promise<void> {
    try {
      const requests = group.flatMap((step) =>
        step.effect.kind === "object" ? complete(step, step.effect.request) : [],
      );
      const objects = await writers.objects.together(requests, signal);
      for (const [index, step] of group.entries()) finish(step, objects[index]);
    } catch (cause) {
      const error = asRefusal(cause);
      // One by one, they fit into transactions, and a deletion frees its quota first.
      if (error.code === "REQUEST_TOO_LARGE" || error.code === "QUOTA_EXCEEDED")
        for (const step of group) await writeOne(step);
      else refusal ??= { step: group.at(-1), error };
    }
  }

  for (const group of inGroups(steps)) {
    if (refusal !== undefined) break;
    await (group.some(joinsPrevious) ? writeTogether(group) : forEachConcurrently(group, CONCURRENT_STEPS, writeOne));
  }
  return { written, refusal };
}

/** These say nothing about the request, so the leader tries it again. */
export function mayPass(error: BlixardError): boolean {
  return isPassing(error) || error.code.startsWith("STORE_") || error.code === "CANCELLED";
}

/** The leader tries again after these too, but waiting does not remove their cause. */
export function isDefect({ code }: BlixardError): boolean {
  return code === "INTERNAL" || code === "STORE_CORRUPT";
}

function joinsPrevious({ stage }: Step): boolean {
  return stage.kind === "handover" && stage.joinsPrevious;
}

/** A group is a handover, or VMs in a row of which none needs what another frees. */
function inGroups(steps: readonly Step[]): readonly (readonly Step[])[] {
  const groups: Step[][] = [];
  for (const step of steps) {
    const last = groups.at(-1);
    const { kind, action } = step.change;
    const first = last?.[0]?.change;
    const isInRow =
      step.stage.kind !== "handover" &&
      kind === "vm" &&
      first?.kind === "vm" &&
      (first.action === "delete") === (action === "delete");
    if (isInRow || joinsPrevious(step)) last?.push(step);
    else groups.push([step]);
  }
  return groups;
}

/**
 * Returns the steps without which the caller cannot provide the missing images and templates.
 * @param stagesImages an image can then be imported before its project exists
 */
export function findPreparations(steps: readonly Step[], stagesImages: boolean): readonly Step[] {
  const needed = new Set(steps.flatMap(({ effect }) => (effect.kind === "import" ? effect.needs.map(pathOf) : [])));
  const needsProjects = !stagesImages || steps.some((step) => isImport(step) && step.change.kind === "template");
  return steps.filter(({ change }) => {
    if (change.action === "delete") return false;
    // A higher quota may make room for the image.
    return change.kind === projectKind.name ? needsProjects || change.action === "update" : needed.has(pathOf(change));
  });
}
