/** Chooses the steps from which a period is added up. A level is a position in `callResolutions`. Pure. */
import { type CallQuery, callResolutions, type Period } from "#model/calls/call-query.ts";

export const TOP_LEVEL = callResolutions.length - 1;

export interface Piece extends Period {
  readonly level: number;
}

export interface StepPlan extends Period {
  /** The distance of the points, or 0. */
  readonly stepMs: number;
  /** They have no gaps and no overlaps. The newest comes first. */
  readonly pieces: readonly Piece[];
}

export function stepMsOf(level: number): number {
  return callResolutions[Math.min(level, TOP_LEVEL)]?.stepMs ?? 1;
}

export function floorTo(level: number, timeMs: number): number {
  return Math.floor(timeMs / stepMsOf(level)) * stepMsOf(level);
}

function ceilTo(level: number, timeMs: number): number {
  return Math.ceil(timeMs / stepMsOf(level)) * stepMsOf(level);
}

/** @param horizonsMs each level has all its steps from this time on. It is the start of a step of the next level */
export function planSteps(
  query: Pick<CallQuery, "startMs" | "endMs" | "earliestMs" | "stepMs">,
  horizonsMs: readonly number[],
): StepPlan {
  const finestAt = (timeMs: number): number => horizonsMs.findIndex((horizonMs) => horizonMs <= timeMs);
  const roundedMs = floorTo(finestAt(query.startMs), query.startMs);
  // A step that the project shares with an earlier one of its name is left out.
  const startMs = Math.max(roundedMs, ceilTo(finestAt(query.earliestMs), query.earliestMs));
  const endMs = Math.max(startMs, ceilTo(finestAt(query.endMs - 1), query.endMs));
  const wantedLevel = callResolutions.findIndex(({ stepMs }) => stepMs >= query.stepMs);
  const level = query.stepMs === 0 || wantedLevel < 0 ? TOP_LEVEL : Math.max(wantedLevel, finestAt(startMs));
  return { startMs, endMs, stepMs: query.stepMs && stepMsOf(level), pieces: cover(level, startMs, endMs) };
}

/** Long steps cover the middle, and shorter ones the edges. So a week takes fewer than a hundred blocks. */
function cover(level: number, startMs: number, endMs: number): Piece[] {
  if (startMs >= endMs || level < 0) return [];
  const middle = { level, startMs: ceilTo(level, startMs), endMs: floorTo(level, endMs) };
  if (middle.startMs >= middle.endMs) return cover(level - 1, startMs, endMs);
  return [...cover(level - 1, middle.endMs, endMs), middle, ...cover(level - 1, startMs, middle.startMs)];
}
