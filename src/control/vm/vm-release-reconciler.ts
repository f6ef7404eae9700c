/**
 * Ends the releases of single VMs (`plan-vm-release.ts`). It needs no term, because a transaction holds only if the VM's
 * record is unchanged. It measures times with its own monotonic clock, so a new leader only trials for longer.
 */
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { vmReleaseFailed } from "#gen/telemetry/events.ts";
import { servicesOf } from "#kinds/declared/network/vm-services.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { isUnproved } from "#model/vm/vm-intent.ts";
import { standingOf } from "#model/network/serving.ts";
import type { VmIntent, VmSettings } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import type { VmRepository } from "#store/repositories/vm-repository.ts";
import type { Logger } from "#telemetry/port.ts";
import { outcomeOf, planEach, type Reconciler } from "../loop/reconciler.ts";
import type { EvidencePorts } from "../judge/gather-evidence.ts";
import { isAboutRequests } from "../judge/judge-requests.ts";
import { isServing } from "../judge/members.ts";
import type { Reason, Verdict } from "../judge/verdict.ts";
import { mayEndByItself } from "../stacks/service-of.ts";
import { withFailedRelease, withUndoneRelease } from "./plan-vm-release.ts";
import { followVm, judgeVm, type VmTrial, withRound } from "./vm-trial.ts";
import { whyBootInCluster } from "./plan-program-restart.ts";

export interface VmReleaseOptions extends EvidencePorts {
  readonly vms: Pick<VmRepository, "replace">;
  readonly clock: Clock;
  readonly logger: Logger;
}

const CONCURRENT_VMS = 16;
const INTERVAL_MS = 1000;

export function createVmReleaseReconciler(options: VmReleaseOptions): Reconciler {
  const { vms, clock, logger } = options;
  const trials = new Map<string, VmTrial>();

  function look(view: StoreView, vmId: string) {
    const vm = view.vm(vmId);
    const stored = view.intents.get(vmId);
    if (stored === undefined || vm?.intent.release === undefined || !isUnproved(vm.intent)) {
      trials.delete(vmId);
      return [];
    }
    const { ignoredServiceIds } = vm.intent.release;
    const services = servicesOf(view, vm).filter(({ id }) => !ignoredServiceIds.includes(id));
    return [{ stored, seen: followVm(trials.get(vmId), vm, standingOf(vm, services), clock.monotonicMs()) }];
  }

  /** Undefined: there is nothing to store. */
  async function follow(view: StoreView, stored: Versioned<VmIntent>, verdict: Verdict, signal: AbortSignal) {
    const { release } = stored.value;
    if (verdict.kind === "bad") return goBack(view, stored, verdict, signal);
    if (verdict.kind === "good")
      return vms.replace(stored, { ...stored.value, release: undefined, provedTimeMs: clock.now() }, { signal });
    const reason = isAboutRequests(verdict.reason) ? verdict.message : "";
    if (release?.state !== "proving" || release.reason === reason) return undefined;
    return vms.replace(stored, { ...stored.value, release: { ...release, reason } }, { signal });
  }

  async function goBack(view: StoreView, stored: Versioned<VmIntent>, failure: Reason, signal: AbortSignal) {
    const { value: intent } = stored;
    const stay = (message: string) =>
      vms.replace(stored, withFailedRelease(intent, { ...failure, message }, clock.now()), { signal });
    if (intent.release?.earlier === undefined) return stay(failure.message);
    const vm = view.vm(intent.id);
    const guest = vm && {
      status: vm.status,
      needsBoot: (settings: VmSettings) => whyBootInCluster(view, { ...vm, intent }, settings) !== undefined,
    };
    try {
      const undone = withUndoneRelease(intent, intent.release.earlier, failure, clock.now(), guest);
      return await vms.replace(stored, undone, { signal });
    } catch (error) {
      // For example, its earlier network has become full.
      if (!(error instanceof BlixardError && error.fault === "user")) throw error;
      return stay(`${failure.message}; the earlier settings cannot return, because ${error.message}`);
    }
  }

  return {
    name: "vm-release",
    async reconcile(pass) {
      const { signal } = pass.term;
      const vmIds = pass.vmIds ?? new Set([...pass.view().unprovedVmIds, ...trials.keys()]);
      const unproved = await planEach(pass, vmIds, (vmId) => look(pass.view(), vmId));
      const changes = { good: 0, bad: 0, pending: 0 };
      let newest: bigint | undefined;
      await forEachConcurrently(unproved, CONCURRENT_VMS, async ({ stored, seen }) => {
        const trial = await withRound(options, seen);
        // A failed release can last for ever, and no time has to be measured until the VM changes.
        const { state, fault } = stored.value.release ?? {};
        if (state === "failed" && (!isServing(trial.member) || isAboutRequests(fault))) trials.delete(stored.value.id);
        else trials.set(stored.value.id, trial);
        const verdict = judgeVm(trial, mayEndByItself(pass.view(), stored.value));
        const { succeeded = false, revision = 0n } = (await follow(pass.view(), stored, verdict, signal)) ?? {};
        if (revision > (newest ?? 0n)) newest = revision;
        if (!succeeded) return;
        changes[verdict.kind]++;
        if (verdict.kind !== "bad") return;
        const { id: vmId, name: vmName, project } = stored.value;
        const message = `the new settings of VM ${vmName} have failed: ${verdict.message}`;
        logger.event(vmReleaseFailed, message, vmAttributes({ vmId, vmName, project }));
      });
      return outcomeOf(newest, changes);
    },
    lookAgainAfterMs: () => (trials.size > 0 ? INTERVAL_MS : undefined),
    termEnded: () => trials.clear(),
  };
}
