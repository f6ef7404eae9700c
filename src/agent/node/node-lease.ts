/**
 * Keeps the guardian's lease in step with what the node has registered. The cluster relies on the registration, so the
 * guardian gets a deadline before the cluster knows of it, and loses it afterwards. While the witnesses change,
 * it needs the answers of both lists.
 */
import { parseServerAddress } from "#base/url-parts.ts";
import { type ConfirmedHeartbeat, planFenceDeadline } from "#model/cluster/fencing.ts";
import { type NodeLease, witnessedNodesOf, witnessPortOf } from "#model/cluster/guest-lease.ts";
import { isOnLoopback } from "#model/cluster/judge-silence.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { isFencing, type Node, type NodeRegistration } from "#model/cluster/node.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type { Logger } from "#telemetry/port.ts";

/** The node promises this about its guests. */
export type FenceRule = Pick<NodeRegistration, "guestLease">;
export const NO_FENCE: FenceRule = {};

export interface NodeLeaseOptions {
  readonly runtime: Pick<Runtime, "setLease" | "leaseKey">;
  readonly registration: () => NodeRegistration;
  /** The guardian of a server answers here. That of a node on loopback shows with this port that it lives. */
  readonly witnessBind?: NodeLease["bind"];
  /** Returns the same list until a node changes. Undefined: this node is no server. */
  readonly listNodes?: (() => readonly Node[] | undefined) | undefined;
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
  let own: Pick<NodeRegistration, "id" | "apiAddress"> | undefined;
  const ownNode = () => (own ??= registration());
  /** A witness that the grant no longer names keeps its key while the node's registration does. */
  const keys = new Map<string, string | undefined>();
  const witnessed = new WeakMap<readonly Node[], NodeLease["witnessedNodes"]>();

  function ruleFor({ mustFence, witnesses: all = [], witnessKeys = {} }: LeaseGrant): FenceRule {
    if (!mustFence) return NO_FENCE;
    const others = all.filter((each) => each !== ownNode().apiAddress);
    // The only server of an external store is its own witness.
    const witnesses = others.length > 0 ? others : all;
    const signs = runtime.leaseKey() !== undefined;
    return { guestLease: { witnesses, signedWitnesses: witnesses.filter((each) => signs && each in witnessKeys) } };
  }

  function keysFor(witnesses: readonly string[], grant: LeaseGrant): Record<string, string> {
    for (const witness of grant.witnesses ?? []) keys.set(witness, grant.witnessKeys?.[witness]);
    const found: Record<string, string> = {};
    for (const witness of witnesses) {
      const key = keys.get(witness);
      if (key !== undefined) found[witness] = key;
    }
    return found;
  }

  function listWitnessed(ownAddress: string): NodeLease["witnessedNodes"] {
    const nodes = runtime.leaseKey() === undefined ? undefined : options.listNodes?.();
    return nodes && witnessed.getOrInsertComputed(nodes, () => witnessedNodesOf(nodes, ownAddress));
  }

  return {
    ruleFor,
    async renew(grant, heartbeat, registered) {
      const { id: nodeId, apiAddress = "" } = ownNode();
      const hasDeadline = grant.mustFence || isFencing(registered);
      const isJudged = hasDeadline || grant.witnesses !== undefined;
      const listens = grant.witnesses?.includes(apiAddress) === true || (isJudged && isOnLoopback(apiAddress));
      if (!hasDeadline && !mayHaveDeadline && !listens) return;
      const before = silent;
      const witnesses = witnessesFor([registered, ruleFor(grant)]);
      silent = await runtime.setLease({
        nodeId,
        deadlineMs: hasDeadline ? planFenceDeadline(heartbeat) : undefined,
        witnesses,
        witnessKeys: keysFor(witnesses, grant),
        bind: listens ? witnessBind : undefined,
        witnessedNodes: listens ? listWitnessed(apiAddress) : undefined,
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

/** A rule without witnesses promises that only heartbeats renew the lease. */
function witnessesFor(rules: readonly FenceRule[]): readonly string[] {
  if (rules.some(({ guestLease }) => guestLease?.witnesses.length === 0)) return [];
  return [...new Set(rules.flatMap(({ guestLease }) => guestLease?.witnesses ?? []))];
}
