/** Counts the output that the guardian could not write to the logs of VMs, also while no daemon ran. */
import { nodeVmLogDropped } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import type { Repetition } from "#base/tasks.ts";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { Telemetry } from "#telemetry/port.ts";

export interface LostOutputOptions {
  readonly client: () => Promise<GuardianClient>;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "metrics" | "tasks">;
}

const INTERVAL_MS = 5_000;

export function countLostOutput({ client, clock, telemetry }: LostOutputOptions): Repetition {
  const dropped = telemetry.metrics.bind(nodeVmLogDropped, { "error.type": "not_written" });
  return telemetry.tasks.repeat({ name: "vm_log", clock, backoff: INTERVAL_MS }, async () => {
    // The link reports a guardian that is away.
    dropped.add(
      await client()
        .then((guardian) => guardian.takeLostBytes())
        .catch(() => 0),
    );
    return INTERVAL_MS;
  });
}
