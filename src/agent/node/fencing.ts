/**
 * Extends the guardian's deadline with each confirmed heartbeat. Without heartbeats, the guardian ends the guests that
 * may start on another node, even if this process is dead.
 */
import { planFenceDeadline } from "#model/cluster/fencing.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type { Heartbeat } from "../control-plane.ts";

export interface Fencing {
  /**
   * @param mustFence false: remove the deadline
   * @throws BlixardError GUARDIAN_UNAVAILABLE: the deadline is unchanged
   */
  follow(mustFence: boolean, heartbeat: Heartbeat): Promise<void>;
}

export function createFencing(runtime: Pick<Runtime, "setDeadline">): Fencing {
  /** Undefined: unknown, because an earlier daemon may have set one. */
  let isArmed: boolean | undefined;

  return {
    async follow(mustFence, heartbeat) {
      if (!mustFence && isArmed === false) return;
      await runtime.setDeadline(mustFence ? planFenceDeadline(heartbeat) : undefined);
      isArmed = mustFence;
    },
  };
}
