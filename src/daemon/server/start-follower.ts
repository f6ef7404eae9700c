/** Starts work that follows the store for as long as the node runs. After an error, it begins again. */
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

const RETRY_MS = 5_000;

/** @param follow resolves when its signal is aborted */
export function startFollower(
  { tasks, clock }: Pick<StartEnvironment, "tasks" | "clock">,
  lifecycle: Lifecycle,
  name: string,
  follow: (signal: AbortSignal) => Promise<void>,
): void {
  const task = { name: "store_follower", subject: name, warning: `following ${name} failed; trying again` } as const;
  const timing = { clock, backoff: RETRY_MS, stableAfterMs: RETRY_MS };
  const following = tasks.repeat({ ...task, ...timing }, (signal) => follow(signal).then(() => RETRY_MS));
  lifecycle.start(name, following);
}
