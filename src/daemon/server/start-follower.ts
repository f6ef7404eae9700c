/** Starts work that follows the store for as long as the node runs. After an error, it begins again. */
import type { Clock } from "#base/clock.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { Lifecycle } from "../lifecycle.ts";

export interface Follower {
  readonly name: string;
  /** Resolves when the signal is aborted.  */
  readonly follow: (signal: AbortSignal) => Promise<void>;
}

const RETRY_MS = 5_000;
const STOP_TIMEOUT_MS = 1_000;

export function startFollower(
  { telemetry, clock }: { readonly telemetry: Telemetry; readonly clock: Clock },
  lifecycle: Pick<Lifecycle, "started">,
  { name, follow }: Follower,
): void {
  const warning = `following ${name} failed; trying again`;
  const task = {
    name: "store_follower",
    subject: name,
    warning,
    clock,
    backoff: RETRY_MS,
    stableAfterMs: RETRY_MS,
  } as const;
  const following = telemetry.tasks.repeat(task, (signal) => follow(signal).then(() => RETRY_MS));
  following.start();
  lifecycle.started({ name, stop: () => following.stop(), stopTimeoutMs: STOP_TIMEOUT_MS });
}
