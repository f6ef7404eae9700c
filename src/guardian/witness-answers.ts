/**
 * Decides which questions a witness answers (`lease-packets.ts`). Simulated hosts use it too.
 *
 * Its daemon lists the nodes and their keys with each heartbeat, and only those get answers. While the list is not
 * renewed, a node may have joined whose guests must also outlast a loss of the store. So a few names that the witness has
 * never heard of get answers too. That blocks no failover, because a server without the store declares none, and the next
 * list ends it.
 */
import { type NodeLease, WITNESS_SILENCE_MS, type WitnessedNode } from "#model/cluster/guest-lease.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import type { LeaseKey, Signer } from "./lease-key.ts";
import { formatAnswer, parseQuestion, type QuestionProof } from "./lease-packets.ts";
import type { WitnessRecord } from "./witness-record.ts";

export interface WitnessAnswers {
  follow(lease: Pick<NodeLease, "witnessKeys" | "witnessedNodes">): void;
  /** Returns the packet to send back. The record gets each question that renews a lease. */
  answer(packet: string, record: Pick<WitnessRecord, "admit">): string | undefined;
}

export interface WitnessAnswersOptions {
  readonly key: LeaseKey;
  /** It must be new for each guardian. */
  readonly witnessId: string;
  readonly readUptimeMs: () => number;
}

interface Caller {
  readonly key: string;
  readonly signer: Signer | undefined;
  /** The newest of its questions. Those that are not newer are replays. */
  last?: QuestionProof;
}

/** This is several heartbeats, and leaves a node most of its lease to get an answer. */
const LIST_LIFETIME_MS = 5_000;
/** Each costs a key exchange, and anybody can claim a name. */
const MAXIMUM_UNLISTED = 64;

export function createWitnessAnswers({ key, witnessId, readUptimeMs }: WitnessAnswersOptions): WitnessAnswers {
  let list: readonly WitnessedNode[] = [];
  let listed = new Map<string, WitnessedNode>();
  let listedMs = -Infinity;
  const removedIds = new Set<string>();
  const callers = new Map<string, Caller>();
  let unlistedCount = 0;
  let hasOldDaemon = false;

  function setList(next: readonly WitnessedNode[]): void {
    listed = new Map(next.map((node) => [node.id, node]));
    for (const { id } of list) if (!listed.has(id)) removedIds.add(id);
    for (const [id, caller] of callers) if (listed.get(id)?.key !== caller.key) callers.delete(id);
    list = next;
    unlistedCount = 0;
  }

  function mayHaveJoined(nodeId: string): boolean {
    return readUptimeMs() - listedMs > LIST_LIFETIME_MS && (listed.has(nodeId) || !removedIds.has(nodeId));
  }

  function acceptsUnsigned(nodeId: string): boolean {
    if (hasOldDaemon) return true;
    return listed.get(nodeId)?.isUnsigned ?? (mayHaveJoined(nodeId) && list.some(({ isUnsigned }) => isUnsigned));
  }

  function findCaller(nodeId: string, claimedKey: string): Caller | undefined {
    const known = callers.get(nodeId);
    if (known !== undefined) return known;
    const listedKey = listed.get(nodeId)?.key;
    if (listedKey === undefined && (!mayHaveJoined(nodeId) || unlistedCount++ >= MAXIMUM_UNLISTED)) return undefined;
    const callerKey = listedKey ?? claimedKey;
    return callers.getOrInsert(nodeId, { key: callerKey, signer: key.signerWith(callerKey) });
  }

  return {
    follow({ witnessKeys, witnessedNodes }) {
      hasOldDaemon = forOlderPeers("signedLeases", witnessKeys === undefined);
      if (witnessedNodes === undefined) return;
      if (witnessedNodes !== list || unlistedCount > 0) setList(witnessedNodes);
      listedMs = readUptimeMs();
    },
    answer(packet, record) {
      const question = parseQuestion(packet);
      if (question === undefined) return undefined;
      const { nodeId, nonce, signed } = question;
      const now = { witnessId, uptimeMs: Math.floor(readUptimeMs()) };
      const grant = (signer?: Signer) => (record.admit(nodeId) ? formatAnswer("lease", nonce, now, signer) : undefined);
      if (signed === undefined) return acceptsUnsigned(nodeId) ? grant() : undefined;
      const caller = findCaller(nodeId, signed.key);
      if (caller?.signer?.verify(signed.text, signed.signature) !== true) return undefined;
      const ageMs = now.uptimeMs - signed.stamp.uptimeMs;
      // A shorter limit would cost a node whose answers were lost a further round trip within its lease.
      if (signed.stamp.witnessId !== witnessId || ageMs < 0 || ageMs > WITNESS_SILENCE_MS)
        return formatAnswer("again", nonce, now, caller.signer);
      if (caller.last !== undefined && !isNewer(signed, caller.last)) return undefined;
      caller.last = signed;
      return grant(caller.signer);
    },
  };
}

function isNewer(question: QuestionProof, last: QuestionProof): boolean {
  return (question.stamp.uptimeMs - last.stamp.uptimeMs || question.sequence - last.sequence) > 0;
}
