/** A diff compares a file with what runs. So it also names what is stored, but has no effect yet. Pure. */
import type { PlannedChange } from "#gen/api/blixard/v1/apply_pb.ts";
import { isRunning } from "#kinds/apply-state.ts";
import { withNewestSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { pathOf } from "#kinds/kind.ts";
import type { Principal } from "#model/access/principal.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Plan } from "./plan-apply.ts";
import { describePending } from "./plan-vms.ts";
import { appliesIn, isVisible } from "./run/plan-history.ts";

export function findUnfinished(view: StoreView, plan: Plan, reader: Principal) {
  const { problems, steps, targets, projects, appliedFrom } = plan;
  const changed = new Set(steps.map(({ change }) => pathOf(change)));
  const others = problems.length > 0 ? [] : targets.filter((each) => each.kind === "vm" && !changed.has(pathOf(each)));
  const changes = others.flatMap(({ name, project }): readonly PlannedChange[] => {
    const vm = view.findVm(name, project);
    const intent = vm && withNewestSecrets(view, vm.intent);
    return vm && intent?.pending && intent.desiredState !== "stopped" ? [describePending(view, { ...vm, intent })] : [];
  });
  const warnings = appliesIn(view, (project) => projects.includes(project))
    .filter((each) => isRunning(each.apply) && each.appliedFrom === appliedFrom && isVisible(view, reader, each))
    .map(
      ({ apply }) => `Apply ${apply.id} of this file is still in progress${apply.progress && `: ${apply.progress}`}.`,
    );
  return { changes, warnings };
}
