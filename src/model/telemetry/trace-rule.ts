/** A trace rule: all traces of one VM are exported for a limited time, at any sampling ratio. */
import { BlixardError } from "#base/errors.ts";
import { invalid } from "../names.ts";

export interface TraceRule {
  /** UUID. */
  readonly id: string;
  readonly vmId: string;
  /** Name of the VM when the rule was created. */
  readonly vmName: string;
  /** The project of the VM. */
  readonly project: string;
  readonly createTimeMs: number;
  readonly expireTimeMs: number;
  /** Trace context of the call that created it. */
  readonly traceId: string | undefined;
}

export const traceRuleLimits = {
  /** The limit on the rules of all projects together. One gets half. */
  rules: 200,
  minimumDurationMs: 1_000,
  maximumDurationMs: 24 * 3_600_000,
} as const;

const RULE_ID = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/;

/** @throws BlixardError INVALID_ARGUMENT */
export function checkTraceRuleDuration(durationMs: number, field = "duration"): number {
  const { minimumDurationMs, maximumDurationMs } = traceRuleLimits;
  if (durationMs >= minimumDurationMs && durationMs <= maximumDurationMs) return durationMs;
  throw invalid(field, "the duration is out of range", "Use 1 s to 24 h.");
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseTraceRuleId(value: string, field = "ruleId"): string {
  if (RULE_ID.test(value)) return value;
  throw invalid(field, "this is not the id of a rule", "Give an id that `blixard telemetry trace --list` shows.");
}

export function tooManyTraceRules(own: number): BlixardError {
  return new BlixardError("TOO_MANY_REQUESTS", `there is no room for another rule: the project has ${own} already`, {
    hint: "End one with `blixard telemetry trace --stop RULE_ID`, or wait until one ends.",
  });
}
