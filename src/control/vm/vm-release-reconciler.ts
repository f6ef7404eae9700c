/**
 * Ends the releases of single VMs (`plan-vm-release.ts`). It needs no term, because a transaction holds only if the VM's
 * record is unchanged. It measures times with its own monotonic clock, so a new leader only watches for longer.
 */
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { vmReleaseFailed } from "#gen/telemetry/events.ts";
import { servicesOf } from "#kinds/declared/network/vm-services.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { hasServedOf, type Standing, standingOf } from "#model/network/serving.ts";
import { isUnproved } from "#model/vm/vm-intent.ts";
import type { Vm, VmIntent } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import type { VmRepository } from "#store/repositories/vm-repository.ts";
import type { Logger } from "#telemetry/port.ts";
import { outcomeOf, planEach, type Reconciler } from "../loop/reconciler.ts";
import { judgeRelease, type Observation, withFailedRelease, withUndoneRelease } from "./plan-vm-release.ts";

export interface VmReleaseOptions {
  readonly vms: Pick<VmRepository, "replace">;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Watch extends Pick<Observation, "phase" | "hasServed"> {
  /** It tells one guest of the VM from the next. */
  readonly guest: string;
  readonly sinceMs: number;
}

const CONCURRENT_WRITES = 16;
const INTERVAL_MS = 1000;

export function createVmReleaseReconciler({ vms, clock, logger }: VmReleaseOptions): Reconciler {
  const watches = new Map<string, Watch>();

  function observe(vm: Vm, standing: Standing): Observation {
    const { intent, status } = vm;
    const { phase } = standing;
    const guest = `${intent.restartGeneration} ${status.startTimeMs}`;
    const known = watches.get(intent.id);
    const before = known?.guest === guest ? known : undefined;
    const sinceMs = before?.phase === phase ? before.sinceMs : clock.monotonicMs();
    const hasServed = hasServedOf(vm, phase, before?.hasServed === true);
    watches.set(intent.id, { phase, guest, sinceMs, hasServed });
    return { ...standing, hasServed, durationMs: clock.monotonicMs() - sinceMs };
  }

  function plan(view: StoreView, vmId: string) {
    const vm = view.vm(vmId);
    const stored = view.intents.get(vmId);
    if (stored === undefined || vm?.intent.release === undefined || !isUnproved(vm.intent)) {
      watches.delete(vmId);
      return [];
    }
    const { state, ignoredServiceIds } = vm.intent.release;
    const services = servicesOf(view, vm).filter(({ id }) => !ignoredServiceIds.includes(id));
    const standing = standingOf(vm, services);
    const verdict = judgeRelease(vm, observe(vm, standing));
    // This can last for ever, and no time has to be measured until the VM changes.
    if (state === "failed" && standing.phase !== "serving") watches.delete(vmId);
    return verdict.kind === "open" ? [] : [{ stored, verdict }];
  }

  async function goBack(stored: Versioned<VmIntent>, reason: string, signal: AbortSignal) {
    const { value: intent } = stored;
    const stay = (why: string) => vms.replace(stored, withFailedRelease(intent, why, clock.now()), { signal });
    if (intent.release?.earlier === undefined) return stay(reason);
    try {
      return await vms.replace(stored, withUndoneRelease(intent, intent.release.earlier, reason, clock.now()), {
        signal,
      });
    } catch (error) {
      // For example, its earlier network has become full.
      if (!(error instanceof BlixardError && error.fault === "user")) throw error;
      return stay(`${reason}; the earlier settings cannot return, because ${error.message}`);
    }
  }

  return {
    name: "vm-release",
    async reconcile(pass) {
      const { signal } = pass.term;
      const vmIds = pass.vmIds ?? new Set([...pass.view().unprovedVmIds, ...watches.keys()]);
      const decided = await planEach(pass, vmIds, (vmId) => plan(pass.view(), vmId));
      const changes = { good: 0, bad: 0 };
      let newest: bigint | undefined;
      await forEachConcurrently(decided, CONCURRENT_WRITES, async ({ stored, verdict }) => {
        const { succeeded, revision } = await (verdict.kind === "bad"
          ? goBack(stored, verdict.reason, signal)
          : vms.replace(stored, { ...stored.value, release: undefined }, { signal }));
        if (revision > (newest ?? 0n)) newest = revision;
        if (!succeeded) return;
        changes[verdict.kind === "bad" ? "bad" : "good"]++;
        if (verdict.kind !== "bad") return;
        const { id: vmId, name: vmName, project } = stored.value;
        const message = `the new settings of VM ${vmName} have failed: ${verdict.reason}`;
        logger.event(vmReleaseFailed, message, vmAttributes({ vmId, vmName, project }));
      });
      return outcomeOf(newest, changes);
    },
    lookAgainAfterMs: () => (watches.size > 0 ? INTERVAL_MS : undefined),
    termEnded: () => watches.clear(),
  };
}
