/** Decides when the cluster deletes a VM by itself. */
import { formatDuration } from "#base/quantity.ts";
import { leastAgeMs, type Period, type Present } from "../measured-time.ts";
import { invalid } from "../names.ts";
import { vmHistoryLimits } from "./vm-history.ts";
import { canExpire, isBeingDeleted } from "./vm-intent.ts";
import type { VmPlacement } from "./vm-placement.ts";
import type { Vm, VmIntent } from "./vm.ts";

/** The caller of such a deletion, in the VM's history. */
export const LIFETIME_CALLER = "the end of its lifetime";

/**
 * Returns Infinity if the VM has no lifetime, is protected, or is being deleted.
 * @param leftMsOf returns what is left of a period at the `present`
 */
export function lifetimeLeftMs(
  { intent, placement }: Pick<Vm, "intent" | "placement">,
  leftMsOf: (period: Period) => number,
  present: Present | undefined,
): number {
  if (!canExpire(intent) || isBeingDeleted(intent)) return Infinity;
  const { id, createTimeMs, lifetimeSetTimeMs: startTimeMs = createTimeMs, spec } = intent;
  const leftMs = leftMsOf({ subject: `the lifetime of VM ${id}`, startTimeMs, durationMs: spec.lifetimeMs });
  if (startTimeMs <= createTimeMs || present === undefined) return leftMs;
  // Nobody has measured the age that it had before, so that counts only as far as the leaders' clocks confirm it.
  const ageMs = leastAgeMs(latestCreateTimeMs(intent, placement), present);
  return Math.max(leftMs - (startTimeMs - createTimeMs), Math.min(leftMs, spec.lifetimeMs - ageMs));
}

/** The server that has created the VM may have had a clock that was behind. The leader has placed it a moment later. */
function latestCreateTimeMs({ createTimeMs }: VmIntent, placement: VmPlacement | undefined): number {
  const { history = [] } = placement ?? {};
  const first = history.length < vmHistoryLimits.placements ? history.at(-1) : undefined;
  return first?.nodeId === undefined ? createTimeMs : Math.max(createTimeMs, first.timeMs);
}

/** A user who means "from now on" must not lose the VM at once. @throws BlixardError INVALID_ARGUMENT */
export function refusePastLifetime({ name, spec, createTimeMs }: VmIntent, lifetimeMs: number, nowMs: number): void {
  if (lifetimeMs === 0 || lifetimeMs === spec.lifetimeMs || createTimeMs + lifetimeMs > nowMs) return;
  const age = formatDuration(Math.ceil((nowMs - createTimeMs) / 1000) * 1000);
  throw invalid(
    "spec.lifetime",
    `a lifetime counts from the creation, and ${name} was created ${age} ago`,
    `Use more than ${age}, or delete the VM.`,
  );
}
