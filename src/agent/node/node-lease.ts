/**
 * Keeps the guardian's lease in step with what the node has registered. The cluster relies on the registration, so the
 * guardian gets a deadline before the cluster knows of it, and loses it afterwards. While the witnesses change,
 * it needs the answers of both lists.
 */
import { parseServerAddress } from "#base/url-parts.ts";
import { type ConfirmedHeartbeat, planFenceDeadline } from "#model/cluster/fencing.ts";
import { type NodeLease, witnessPortOf } from "#model/cluster/guest-lease.ts";
import { isOnLoopback } from "#model/cluster/judge-silence.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { isFencing, type NodeRegistration } from "#model/cluster/node.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type { Logger } from "#telemetry/port.ts";
import type { AgentRegistration } from "../control-plane.ts";

/** The node promises this about its guests. */
export type FenceRule = Pick<NodeRegistration, "fenced" | "guestLease">;
export const NO_FENCE: FenceRule = { fenced: false };

export interface NodeLeaseOptions {
  readonly runtime: Pick<Runtime, "setLease" | "freezesGuests">;
  readonly registration: () => AgentRegistration;
  /** The guardian of a server answers here. That of a node on loopback shows with this port that it lives. */
  readonly witnessBind?: NodeLease["bind"];
  readonly telemetry: { readonly logger: Logger };
}

export interface NodeLeaseKeeper {
  /** Returns the rule that the node should register. */
  ruleFor(grant: LeaseGrant): FenceRule;
  /** @param registered the rule that the cluster has. @throws BlixardError GUARDIAN_UNAVAILABLE */
  renew(grant: LeaseGrant, heartbeat: ConfirmedHeartbeat, registered: FenceRule): Promise<void>;
}

export function createNodeLeaseKeeper(options: NodeLeaseOptions): NodeLeaseKeeper {
  const { runtime, registration, witnessBind, telemetry } = options;
  /** An earlier daemon may have set a deadline. */
  let mayHaveDeadline = true;
  let silent: readonly string[] = [];
  let own: Pick<AgentRegistration, "id" | "apiAddress"> | undefined;
  const ownNode = () => (own ??= registration());

  /** Servers of release 0.1.0 name no witnesses, and its guardian stays until the node has no guests. */
  function ruleFor({ mustFence, witnesses = [] }: LeaseGrant): FenceRule {
    if (!mustFence) return NO_FENCE;
    if (witnesses.length === 0 || !runtime.freezesGuests()) return { fenced: true };
    const others = witnesses.filter((each) => each !== ownNode().apiAddress);
    // The only server of an external store is its own witness.
    return { fenced: false, guestLease: { witnesses: others.length > 0 ? others : witnesses } };
  }

  return {
    ruleFor,
    async renew(grant, heartbeat, registered) {
      const { id: nodeId, apiAddress = "" } = ownNode();
      const hasDeadline = grant.mustFence || isFencing(registered);
      const listens = grant.witnesses?.includes(apiAddress) === true || (hasDeadline && isOnLoopback(apiAddress));
      if (!hasDeadline && !mayHaveDeadline && !listens) return;
      const before = silent;
      silent = await runtime.setLease({
        nodeId,
        deadlineMs: hasDeadline ? planFenceDeadline(heartbeat) : undefined,
        witnesses: witnessesFor([registered, ruleFor(grant)]),
        bind: listens ? witnessBind : undefined,
      });
      mayHaveDeadline = hasDeadline;
      for (const address of silent.filter((each) => !before.includes(each))) {
        telemetry.logger.warn(
          `the guardian of the server at ${address} does not answer, so exclusive guests would be frozen without the store; check that the server runs, and that firewalls let UDP pass to its port ${witnessPortOf(parseServerAddress(address)?.port ?? 0)}`,
        );
      }
    },
  };
}

/** The rule of release 0.1.0 promises that only heartbeats renew the lease. */
function witnessesFor(rules: readonly FenceRule[]): readonly string[] {
  if (rules.some(({ fenced }) => fenced)) return [];
  return [...new Set(rules.flatMap(({ guestLease }) => guestLease?.witnesses ?? []))];
}
