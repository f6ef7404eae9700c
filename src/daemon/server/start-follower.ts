/** Starts work that follows the store for as long as the node runs. After an error, it begins again. */
import type { Clock } from "#base/clock.ts";
import { repeatUntilStopped } from "#base/waiting.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { Lifecycle } from "../lifecycle.ts";

export interface Follower {
  readonly name: string;
  /** Resolves when the signal is aborted. */
  readonly follow: (signal: AbortSignal) => Promise<void>;
}

const RETRY_MS = 5_000;
const STOP_TIMEOUT_MS = 1_000;

export function startFollower(
  { telemetry, clock }: { readonly telemetry: Telemetry; readonly clock: Clock },
  lifecycle: Pick<Lifecycle, "started">,
  { name, follow }: Follower,
): void {
  const following = repeatUntilStopped(clock, async (signal) => {
    await follow(signal).catch((error: unknown) => {
      if (!signal.aborted) telemetry.logger.warn(`following ${name} failed; trying again`, {}, error);
    });
    return RETRY_MS;
  });
  // It outlives the start, so it does not belong to its trace.
  telemetry.tracing.run(undefined, () => following.start());
  lifecycle.started({ name, stop: () => following.stop(), stopTimeoutMs: STOP_TIMEOUT_MS });
}
