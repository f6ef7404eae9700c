/** Checks an apply as a whole against the quotas, so that it does not end halfway. Changes nothing. */
import { projectKind } from "#kinds/project.ts";
import { addUsage, growthOf, growthOnly, noUsage, type Usage } from "#model/quota.ts";
import { checkQuota } from "#store/cache/check-quota.ts";
import type { Planning, Target } from "./steps.ts";

/** @param before undefined for something new @throws BlixardError QUOTA_EXCEEDED */
export type QuotaCheck = (target: Target, before: Usage | undefined, after: Usage) => void;

/** Objects that shrink or are pruned free no quota for the same apply, because that happens later. */
export function createQuotaCheck({ view, planned }: Planning): QuotaCheck {
  const growths = new Map<string, Usage>();
  return ({ kind, project, name }, before, after) => {
    const usage = addUsage(growths.get(project) ?? noUsage, growthOnly(growthOf(before ?? noUsage, after)));
    // The same apply may change the quotas, before it writes anything else.
    const spec = planned.object(projectKind, project, project)?.spec;
    const title = `with ${kind === "vm" ? "VM" : kind} ${name}, the apply`;
    if (spec !== undefined) checkQuota(view, { project, title, usage }, spec);
    growths.set(project, usage);
  };
}
