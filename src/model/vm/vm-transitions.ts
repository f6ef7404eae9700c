/**
 * States of a VM, and the allowed transitions.
 *
 *   pending ─► scheduled ─► preparing ─► starting ─► running ⇄ paused
 *      ▲           │            ▲  ▲         │          │
 *      │           │            │  └─retry───┤          ├─► stopping ─► stopped ─► preparing
 *      └─ lost ◄───┴── any state on a node ──┴──────────┴─► failed ─► preparing
 *
 * A booting guest can be paused too, if the host cannot serve its disks. It then returns to `starting`. `failed` and
 * `stopped` start again through `preparing`. `lost` (the node is lost) returns to the previous state when the node
 * returns, or the VM is placed again. `migrating` begins in `running`, on the new node in `scheduled`, and ends in
 * `running`.
 */
import { BlixardError } from "#base/errors.ts";
import type { VmState } from "./vm.ts";

/** Allowed next states for each state. Staying in a state is not a transition. */
export const vmTransitions = {
  pending: ["scheduled", "failed", "stopped"],
  scheduled: ["pending", "preparing", "migrating", "stopped", "failed", "lost"],
  preparing: ["starting", "stopping", "stopped", "failed", "lost"],
  starting: ["running", "preparing", "paused", "stopping", "stopped", "failed", "lost"],
  running: ["paused", "migrating", "stopping", "stopped", "preparing", "failed", "lost"],
  stopping: ["stopped", "preparing", "failed", "lost"],
  stopped: ["pending", "scheduled", "preparing", "stopping", "lost"],
  paused: ["running", "starting", "migrating", "stopping", "stopped", "preparing", "failed", "lost"],
  migrating: ["running", "paused", "preparing", "stopping", "stopped", "failed", "lost"],
  failed: ["pending", "scheduled", "preparing", "stopping", "stopped", "lost"],
  lost: ["pending", "scheduled", "preparing", "starting", "running", "stopping", "stopped", "paused", "failed"],
} as const satisfies Record<VmState, readonly VmState[]>;

export function canTransition(from: VmState, to: VmState): boolean {
  const followers: readonly VmState[] = vmTransitions[from];
  return followers.includes(to);
}

/**
 * The new state, `to`, which may equal `from`.
 * @throws BlixardError VM_TRANSITION_ILLEGAL
 */
export function transition(from: VmState, to: VmState): VmState {
  if (from === to || canTransition(from, to)) return to;
  throw new BlixardError("VM_TRANSITION_ILLEGAL", `a VM that is ${from} cannot become ${to}`, {
    hint: `From ${from} it can become ${vmTransitions[from].join(", ")}.`,
  });
}

export function mayHaveMachine(state: VmState): boolean {
  switch (state) {
    case "starting":
    case "running":
    case "stopping":
    case "paused":
    case "migrating":
    case "lost":
      return true;
    case "pending":
    case "scheduled":
    case "preparing":
    case "stopped":
    case "failed":
      return false;
  }
}
