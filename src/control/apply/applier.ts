/**
 * Carries out an apply: lock ─► plan ─► write. It keeps no record of its progress. The next plan finds what is left.
 */
import type { ApplyHeader, ApplyProblem } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { createTurns } from "#base/turns.ts";
import { type ObjectOf, pathOf } from "#kinds/kind.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { describePrincipal, hasRole } from "#model/access/principal.ts";
import { callerWithFile } from "#model/applied.ts";
import { isProjectName } from "#model/project.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { ApplyLocks } from "#store/repositories/apply-locks.ts";
import type { ObjectRequest } from "../objects/object-admission.ts";
import type { Request } from "../request.ts";
import { type ApplyInput, type Plan, planApply, problemOf } from "./plan-apply.ts";
import { checkHeader } from "./apply-set.ts";
import { reserveAddresses } from "./reserve-addresses.ts";
import type { Step, Writers } from "./steps.ts";

export interface Applier {
  /** @throws BlixardError INVALID_ARGUMENT for the header. Everything else is a problem in the plan */
  diff(input: ApplyInput, signal: AbortSignal): Promise<Plan>;
  /** Marks the changes that it has made as `done`. @throws BlixardError as `diff`; APPLY_IN_PROGRESS, STORE_* */
  apply(input: ApplyInput, signal: AbortSignal): Promise<Plan>;
}

export interface ApplierOptions {
  readonly writers: Writers;
  readonly locks: ApplyLocks;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
}

const CONCURRENT_VMS = 16;

export function createApplier({ writers, locks, cache, clock }: ApplierOptions): Applier {
  async function diff(input: ApplyInput, signal: AbortSignal): Promise<Plan> {
    checkHeader(input.header);
    return planApply(cache.snapshot(), input, clock.now(), createTurns(clock, signal));
  }

  /** The cluster may have changed since the plan. The first refusal ends the apply. */
  async function write(
    input: ApplyInput,
    steps: readonly Step[],
    signal: AbortSignal,
  ): Promise<readonly ApplyProblem[]> {
    const { principal, header, declarations } = input;
    const problems: ApplyProblem[] = [];
    const reservedAddresses = reserveAddresses(input);
    /** A later step must not take the release of its object for the change of somebody else. */
    const generations = new Map<string, number>();

    function requestOf({ change: { declaration, project } }: Step): Request {
      const caller = callerWithFile(describePrincipal(principal), declarations[declaration ?? -1]?.file || header.name);
      return { principal, caller, project, reservedAddresses };
    }

    function complete(step: Step, { input: own, ...request }: ObjectRequest): ObjectRequest {
      const generation = generations.get(pathOf(step.change)) ?? own.generation;
      return { ...request, input: { ...requestOf(step), ...own, generation } };
    }

    function finish({ change }: Step, object?: ObjectOf): void {
      if (object !== undefined) generations.set(pathOf(change), object.metadata.generation);
      change.done = true;
    }

    function asRefusal(error: unknown): BlixardError {
      signal.throwIfAborted();
      if (error instanceof BlixardError && error.fault === "user") return error;
      throw error;
    }

    async function writeOne(step: Step): Promise<void> {
      const { change, write: how } = step;
      if (problems.length > 0) return;
      try {
        if (typeof how === "object")
          return finish(step, await writers.objects[how.verb](how.kind, complete(step, how).input, signal));
        await how?.(writers, requestOf(step), signal);
        finish(step);
      } catch (error) {
        const refusal = asRefusal(error);
        // A VM is still being deleted, or has not restarted yet.
        const waits =
          change.action === "delete" &&
          change.reason === "" &&
          (refusal.code === "IMAGE_IN_USE" || refusal.code === "OBJECT_IN_USE");
        if (!waits) problems.push(problemOf(refusal, change.declaration));
      }
    }

    async function writeTogether(group: readonly Step[]): Promise<void> {
      const requests = group.flatMap((step) => (typeof step.write === "object" ? complete(step, step.write) : []));
      try {
        const objects = await writers.objects.together(requests, signal);
        for (const [index, step] of group.entries()) finish(step, objects[index]);
      } catch (error) {
        const refusal = asRefusal(error);
        // One by one, they fit into transactions, and a deletion frees its quota first.
        if (refusal.code === "REQUEST_TOO_LARGE" || refusal.code === "QUOTA_EXCEEDED")
          for (const step of group) await writeOne(step);
        else problems.push(problemOf(refusal, undefined));
      }
    }

    for (const group of inGroups(steps)) {
      if (problems.length > 0) break;
      await (group[1]?.joinsPrevious ? writeTogether(group) : forEachConcurrently(group, CONCURRENT_VMS, writeOne));
    }
    return problems;
  }

  return {
    diff,
    async apply(input, cancelled) {
      checkHeader(input.header);
      const holder = callerWithFile(describePrincipal(input.principal), input.header.name);
      await using lock = await locks.acquire(lockedProjects(input), holder, cancelled);
      const signal = AbortSignal.any([cancelled, lock.lost]);
      // The plan must see all that an earlier apply has written, also through another server.
      await readBack(cache, clock, lock.revision, signal);
      const plan = await diff(input, signal);
      const due = findDue(plan.steps, input.header);
      return { ...plan, problems: [...plan.problems, ...(await write(input, due, signal))] };
    },
  };
}

/** While the caller has to provide an image or a template, only what that needs is written. */
function findDue(steps: readonly Step[], { onlyIfComplete }: ApplyHeader): readonly Step[] {
  const missing = steps.filter((step) => step.write === undefined);
  if (missing.length === 0) return steps.filter(({ change, isDeferred }) => change.waitsFor === "" && !isDeferred);
  if (onlyIfComplete) return [];
  const needed = new Set(missing.flatMap(({ needs = [] }) => needs.map(pathOf)));
  return steps.filter(
    ({ change }) => change.action !== "delete" && (change.kind === projectKind.name || needed.has(pathOf(change))),
  );
}

/** Nobody can block a project in which they may change nothing. */
function lockedProjects({ declarations, project = "", principal }: ApplyInput): readonly string[] {
  const named = declarations.map(({ content, ...each }) =>
    content.case === "object" && content.value.kind === projectKind.name ? each.name : each.project || project,
  );
  return [...new Set(named)].filter((name) => isProjectName(name) && hasRole(principal, "operator", name));
}

/** A group is a handover, or VMs in a row of which none needs what another frees. */
function inGroups(steps: readonly Step[]): readonly (readonly Step[])[] {
  const groups: Step[][] = [];
  for (const step of steps) {
    const last = groups.at(-1);
    const { kind, action } = step.change;
    const first = last?.[0]?.change;
    const isInRow =
      !step.isHandover &&
      kind === "vm" &&
      first?.kind === "vm" &&
      (first.action === "delete") === (action === "delete");
    if (isInRow || step.joinsPrevious) last?.push(step);
    else groups.push([step]);
  }
  return groups;
}
