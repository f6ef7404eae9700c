/** Deadlines of callers that are too far away for a timer. */
import { MAXIMUM_TIMER_MS } from "#base/waiting.ts";

const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000 };

/** Connect would end such a call at once. The caller cancels the call itself when its deadline has passed. */
export function removeDistantDeadline(header: Headers): void {
  const [connectMs] = /^\d{1,10}$/.exec(header.get("connect-timeout-ms") ?? "") ?? [];
  if (Number(connectMs) > MAXIMUM_TIMER_MS) header.delete("connect-timeout-ms");
  const [, count, unit = ""] = /^(\d{1,8})([HMS])$/.exec(header.get("grpc-timeout") ?? "") ?? [];
  if (Number(count) * (unitsMs[unit] ?? 0) > MAXIMUM_TIMER_MS) header.delete("grpc-timeout");
}
