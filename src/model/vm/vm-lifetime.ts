/** Decides when the cluster deletes a VM by itself. */
import { formatDuration } from "#base/quantity.ts";
import { invalid } from "../names.ts";
import { vmHistoryLimits } from "./vm-history.ts";
import { canExpire, isBeingDeleted } from "./vm-intent.ts";
import type { VmPlacement } from "./vm-placement.ts";
import type { VmIntent } from "./vm.ts";

/** The caller of such a deletion, in the VM's history. */
export const LIFETIME_CALLER = "the end of its lifetime";

/** Unix time in ms. Undefined: it has no lifetime, is protected, or is being deleted. */
export function expireTimeOf(intent: VmIntent): number | undefined {
  return canExpire(intent) && !isBeingDeleted(intent) ? intent.createTimeMs + intent.spec.lifetimeMs : undefined;
}

/** The server that has created the VM may have had a clock that was behind. The leader has placed it a moment later. */
export function latestCreateTimeMs({ createTimeMs }: VmIntent, placement: VmPlacement | undefined): number {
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
