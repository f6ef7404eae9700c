/** Nodes by ID: registration, policy, history and heartbeat, combined to what others know of a node. */
import type { Node, NodeRegistration } from "#model/cluster/node.ts";
import type { NodeHistory } from "#model/cluster/node-history.ts";
import { followHeartbeat } from "#model/cluster/silence.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import {
  leaseHolderCodec,
  type NodePolicy,
  noNodePolicy,
  nodeCodec,
  nodeHistoryCodec,
  nodePolicyCodec,
} from "../records/node-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import type { NodeHeartbeat, StoreView } from "./store-view.ts";

export type NodeView = Pick<
  StoreView,
  "registrations" | "nodeHistories" | "heartbeats" | "node" | "nodes" | "nodesToLeave" | "serverAddresses" | "policy"
>;

/** Kinds of records about nodes. */
export type NodeRecord = "nodes" | "node-policies" | "node-history" | "live";

export interface NodeIndex {
  readonly view: NodeView;
  /**
   * Without an entry, it deletes the record. Returns whether the node has changed for others.
   * @throws BlixardError STORE_CORRUPT; then nothing has changed
   */
  set(record: NodeRecord, nodeId: string, entry: KeyValue | undefined): boolean;
}

/** @param monotonicMs time at which heartbeats are received */
export function createNodeIndex(monotonicMs: () => number): NodeIndex {
  const registrations = new Map<string, Versioned<NodeRegistration>>();
  const policies = new Map<string, NodePolicy>();
  const nodeHistories = new Map<string, Versioned<NodeHistory>>();
  const heartbeats = new Map<string, NodeHeartbeat>();
  const seenAlive = new Set<string>();
  const nodes = new Map<string, Node>();
  const nodesToLeave = new Map<string, Node>();
  const serverAddresses = new Map<string, string>();

  let list: readonly Node[] | undefined;

  /** Combines a node again after one of its records has changed. */
  function refresh(nodeId: string): true {
    const registration = registrations.get(nodeId)?.value;
    const node = registration === undefined ? undefined : join(registration);
    const mustLeave = node !== undefined && (!node.alive || node.draining || node.removed);
    replace(nodes, nodeId, node);
    list = undefined;
    replace(nodesToLeave, nodeId, mustLeave ? node : undefined);
    replace(serverAddresses, nodeId, node?.server === true && !node.removed ? node.apiAddress : undefined);
    return true;
  }

  function join(registration: NodeRegistration): Node {
    const { id } = registration;
    const { cordoned, draining, removed } = policies.get(id) ?? noNodePolicy;
    return {
      ...registration,
      alive: heartbeats.has(id),
      seenAlive: seenAlive.has(id),
      cordoned: cordoned || draining || removed,
      draining,
      removed,
    };
  }

  function setHeartbeat(nodeId: string, entry: KeyValue): boolean {
    const { silenceLimitMs } = leaseHolderCodec.decode(entry).value;
    const previous = heartbeats.get(nodeId);
    const written =
      silenceLimitMs === undefined ? undefined : followHeartbeat(previous?.written, silenceLimitMs, monotonicMs());
    heartbeats.set(nodeId, { revision: entry.modRevision, written });
    seenAlive.add(nodeId);
    // A node that stays alive has not changed.
    return previous === undefined && refresh(nodeId);
  }

  return {
    view: {
      registrations,
      nodeHistories,
      heartbeats,
      node: (nodeId) => nodes.get(nodeId),
      nodes: () => (list ??= [...nodes.values()]),
      nodesToLeave: () => [...nodesToLeave.values()],
      serverAddresses: () => [...serverAddresses.values()],
      policy: (nodeId) => policies.get(nodeId),
    },
    set(record, nodeId, entry) {
      switch (record) {
        case "nodes":
          replace(registrations, nodeId, entry && nodeCodec.decode(entry));
          if (entry === undefined) seenAlive.delete(nodeId);
          return refresh(nodeId);
        case "node-policies":
          replace(policies, nodeId, entry && nodePolicyCodec.decode(entry).value);
          return refresh(nodeId);
        case "node-history":
          // History records never require an action.
          replace(nodeHistories, nodeId, entry && nodeHistoryCodec.decode(entry));
          return false;
        case "live":
          if (entry !== undefined) return setHeartbeat(nodeId, entry);
          heartbeats.delete(nodeId);
          return refresh(nodeId);
      }
    },
  };
}

function replace<T>(table: Map<string, T>, key: string, value: T | undefined): void {
  if (value === undefined) table.delete(key);
  else table.set(key, value);
}
