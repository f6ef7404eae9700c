/**
 * Deletes VMs whose lifetime is over. It asks like a user, so the same rules apply. It needs no term: the transaction
 * holds only if the VM's record is unchanged, and that record decides, not the cache.
 */
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { flatMapInTurns } from "#base/turns.ts";
import { vmExpired } from "#gen/telemetry/events.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { LIFETIME_CALLER, lifetimeLeftMs } from "#model/vm/vm-lifetime.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Logger } from "#telemetry/port.ts";
import type { Timekeeper } from "../loop/expiry.ts";
import { outcomeOf, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";
import type { VmAdmission } from "./vm-admission.ts";

export interface LifetimeReconcilerOptions {
  readonly admission: Pick<VmAdmission, "changeVm">;
  readonly clock: Clock;
  readonly timekeeper: Pick<Timekeeper, "expiry" | "present">;
  readonly logger: Logger;
}

const CONCURRENT_DELETIONS = 16;
/** Each look reads all VMs with a lifetime. The longest pause also limits how late a new leader learns their ages. */
const PAUSE = { minimumMs: 1000, maximumMs: 15_000 };

export function createLifetimeReconciler(options: LifetimeReconcilerOptions): Reconciler {
  const { admission, clock, timekeeper, logger } = options;
  /** The next lifetime ends at this monotonic time. */
  let nextEndMs = Infinity;

  function leftMsOf(intent: VmIntent, view: StoreView): number {
    const placement = view.placements.get(intent.id)?.value;
    return lifetimeLeftMs({ intent, placement }, timekeeper.expiry, timekeeper.present());
  }

  /** False if the VM has changed meanwhile. */
  async function expire({ id, name, project, spec }: VmIntent, { term, view }: ReconcilePass): Promise<boolean> {
    const onlyIf = (intent: VmIntent): boolean => leftMsOf(intent, view()) <= 0;
    try {
      await admission.changeVm("delete", { vm: id, project, caller: LIFETIME_CALLER, onlyIf }, term.signal);
    } catch (error) {
      if (error instanceof BlixardError && error.fault === "user") return false;
      throw error;
    }
    const message = `VM ${name} is deleted, because its lifetime of ${formatDuration(spec.lifetimeMs)} is over`;
    logger.event(vmExpired, message, vmAttributes({ vmId: id, vmName: name, project }));
    return true;
  }

  return {
    name: "lifetime",
    async reconcile(pass) {
      const { view, vmIds, turns } = pass;
      if (vmIds === undefined) nextEndMs = Infinity;
      const due = await flatMapInTurns([...(vmIds ?? view().expiringVmIds)], turns, (vmId) => {
        const intent = view().intents.get(vmId)?.value;
        if (intent === undefined) return [];
        const leftMs = leftMsOf(intent, view());
        if (leftMs <= 0) return intent;
        nextEndMs = Math.min(nextEndMs, clock.monotonicMs() + leftMs);
        return [];
      });
      let expired = 0;
      await forEachConcurrently(due, CONCURRENT_DELETIONS, async (intent) => {
        if (await expire(intent, pass)) expired++;
      });
      // Admission has waited for the cache.
      return outcomeOf(undefined, { expired });
    },
    lookAgainAfterMs: () => Math.min(Math.max(nextEndMs - clock.monotonicMs(), PAUSE.minimumMs), PAUSE.maximumMs),
  };
}
