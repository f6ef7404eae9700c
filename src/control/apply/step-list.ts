/** Collects the steps of a plan in their order, with the reason why each comes early, and what it waits for. */
import { addIn } from "#base/maps.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import type { Stage, Step } from "./steps.ts";

/** A node has to do this first, for example "the stop of VM db". Undefined: there is nothing to wait for. */
export type Wait = string | undefined;

export type StepList = ReturnType<typeof createStepList>;

export function firstWait(waits: readonly Wait[]): Wait {
  return waits.find((wait) => wait !== undefined);
}

export function createStepList() {
  const stages = new Map<Step, Stage["kind"]>();
  const reasons = new Map<Step, string>();
  const blockers = new Map<Step, string>();
  const waits = new Set<string>();
  /** The keys and the values are paths: see `HandoverStage`. */
  const [takers, givers] = [new Map<string, Set<string>>(), new Map<string, Set<string>>()];
  let currentStage: Stage["kind"] = "independent";

  function addWait(wait: Wait): void {
    if (wait !== undefined) waits.add(wait);
  }

  function complete(step: Step, kind: Stage["kind"]): Step {
    const others = (links: typeof takers): string[] => [...(links.get(pathOf(step.change)) ?? [])];
    return {
      ...step,
      change: { ...step.change, reason: reasons.get(step) ?? "", waitsFor: blockers.get(step) ?? "" },
      stage:
        kind === "handover" ? { kind, joinsPrevious: false, takers: others(takers), givers: others(givers) } : { kind },
      isBlocked: blockers.has(step),
    };
  }

  return {
    addWait,
    /** The steps that are appended from now on belong to this stage. */
    beginStage: (kind: Stage["kind"]): void => void (currentStage = kind),
    /** A step that is appended twice keeps its first place, its first wait and its first reason. */
    append(step: Step | undefined, wait: Wait, reason?: string): void {
      addWait(wait);
      if (step === undefined) return;
      stages.getOrInsert(step, currentStage);
      if (wait !== undefined) blockers.getOrInsert(step, wait);
      if (reason !== undefined) reasons.getOrInsert(step, reason);
    },
    /** The step may be in the list already, or be appended later. */
    block: (step: Step, wait: string): void => void blockers.set(step, wait),
    addTaker: (deleted: ObjectName, taker: ObjectName): void => addIn(takers, pathOf(deleted), pathOf(taker)),
    addGiver: (taker: ObjectName, giver: ObjectName): void => addIn(givers, pathOf(taker), pathOf(giver)),
    has: (step: Step): boolean => stages.has(step),
    waits: (): readonly string[] => [...waits],
    /** Blocked steps come after the others, and pruning comes last. */
    steps(): readonly Step[] {
      const rankOf = ({ stage, isBlocked }: Step): number => (stage.kind === "prune" ? 2 : Number(isBlocked));
      return Array.from(stages, ([step, kind]) => complete(step, kind)).toSorted((a, b) => rankOf(a) - rankOf(b));
    },
  };
}
