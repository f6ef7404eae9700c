/**
 * Lets a guest finish its requests before it stops. The VM is no longer ready, so every node takes it out of its
 * services. Its own node asks them until each has done that, and has nothing in progress.
 */
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { atMost, backoffMs, pause, succeeds, unlessAborted, withDeadline } from "#base/waiting.ts";
import type { MemberUses, NetworkPlane } from "#network/network-plane.ts";

/** `finished`: nothing was in progress any more. `cancelled`: the caller has ended the wait. */
export type DrainResult = "finished" | "timeout" | "cancelled";

export interface Drain {
  readonly timeoutMs: number;
  /** @param onWaiting gets what is still missing, again and again: "node-2 does not answer" */
  run(signal: AbortSignal, onWaiting: (obstacle: string) => void): Promise<DrainResult>;
}

export interface MemberDrains {
  /** Undefined: no service gives the VM time for its requests. */
  drainOf(vmId: string): Promise<Drain | undefined>;
}

export interface MemberDrainsOptions {
  readonly plane: Pick<NetworkPlane, "planDrain">;
  /** Resolves when the plane has heard from the cluster. */
  readonly whenUpdated: Promise<void>;
  readonly clock: Clock;
  /** Undefined: the cluster has lost the node. It rejects if the node does not answer. */
  askNode(nodeId: string, vmId: string, signal: AbortSignal): Promise<MemberUses | undefined>;
}

/** A new daemon gets its assignments and its networks separately. */
const FIRST_UPDATE_TIMEOUT_MS = 10_000;
const ROUND_PAUSE = { initialMs: 10, maximumMs: 500 };
const CONCURRENT_CALLS = 16;

export function createMemberDrains(options: MemberDrainsOptions): MemberDrains {
  const { clock, plane, whenUpdated } = options;
  return {
    async drainOf(vmId) {
      await atMost(clock, FIRST_UPDATE_TIMEOUT_MS, whenUpdated);
      const plan = plane.planDrain(vmId);
      if (plan === undefined) return undefined;
      const { timeoutMs, nodeIds } = plan;
      return {
        timeoutMs,
        async run(signal, onWaiting) {
          const wait = (late: AbortSignal) => waitForNodes(options, vmId, nodeIds, late, onWaiting);
          if (await withDeadline(clock, timeoutMs, signal, wait)) return "finished";
          return signal.aborted ? "cancelled" : "timeout";
        },
      };
    },
  };
}

/** Returns false if the signal has ended the wait. */
async function waitForNodes(
  { clock, askNode }: MemberDrainsOptions,
  vmId: string,
  nodeIds: Iterable<string>,
  signal: AbortSignal,
  onWaiting: (obstacle: string) => void,
): Promise<boolean> {
  const obstacles = new Map([...nodeIds].map((nodeId) => [nodeId, ""]));

  async function ask(nodeId: string): Promise<void> {
    if (signal.aborted) return;
    // The proxy of a node goes on sending requests while its daemon restarts, so silence is not consent.
    const obstacle = await askNode(nodeId, vmId, signal).then(describeUses, () => "does not answer");
    if (obstacle === undefined) obstacles.delete(nodeId);
    else obstacles.set(nodeId, `${nodeId} ${obstacle}`);
  }

  for (let round = 0; ; round++) {
    const asked = forEachConcurrently([...obstacles.keys()], CONCURRENT_CALLS, ask);
    if (!(await succeeds(unlessAborted(asked, signal)))) return false;
    const [first] = obstacles.values();
    if (first === undefined) return true;
    onWaiting(first);
    if (!(await pause(clock, backoffMs(round, ROUND_PAUSE), signal))) return false;
  }
}

/** It has no numbers, because each new text is a write to the store. */
function describeUses(uses: MemberUses | undefined): string | undefined {
  if (uses?.isMember === true) return "has not taken it out of its services yet";
  return (uses?.inProgress ?? 0) > 0 ? "has requests or connections in progress" : undefined;
}
