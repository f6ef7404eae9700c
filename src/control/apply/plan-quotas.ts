/** Checks an apply as a whole against the quotas, so that it does not end halfway. Changes nothing. */
import { projectKind, quotasOf } from "#kinds/project.ts";
import { addUsage, growthOf, growthOnly, noUsage, type Usage, usageOfVm } from "#model/quota.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { checkQuota } from "#store/cache/check-quota.ts";
import type { Planning, Target } from "./steps.ts";

type Sized = Pick<VmIntent, "spec" | "imageDiskBytes" | "pending">;

/**
 * What shrinks or is pruned frees nothing for the same apply, because that happens later.
 * The function throws BlixardError QUOTA_EXCEEDED.
 */
export function createQuotaCheck({
  view,
  planned,
}: Planning): (target: Target, before: Sized | undefined, after: Sized) => void {
  const growths = new Map<string, Usage>();
  return ({ project, name }, before, after) => {
    const own = growthOnly(growthOf(before === undefined ? noUsage : usageOfVm(before), usageOfVm(after)));
    const usage = addUsage(growths.get(project) ?? noUsage, own);
    // The same apply may change the quotas, before it writes any VM.
    const spec = planned.object(projectKind, project, project)?.spec;
    if (spec !== undefined) checkQuota(view, { project, title: `with VM ${name}, the apply`, usage }, quotasOf(spec));
    growths.set(project, usage);
  };
}
