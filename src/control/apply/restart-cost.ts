/** Says in the plan of an apply whether a VM with several programs boots for its new settings, or which programs restart. Pure. */
import { withNewestSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { changeWithStart, hasSeveralPrograms } from "#model/vm/program-changes.ts";
import { describeProgramChange } from "#model/program-restart.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";
import { differingSettings } from "#model/vm/vm-update.ts";
import type { Vm, VmSettings } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { whyBootInCluster } from "../vm/plan-program-restart.ts";
import { selectImmediate } from "../vm/plan-vm-update.ts";

export interface RestartCost {
  /** Some of the settings stay pending until a restart. */
  readonly isNeeded: boolean;
  readonly needsBoot: boolean;
  readonly notes: readonly string[];
}

export function planRestartCost(view: StoreView, vm: Vm, settings: VmSettings): RestartCost {
  const { intent } = vm;
  const next = { ...settings, secretVersions: wantedSettings(withNewestSecrets(view, intent)).secretVersions };
  const changed = differingSettings(intent, next);
  const isNeeded = selectImmediate(changed, vm, next).length < changed.length;
  if (!isNeeded || intent.desiredState !== "running" || !hasSeveralPrograms(intent, next))
    return { isNeeded, needsBoot: true, notes: [] };
  const reason = whyBootInCluster(view, vm, next);
  const note =
    reason === undefined
      ? `it ${describeProgramChange(changeWithStart(intent, next), "present")}, without a boot`
      : `it boots with all its programs, because ${reason}`;
  return { isNeeded, needsBoot: reason !== undefined, notes: [note] };
}
