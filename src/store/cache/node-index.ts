/** Nodes by ID: registration, policy, history and heartbeat, combined to what others know of a node. */
import { setOrDelete } from "#base/maps.ts";
import type { Node, NodeRegistration } from "#model/cluster/node.ts";
import type { NodeHistory } from "#model/cluster/node-history.ts";
import { isAnswering, type Judgement } from "#model/cluster/node-verdict.ts";
import { followHeartbeat } from "#model/cluster/silence.ts";
import type { KeyValue } from "../kv/key-value-store.ts";
import {
  judgementCodec,
  leaseHolderCodec,
  nodeCodec,
  nodeHistoryCodec,
  type NodePolicy,
  nodePolicyCodec,
  noNodePolicy,
} from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { recordsIn, type SomeTables, type Touched, valueOf } from "./record-table.ts";
import type { NodeHeartbeat, StoreView } from "./store-view.ts";

/** @param monotonicMs time at which registrations, verdicts and heartbeats are received */
export function createNodeIndex(monotonicMs: () => number, onChange: (nodeId: string) => void) {
  const registrations = new Map<string, Versioned<NodeRegistration>>();
  const registeredMs = new Map<string, number>();
  const policies = new Map<string, NodePolicy>();
  const nodeHistories = new Map<string, Versioned<NodeHistory>>();
  const judgements = new Map<string, Versioned<Judgement>>();
  const judgedMs = new Map<string, number>();
  const heartbeats = new Map<string, NodeHeartbeat>();
  const seenAlive = new Set<string>();
  const nodes = new Map<string, Node>();
  const nodesToLeave = new Map<string, Node>();
  const serverAddresses = new Map<string, string>();
  const publicAddresses = new Map<string, string>();

  let list: readonly Node[] | undefined;
  let failoverDelayMs: number | undefined;

  /** Combines a node again after one of its records has changed. */
  function refresh(nodeId: string): Touched {
    const registration = registrations.get(nodeId)?.value;
    const node = registration && join(registration);
    const mustLeave =
      node !== undefined && (!isAnswering(node) || node.draining || node.removed || node.driveFault !== undefined);
    setOrDelete(nodes, nodeId, node);
    list = undefined;
    setOrDelete(nodesToLeave, nodeId, mustLeave ? node : undefined);
    const server = node?.server === true && !node.removed ? node : undefined;
    setOrDelete(serverAddresses, nodeId, server?.apiAddress);
    setOrDelete(publicAddresses, nodeId, server?.publicAddress);
    onChange(nodeId);
    return { kind: "node", id: nodeId };
  }

  function join(registration: NodeRegistration): Node {
    const { id } = registration;
    const judgement = judgements.get(id)?.value;
    const { cordoned, draining, removed } = policies.get(id) ?? noNodePolicy;
    return {
      ...registration,
      alive: heartbeats.has(id),
      ...(judgement !== undefined && {
        verdict: judgement.verdict,
        wasDead: judgement.wasDead,
        waitedMs: judgement.waitedMs,
      }),
      ...(failoverDelayMs !== undefined && { failoverDelayMs }),
      seenAlive: seenAlive.has(id),
      cordoned: cordoned || draining || removed,
      draining,
      removed,
    };
  }

  function setHeartbeat(nodeId: string, entry: KeyValue): Touched | undefined {
    const previous = heartbeats.get(nodeId);
    // A heartbeat writes the record again as it is, and each registration has another lease.
    const isRenewal =
      previous?.written !== undefined && entry.leaseId !== undefined && previous.leaseId === entry.leaseId;
    const { silenceLimitMs } = isRenewal ? previous.written : leaseHolderCodec.decode(entry).value;
    const written =
      silenceLimitMs === undefined ? undefined : followHeartbeat(previous?.written, silenceLimitMs, monotonicMs());
    heartbeats.set(nodeId, { revision: entry.modRevision, leaseId: entry.leaseId, written });
    seenAlive.add(nodeId);
    // A node that keeps its lease has not changed.
    return previous === undefined || previous.leaseId !== entry.leaseId ? refresh(nodeId) : undefined;
  }

  return {
    /** The state of a lost VM depends on the cluster's delay, so each node carries it. */
    setFailoverDelay: (delayMs: number | undefined): void => {
      if (delayMs === failoverDelayMs) return;
      failoverDelayMs = delayMs;
      for (const nodeId of registrations.keys()) refresh(nodeId);
    },
    view: {
      registrations,
      registeredMs,
      nodeHistories,
      judgements,
      judgedMs,
      heartbeats,
      node: (nodeId) => nodes.get(nodeId),
      nodes: () => (list ??= [...nodes.values()]),
      nodesToLeave: () => [...nodesToLeave.values()],
      serverAddresses: () => [...serverAddresses.values()],
      publicServerAddresses: () => [...publicAddresses.values()],
      policy: (nodeId) => policies.get(nodeId),
    } satisfies Partial<StoreView>,
    tables: {
      nodes(nodeId, _, entry) {
        setOrDelete(registrations, nodeId, entry && nodeCodec.decode(entry));
        setOrDelete(registeredMs, nodeId, entry && monotonicMs());
        if (entry === undefined) seenAlive.delete(nodeId);
        return refresh(nodeId);
      },
      "node-policies": recordsIn(policies, valueOf(nodePolicyCodec), refresh),
      "node-history": recordsIn(nodeHistories, nodeHistoryCodec.decode),
      verdicts(nodeId, _, entry) {
        setOrDelete(judgements, nodeId, entry && judgementCodec.decode(entry));
        setOrDelete(judgedMs, nodeId, entry && monotonicMs());
        return refresh(nodeId);
      },
      live(nodeId, _, entry) {
        if (entry !== undefined) return setHeartbeat(nodeId, entry);
        heartbeats.delete(nodeId);
        return refresh(nodeId);
      },
    } satisfies SomeTables,
  };
}
