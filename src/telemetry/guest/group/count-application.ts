/** Counts the requests that the application in one VM reports about itself. */
import type { Clock } from "#base/clock.ts";
import type { Steps } from "#base/turns.ts";
import type { GuestSignal, GuestSource } from "../../guest-port.ts";
import { createMetricsCounter } from "./count-metrics.ts";
import { countSpans } from "./count-spans.ts";
import type { MemberLedger } from "./member-counts.ts";

/** The requests that a halt has delayed are exported, and then taken by the leader, within this time. */
const AFTER_HALT_MS = 20_000;

export function openApplicationCounter(
  members: MemberLedger,
  source: GuestSource,
  clock: Clock,
  onIgnored: () => void,
) {
  const { vmId } = source;
  const countMetrics = createMetricsCounter(clock, onIgnored);
  const following = members.follow(vmId, () =>
    source
      .interruptions()
      .some(({ kind, endTimeMs }) => kind === "halted" && Math.abs(clock.now() - endTimeMs) < AFTER_HALT_MS),
  );
  return {
    ...following,
    /** Returns the IDs of the traces that must be kept as examples. */
    *count(signal: GuestSignal, stamped: Buffer): Steps<readonly string[]> {
      const checks = source.checks?.() ?? [];
      if (signal === "traces") return yield* countSpans(stamped, members.counterOf(vmId, "spans"), checks);
      if (signal === "metrics") yield* countMetrics(stamped, members.counterOf(vmId, "metrics"), checks);
      return [];
    },
  };
}
