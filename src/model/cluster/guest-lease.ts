/**
 * Says how long a guest may run without news. Pure. All times are the host's uptime.
 *
 * The lease of a node must outlast a store without a quorum, and daemons that are killed or frozen. So there are two
 * ways to renew it, and it lasts as long as the later one says:
 *
 * - The store confirms a heartbeat of the daemon (`fencing.ts`).
 * - All witnesses answer the guardian. They are the guardians of the servers, and the node has registered their list.
 *
 * A server declares that the lease has ended when the store has no heartbeat of the node, and its own guardian is on
 * that list and has not answered the node for `WITNESS_SILENCE_MS`. An answer counts from the sending of its question,
 * which is before the witness has recorded it. So both ways have ended by then, and the guests are frozen. A lease that
 * has ended is renewed only by a heartbeat, and its guests thaw only if the store says after that that they have not
 * moved. This needs clocks of similar speed, and nothing of the network: packets may be lost, late or refused. They are
 * signed, so that nobody else can keep a lease from ending (`guardian/lease-packets.ts`).
 */
import { planFenceDeadline } from "./fencing.ts";
import type { GuestRule } from "./guest-rule.ts";
import { LEASE_TTL_MS } from "./lease-timing.ts";
import type { Node } from "./node.ts";
import { forOlderPeers, hasFeature } from "./rolling-upgrade.ts";

/** A guest is frozen when its lease ends: never, with the lease of its node, or at a deadline of its own. */
export type GuestLease = "none" | "node" | { readonly deadlineMs: number };

/** The daemon gives this to its guardian after each heartbeat. */
export interface NodeLease {
  /** The store has confirmed the lease until then. Undefined: the guests of this node start nowhere else. */
  readonly deadlineMs: number | undefined;
  /** The API addresses of its witnesses. Empty: only heartbeats renew the lease. */
  readonly witnesses: readonly string[];
  /** The public keys of their guardians, by their addresses. Only a daemon of release 0.2.0 leaves this out. */
  readonly witnessKeys?: Readonly<Record<string, string>> | undefined;
  /** The witnesses know the node by this name. */
  readonly nodeId: string;
  /** The guardian is itself a witness, and its node's API listens here. */
  readonly bind?: { readonly host: string; readonly port: number } | undefined;
  /** As a witness, the guardian answers these nodes. Absent: the daemon has no view of the store. */
  readonly witnessedNodes?: readonly WitnessedNode[] | undefined;
}

export interface WitnessedNode {
  readonly id: string;
  /** The public key of its guardian. */
  readonly key: string | undefined;
  /** Its questions count without a signature. */
  readonly isUnsigned: boolean;
}

/** The last time that a guest was frozen. Its times are Unix times. */
export interface GuestFreeze {
  readonly startTimeMs: number;
  /** Undefined: it is still frozen. */
  readonly endTimeMs?: number | undefined;
  /** It has the lease of its node, so only the daemon can thaw it. */
  readonly awaitsDaemon: boolean;
}

export const WITNESS_INTERVAL_MS = 1_000;
export const WITNESS_SILENCE_MS = LEASE_TTL_MS;

const PORT_DISTANCE = 2;
const LAST_PORT = 65_535;

/** Returns the UDP port of a witness. The tunnels of private networks have the API's own number, and the next one. */
export function witnessPortOf(apiPort: number): number {
  return apiPort + PORT_DISTANCE > LAST_PORT ? apiPort - PORT_DISTANCE : apiPort + PORT_DISTANCE;
}

/** Returns the time until which the answer to a question renews the lease. */
export function planWitnessDeadline(askedUptimeMs: number): number {
  return planFenceDeadline({ sentUptimeMs: askedUptimeMs, ttlMs: WITNESS_SILENCE_MS });
}

/** Returns the nodes that the witness with this address answers. */
export function witnessedNodesOf(nodes: readonly Node[], witness: string): readonly WitnessedNode[] {
  return nodes
    .filter(({ removed }) => !removed)
    .map(({ id, leaseKey: key, guestLease }) => {
      const { witnesses = [], signedWitnesses = [] } = guestLease ?? {};
      const isUnsigned = key === undefined || (witnesses.includes(witness) && !signedWitnesses.includes(witness));
      return { id, key, isUnsigned: forOlderPeers("signedLeases", isUnsigned) };
    });
}

/** A node must not begin to sign while its next heartbeat may go to a server that passes no keys on. */
export function witnessKeysOf(witnesses: readonly Node[]): NodeLease["witnessKeys"] {
  if (!witnesses.every((node) => hasFeature(node, "signedLeases"))) return undefined;
  return Object.fromEntries(
    witnesses.flatMap(({ apiAddress, leaseKey }) => (apiAddress && leaseKey ? [[apiAddress, leaseKey]] : [])),
  );
}

export function isLeaseKey(text: string): boolean {
  return /^[\w-]{1,64}$/.test(text);
}

/** A guest starts with this lease. */
export function firstLeaseOf(rule: GuestRule): "none" | "node" {
  return rule === "exclusive" || rule === "two_copies" ? "node" : "none";
}

export function isFrozen(freeze: GuestFreeze | undefined): boolean {
  return freeze !== undefined && freeze.endTimeMs === undefined;
}
