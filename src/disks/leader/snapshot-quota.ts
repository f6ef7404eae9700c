/**
 * Keeps snapshots within the quota of their project. The store learns of a snapshot only from its node's report. So under
 * a quota, each server changes one at a time in a project, and waits for that report.
 */
import type { Clock } from "#base/clock.ts";
import { createSlots, type Slots } from "#base/slots.ts";
import { succeeds, withDeadline } from "#base/waiting.ts";
import { holdingQuotasOf, projectKind } from "#kinds/declared/project.ts";
import { bytesOfSnapshot } from "#model/quota.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import type { SnapshotChange } from "../rules/vm-snapshot.ts";
import { checkHolding } from "#store/cache/check-quota.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";

/** @throws BlixardError QUOTA_EXCEEDED; errors of `send` */
export type SnapshotQuota = <T>(
  vm: VmIntent,
  change: SnapshotChange,
  send: () => Promise<T>,
  signal: AbortSignal,
) => Promise<T>;

const REPORT_TIMEOUT_MS = 5_000;

export function createSnapshotQuota(cache: Pick<WatchCache, "snapshot" | "subscribe">, clock: Clock): SnapshotQuota {
  const turns = new Map<string, Slots>();

  return async (vm, { kind, name }, send, signal) => {
    const { id, project } = vm;
    const spec = cache.snapshot().object(projectKind, project, project)?.spec;
    if (kind === "restore" || spec === undefined || holdingQuotasOf(spec).keptBytes === undefined) return send();
    const isKnown = (): boolean => cache.snapshot().vm(id)?.status.snapshots.includes(name) === true;
    const isReported = (): boolean => isKnown() === (kind === "create");

    async function awaitReport(until: AbortSignal): Promise<void> {
      if (isReported()) return;
      for await (const _change of cache.subscribe(until)) if (isReported()) return;
    }

    async function change() {
      // With a known name, the node repeats its answer or refuses.
      if (kind === "create" && !isKnown())
        checkHolding(
          cache.snapshot(),
          { project, title: `snapshot ${name}` },
          "keptBytes",
          bytesOfSnapshot({ intent: vm, placement: cache.snapshot().vm(id)?.placement }),
        );
      const answer = await send();
      // Ignore the caller's signal: by leaving early, a caller could get the next snapshot past the quota.
      await succeeds(withDeadline(clock, REPORT_TIMEOUT_MS, undefined, awaitReport));
      return answer;
    }

    return kind === "delete" ? change() : turns.getOrInsertComputed(project, () => createSlots(1)).run(signal, change);
  };
}
