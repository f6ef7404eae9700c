/**
 * Nodes: their own registration (`nodes`), operators' settings (`node-policies`), and whether they are alive (`live`,
 * with one lease per node).
 */
import { BlixardError } from "#base/errors.ts";
import { isFencing, joiningNode, type NodeRegistration } from "#model/cluster/node.ts";
import { addPolicyEvent, type NodeHistory, type NodePolicyChange } from "#model/cluster/node-history.ts";
import type { Judgement } from "#model/cluster/node-verdict.ts";
import { nodeNotFound, nodeWasRemoved } from "#model/not-found.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { settle } from "../kv/compare-and-swap.ts";
import {
  leadershipKey,
  livenessKey,
  nodeHistoryKey,
  nodeKey,
  nodeKeysKey,
  nodePolicyKey,
  statusPrefix,
  verdictKey,
} from "../kv/keys.ts";
import type { CallOptions, Compare, KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import {
  judgementCodec,
  leaseHolderCodec,
  type NodeAnswer,
  nodeAnswerCodec,
  nodeCodec,
  nodeHistoryCodec,
  nodeKeysCodec,
  type NodePolicy,
  nodePolicyCodec,
  noNodePolicy,
} from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { applyControlWrites, type BatchOutcome } from "../writes/control-batch.ts";
import { recordRemovedServer } from "./replacement-repository.ts";
import { CONTROL_ROLE } from "../writes/leadership.ts";
import { type LeaderTerm, transactInTerm } from "../kv/leader-term.ts";
import { type Answered, digestRequest, type Once, settleOnce } from "../writes/operations.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import { withLease } from "../kv/with-lease.ts";
import { absent, deleteKey, putRecord, readRecord, type RecordChange, unchanged } from "../writes/transaction-parts.ts";

export interface RegisterNode {
  readonly registration: NodeRegistration;
  /** Every start of the daemon has a new one. */
  readonly instanceId: string;
  /** Requested TTL. The store may grant more. */
  readonly leaseTtlMs: number;
}

export interface NodeLease {
  readonly leaseId: string;
  /** The store has granted this time. */
  readonly ttlMs: number;
  /** Revision of the registration, for `WatchCache.waitForRevision`. */
  readonly revision: bigint;
}

export interface SilentNode {
  readonly nodeId: string;
  /** Number of the last heartbeat that was seen. A higher one proves that the node is alive. */
  readonly heartbeatRevision: bigint;
  /** Its term, if it is the leader. The term ends too. */
  readonly term: Pick<LeaderTerm, "createRevision"> | undefined;
}

export interface RecordVerdict extends Omit<SilentNode, "nodeId"> {
  readonly judgement: Judgement;
  readonly previous: Versioned<Judgement> | undefined;
  readonly registration: Versioned<NodeRegistration> | undefined;
}

export interface ChangeNodePolicy {
  readonly nodeId: string;
  readonly change: NodePolicyChange;
  readonly operationId: string;
  readonly timeMs: number;
  /** Names the caller as the audit log does. */
  readonly caller: string;
  readonly trace: TraceContext | undefined;
  /** May throw to refuse the change. A repeated request still gets the first response. */
  readonly check?: (() => void) | undefined;
}

export interface NodeRepository {
  /**
   * Registers with a new lease. The node's previous lease is revoked afterwards, so the node never looks dead in
   * between.
   * @throws BlixardError NODE_ID_TAKEN while the node is alive elsewhere; STORE_*
   */
  register(request: RegisterNode, options?: CallOptions): Promise<NodeLease>;
  /** Resolves with the granted TTL. @throws BlixardError LEASE_LOST, then register again; STORE_UNAVAILABLE */
  renew(leaseId: string): Promise<Pick<NodeLease, "ttlMs">>;
  /**
   * Confirms with a majority of the store that the node holds this lease, and writes its heartbeat if it is a
   * fenced server. Call `renew` afterwards.
   * @throws BlixardError LEASE_LOST, then register again; STORE_*
   */
  confirmHeartbeat(nodeId: string, leaseId: string): Promise<void>;
  /**
   * Marks the node as lost, so that it must register again. False if it has sent a heartbeat since, or is already lost.
   */
  giveUp(silent: SilentNode, options?: CallOptions): Promise<boolean>;
  /** Records that the node's guests are frozen, unless it has registered since this record was read. */
  readonly endGuestLease: (node: Versioned<NodeRegistration>, options?: CallOptions) => Promise<void>;
  /** False if the node has shown a sign of life since, or another judge was faster. @throws BlixardError STORE_* */
  recordVerdict(request: RecordVerdict, options?: CallOptions): Promise<boolean>;
  /** @throws BlixardError NODE_NOT_FOUND, OPERATION_ID_REUSED, STORE_*; errors of `check` */
  changePolicy(request: ChangeNodePolicy, options?: CallOptions): Promise<Answered<NodeAnswer>>;
  /** Stores what the leader has seen, for `blixard explain`. @throws BlixardError NOT_LEADER, STORE_* */
  recordHistories(term: LeaderTerm, changes: readonly RecordChange<NodeHistory>[]): Promise<BatchOutcome>;
  /** The node's certificates are refused from now on, so it loses its lease. @throws BlixardError STORE_* */
  revokeKeys(nodeId: string, options?: CallOptions): Promise<void>;
  /**
   * Deletes a node that is lost and has no VMs. Undefined if it has returned.
   * @throws BlixardError NOT_LEADER, STORE_*
   */
  forget(term: LeaderTerm, nodeId: string): Promise<bigint | undefined>;
}

/** @param heartbeatStore the same store, for heartbeats */
export function createNodeRepository(store: KeyValueStore, heartbeatStore: KeyValueStore = store): NodeRepository {
  return {
    register: (request, options) => register(store, request, options),
    renew: (leaseId) => heartbeatStore.renewLease(leaseId),
    confirmHeartbeat: (nodeId, leaseId) =>
      settle(`write the heartbeat of ${nodeId}`, async () => {
        const key = livenessKey(nodeId);
        const entry = await heartbeatStore.get(key);
        if (entry?.leaseId !== leaseId) throw new BlixardError("LEASE_LOST", `${nodeId} has no lease ${leaseId}`);
        if (leaseHolderCodec.decode(entry).value.silenceLimitMs === undefined) return { value: undefined };
        const { succeeded } = await heartbeatStore.transact({
          compare: [unchanged(key, entry)],
          success: [{ kind: "put", key, value: entry.value, leaseId }],
        });
        return succeeded ? { value: undefined } : undefined;
      }),
    giveUp: (silent, options) =>
      transactIfSilent(store, silent, { compare: [], success: [deleteKey(livenessKey(silent.nodeId))] }, options),
    recordVerdict({ judgement, previous, registration, ...silent }, options) {
      const { nodeId } = judgement;
      const compare = [unchanged(nodeKey(nodeId), registration), unchanged(verdictKey(nodeId), previous)];
      const success = [putRecord(verdictKey(nodeId), judgementCodec, judgement)];
      return transactIfSilent(store, { ...silent, nodeId }, { compare, success }, options);
    },
    async endGuestLease(node, options) {
      const { id, guestLease } = node.value;
      const ended = { ...node.value, guestLease: guestLease && { ...guestLease, hasEnded: true } };
      const compare = [unchanged(nodeKey(id), node), absent(livenessKey(id))];
      await store.transact({ compare, success: [putRecord(nodeKey(id), nodeCodec, ended)] }, options);
    },
    changePolicy(request, options) {
      const what = `${request.change} node ${request.nodeId}`;
      const operation = { ...request, requestDigest: digestRequest(what, {}) };
      return settleOnce(store, { what, operation, codec: nodeAnswerCodec, options }, async (once) =>
        store.transact(await planPolicy(store, request, once, options), options),
      );
    },

    recordHistories(term, changes) {
      const writes = changes.map(({ previous, next }) => ({
        id: next.nodeId,
        compare: [unchanged(nodeHistoryKey(next.nodeId), previous)],
        operations: [putRecord(nodeHistoryKey(next.nodeId), nodeHistoryCodec, next)],
      }));
      return applyControlWrites(store, term, writes);
    },
    revokeKeys: (nodeId, options) => revokeKeys(store, nodeId, options),
    forget: (term, nodeId) =>
      settle(`forget node ${nodeId}`, async () => {
        const deletions = [
          ...[nodeKey(nodeId), nodePolicyKey(nodeId), nodeHistoryKey(nodeId), verdictKey(nodeId)].map(deleteKey),
          // Its reports of orphans, which are lost with it.
          { kind: "deletePrefix", prefix: statusPrefix(nodeId) } as const,
        ];
        return { value: await transactInTerm(store, term, deletions, [absent(livenessKey(nodeId))]) };
      }),
  };
}

/** The same transaction ends the term of a silent leader, so that nobody waits for its lease. */
async function transactIfSilent(
  store: KeyValueStore,
  { nodeId, heartbeatRevision, term }: SilentNode,
  { compare, success }: { readonly compare: Compare[]; readonly success: StoreOperation[] },
  options: CallOptions | undefined,
): Promise<boolean> {
  compare.push({ kind: "modRevision", key: livenessKey(nodeId), equals: heartbeatRevision });
  if (term !== undefined) {
    compare.push({ kind: "createRevision", key: leadershipKey(CONTROL_ROLE), equals: term.createRevision });
    success.push(deleteKey(leadershipKey(CONTROL_ROLE)));
  }
  return (await store.transact({ compare, success }, options)).succeeded;
}

/** A registration that may have been stored keeps its lease. Without it, the node's VMs would move while they run here. */
function register(store: KeyValueStore, request: RegisterNode, options?: CallOptions): Promise<NodeLease> {
  return withLease(store, options, async (grant) => {
    const { registration, instanceId } = request;
    const nodeId = registration.id;
    const lease = await grant(request.leaseTtlMs);
    // Guests of a node without fencing are not moved, so its loss need not be detected quickly.
    const written = registration.server && isFencing(registration);
    const holder = { nodeId, instanceId, ...(written ? { silenceLimitMs: lease.ttlMs } : {}) };
    const { revision, previousLeaseId } = await settle(`register node ${nodeId}`, async () => {
      const [node, liveness] = await Promise.all([
        readRecord(store, nodeKey(nodeId), nodeCodec, options),
        store.get(livenessKey(nodeId), options),
      ]);
      if (liveness !== undefined) checkLocation(registration, node?.value);
      // Every registration writes the node's record. Its liveness is not compared, because heartbeats go on writing that.
      const compare = [unchanged(nodeKey(nodeId), node)];
      const success = [
        putRecord(nodeKey(nodeId), nodeCodec, carryUnknown(node?.value, registration)),
        putRecord(livenessKey(nodeId), leaseHolderCodec, holder, lease.id),
        deleteKey(verdictKey(nodeId)),
      ];
      const result = await store.transact({ compare, success }, options);
      if (!result.succeeded) return undefined;
      return { value: { revision: result.revision, previousLeaseId: liveness?.leaseId } };
    });
    if (previousLeaseId !== undefined && previousLeaseId !== lease.id) {
      await store.revokeLease(previousLeaseId, options);
    }
    const { ttlMs } = await store.renewLease(lease.id);
    return { leaseId: lease.id, ttlMs, revision };
  });
}

async function planPolicy(
  store: KeyValueStore,
  asked: ChangeNodePolicy,
  once: Once<NodeAnswer>,
  options?: CallOptions,
) {
  const { nodeId, change, timeMs, caller, trace } = asked;
  const key = nodePolicyKey(nodeId);
  const [node, previous] = await Promise.all([
    readRecord(store, nodeKey(nodeId), nodeCodec, options),
    readRecord(store, key, nodePolicyCodec, options),
  ]);
  if (node === undefined && change === "remove") return removeJoining(store, nodeId, once, options);
  if (node === undefined) throw nodeNotFound(nodeId);
  if (previous?.value.removed === true && change !== "remove") throw nodeWasRemoved(nodeId);
  asked.check?.();
  const events = addPolicyEvent(previous?.value.events ?? [], { change, timeMs, caller, trace });
  const policy = { ...noNodePolicy, ...previous?.value, ...policiesAfter[change], events };
  const compare: Compare[] = [{ kind: "exists", key: nodeKey(nodeId) }, unchanged(key, previous)];
  const success = [putRecord(key, nodePolicyCodec, policy)];
  if (change === "remove") {
    const server = await recordRemovedServer(store, node.value, options);
    // Its VMs start elsewhere. Only the lease shows for certain that the node is lost.
    compare.push(absent(livenessKey(nodeId)), ...server.compare);
    // Its certificates are no longer accepted, wherever the machine is.
    success.push(deleteKey(nodeKeysKey(nodeId)), ...server.success);
  }
  return once({ registration: node.value, policy }, { compare, success });
}

/** A machine that has never registered has only its keys, and perhaps a policy. */
async function removeJoining(store: KeyValueStore, nodeId: string, once: Once<NodeAnswer>, options?: CallOptions) {
  const keys = await store.get(nodeKeysKey(nodeId), options);
  if (keys === undefined) throw nodeNotFound(nodeId);
  const answer = { registration: joiningNode(nodeId), policy: { ...noNodePolicy, ...policiesAfter.remove } };
  const compare = [absent(nodeKey(nodeId)), unchanged(keys.key, keys)];
  return once(answer, { compare, success: [deleteKey(keys.key), deleteKey(nodePolicyKey(nodeId))] });
}

function revokeKeys(store: KeyValueStore, nodeId: string, options?: CallOptions): Promise<void> {
  const key = nodeKeysKey(nodeId);
  return settle(`revoke the keys of ${nodeId}`, async () => {
    const keys = await readRecord(store, key, nodeKeysCodec, options);
    if (keys === undefined) return { value: undefined };
    const success = [putRecord(key, nodeKeysCodec, { ...keys.value, isRevoked: true })];
    const { succeeded } = await store.transact({ compare: [unchanged(key, keys)], success }, options);
    return succeeded ? { value: undefined } : undefined;
  });
}

/**
 * Two machines with one identity would run the same VMs. A copy of a server has a copy of the store too, so the server
 * itself checks this before it starts (`refuse-copy.ts`).
 */
function checkLocation({ id, location, server }: NodeRegistration, known: NodeRegistration | undefined): void {
  const used = known?.location;
  // After a reboot, a server registers as an agent until its member serves.
  if (server || known?.server === true || used === undefined || location === undefined || used === location) return;
  throw nodeRunsElsewhere(id);
}

export function nodeRunsElsewhere(id: string): BlixardError {
  return new BlixardError("NODE_ID_TAKEN", `node ${id} is running on another machine or with another data directory`, {
    hint: "If this data directory is a copy, start with an empty one and join the cluster with a new token. If the machine has just rebooted, try again in 15 seconds.",
  });
}

const policiesAfter: Readonly<Record<NodePolicyChange, Partial<NodePolicy>>> = {
  cordon: { cordoned: true },
  uncordon: { cordoned: false, draining: false },
  drain: { cordoned: true, draining: true },
  remove: { cordoned: true, draining: true, removed: true },
};
