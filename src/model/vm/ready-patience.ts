/**
 * In Compose, a wrong health check does no harm, so a guest with `ready_patience` serves without it in the end. But a check
 * that has passed before is not wrong: a version that fails it is bad. Such a guest gets no patience. Pure.
 *
 * Refusing a check that can never pass, such as `curl` in an image without it, would refuse files that work in Docker.
 */
import type { Vm, VmSpec } from "./vm.ts";

/** Returns whether the successor of this VM must pass its ready commands. */
export function provesCheck({ intent: { spec }, status }: Vm): boolean {
  return status.readiness === "guest" && hasPatience(spec);
}

export function hasPatience(spec: VmSpec): boolean {
  return [spec, ...spec.programs].some(({ readyPatienceMs }) => readyPatienceMs > 0);
}

/** The first apply of a Compose file after the upgrade from 0.2.0 does this. */
export function givesImageCheckPatience(before: VmSpec, after: VmSpec): boolean {
  const countOf = (spec: VmSpec): number =>
    [spec, ...spec.programs].filter(({ readyCommand, readyPatienceMs }) => readyCommand === "" && readyPatienceMs > 0)
      .length;
  return countOf(after) > countOf(before);
}

const WITHOUT_TIMES = { readyPatienceMs: 0, readyIntervalMs: 0, readyStartPeriodMs: 0, readyStartIntervalMs: 0 };

/** A program that has passed its check would be the same with other values of these fields. */
export function isTimeOfCheck(field: string): boolean {
  return Object.hasOwn(WITHOUT_TIMES, field);
}

export function withoutCheckTimes(spec: VmSpec): VmSpec {
  return { ...spec, ...WITHOUT_TIMES, programs: spec.programs.map((each) => ({ ...each, ...WITHOUT_TIMES })) };
}
