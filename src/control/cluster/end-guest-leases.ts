/**
 * Declares that the exclusive guests of a lost node are frozen, so that the leader may start them elsewhere. It runs on
 * every server, because only a witness of that node can know this. See `model/cluster/guest-lease.ts`.
 */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { WITNESS_SILENCE_MS } from "#model/cluster/guest-lease.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";

export interface LeaseServer extends Pick<NodeRepository, "endGuestLease"> {
  readonly view: () => Pick<StoreView, "node" | "nodesToLeave" | "registrations" | "registeredMs">;
}

export interface EndGuestLeasesOptions {
  /** Undefined while this node is an agent. */
  readonly server: () => LeaseServer | undefined;
  readonly ownAddress: string | undefined;
  /** Works like `Runtime.readSilenceMs`. */
  readonly readSilenceMs: (nodeId: string, refuses: boolean) => Promise<number>;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

const LOOK_INTERVAL_MS = 500;

export function endGuestLeases(options: EndGuestLeasesOptions): Repetition {
  const { clock, tasks } = options;
  // No warning: other parts report problems of the store and of the guardian.
  return tasks.repeat({ name: "guest_leases", clock, backoff: LOOK_INTERVAL_MS }, async (signal) => {
    const server = options.server();
    if (server === undefined) return LOOK_INTERVAL_MS;
    // The heartbeats must have ended before the guardian is asked. Otherwise, the two silences need not overlap.
    for (const node of findWitnessed(server.view(), options.ownAddress, clock.monotonicMs())) {
      const { id } = node.value;
      // If only the questions of its guardian get through, its guests serve nobody, and must be able to move.
      const silenceMs = await options.readSilenceMs(id, server.view().node(id)?.verdict === "dead");
      if (silenceMs >= WITNESS_SILENCE_MS) await server.endGuestLease(node, { signal });
    }
    return LOOK_INTERVAL_MS;
  });
}

/** Returns the nodes without heartbeats whose lease cannot last without this witness. */
function findWitnessed(
  view: ReturnType<LeaseServer["view"]>,
  ownAddress: string | undefined,
  nowMs: number,
): readonly Versioned<NodeRegistration>[] {
  return view.nodesToLeave().flatMap(({ id, alive, guestLease }) => {
    if (alive || guestLease === undefined || guestLease.hasEnded === true) return [];
    // A registration that is stored late has an old lease. It replaces one whose heartbeats were confirmed until then.
    if (nowMs - (view.registeredMs.get(id) ?? nowMs) < LEASE_TTL_MS) return [];
    return guestLease.witnesses.includes(ownAddress ?? "") ? (view.registrations.get(id) ?? []) : [];
  });
}
