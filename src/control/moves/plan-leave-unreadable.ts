/**
 * Moves a running VM to its copy when a scrub has found that its own drive cannot read a block. Pure.
 *
 * The guest has not needed that block yet, so a live migration spares it the boot of a takeover. The disks that it leaves
 * are then the damaged copy, which `disks/leader/plan-scrub.ts` replaces.
 */
import { BlixardError } from "#base/errors.ts";
import { goodDiskCopy, hasUnreadableSource } from "#disks/rules/disk-copy.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type Departure, type DrainLimits, tryMigration } from "./plan-drain.ts";

/** One VM moves at a time, and each gets one attempt for each scrub. Its problem tells the user how to try again. */
export function planLeavingUnreadable(view: StoreView, limits: DrainLimits): Departure | undefined {
  for (const vmId of view.vmIdsWithFailedDisks) {
    const vm = view.vm(vmId);
    const copy = goodDiskCopy(vm?.placement);
    if (vm === undefined || copy?.scrub === undefined || !hasUnreadableSource(copy)) continue;
    const { migration } = vm.placement ?? {};
    if (migration?.reason === "unreadable_disks" && migration.failure === "") return undefined;
    if (migration?.reason === "unreadable_disks" && migration.timeMs >= copy.scrub.timeMs) continue;
    const timeMs = Math.max(limits.timeMs, copy.scrub.timeMs);
    const planned = tryMigration(view, vm, { ...limits, timeMs, toNodeId: copy.toNodeId, reason: "unreadable_disks" });
    if (!(planned instanceof BlixardError)) return { kind: "migration", planned };
  }
  return undefined;
}
