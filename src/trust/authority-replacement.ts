/**
 * Replaces both authorities at once, because somebody else has their keys. The steps are those of
 * `authority-rotation.ts`, but each one ends as soon as the nodes report that they have taken it:
 *
 *   peers:  all trust the new one ─► all use it ─► all drop the old one ─► its key goes into the store
 *   nodes:  all trust the new one ─► all use it ─► all drop the old one
 *
 * With the old key for peers, a thief can read the store until the last member has dropped that authority. So no new
 * private key is written before. Until then, one server keeps the new key for peers in its memory, and signs for the
 * others. If that key is lost, the steps begin again with another one. That is simpler than encrypting the key for each
 * server. The key's holder need not be the leader, because restarts of members can change the leader.
 */
import { hash, X509Certificate } from "node:crypto";
import {
  type Authority,
  authorityLimits,
  type AuthorityState,
  type ClusterAuthorities,
  hasPrivateKey,
  type ReplacementStep,
  type TrustedAuthority,
  withoutPrivateKey,
} from "#model/access/authority.ts";
import type { HeldTrust } from "#model/cluster/held-trust.ts";
import { bundleAuthorities } from "./authority-rotation.ts";
import { createAuthority } from "./certificates.ts";
import { isIssuedBy, splitCertificates } from "./identify-peer.ts";
import { fingerprintOfAuthority } from "./join-token.ts";
import { fingerprintOf } from "./key-pair.ts";
import { nameSuccessor } from "./succession.ts";
import type { TrustMaterial } from "./trust-material.ts";

/** A step decides when the authority signs, and no clock does. */
const NOT_YET_MS = Date.UTC(9999, 0);
const ALREADY_MS = 0;

interface Moment {
  readonly clusterId: string;
  readonly nowMs: number;
}

export function createSuccessor(signs: "nodes" | "peers", moment: Moment): Promise<Authority> {
  return createAuthority({ ...moment, signs, signFromMs: NOT_YET_MS });
}

/** Goes to the first step, also from a later one. The key of `successor` is left out. Pure. */
export function beginReplacement(
  state: ClusterAuthorities,
  successor: TrustedAuthority,
  { keyHolderId, nowMs }: { readonly keyHolderId: string; readonly nowMs: number },
): ClusterAuthorities {
  const peers = state.peers.filter((each) => hasPrivateKey(each) || each.signFromMs !== NOT_YET_MS);
  const startTimeMs = state.replacement?.startTimeMs ?? nowMs;
  return {
    ...state,
    peers: [...peers, withoutPrivateKey(successor)],
    replacement: { step: "peers_trust", startTimeMs, keyHolderId, hasLostKey: !peers.every(hasPrivateKey) },
    removedServers: state.removedServers.map((server) => ({ ...server, isCovered: true })),
  };
}

/** Call this when every node has taken the present step. */
export async function takeNextStep(state: ClusterAuthorities, moment: Moment): Promise<ClusterAuthorities> {
  const { nodes, peers, replacement } = state;
  if (replacement === undefined) return state;
  const at = (step: ReplacementStep): ClusterAuthorities => ({ ...state, replacement: { ...replacement, step } });
  switch (replacement.step) {
    case "peers_trust":
      return { ...at("peers_switch"), peers: letNewestSign(peers) };
    case "peers_switch":
      return { ...at("peers_drop"), peers: peers.slice(-1) };
    case "peers_drop":
      return at("peers_key");
    case "peers_key": {
      const successor = await createSuccessor("nodes", moment);
      const all = [...state.successions, ...nodes.map((each) => nameSuccessor(each, successor))];
      return {
        ...at("nodes_trust"),
        nodes: [...nodes, successor],
        successions: all.slice(-authorityLimits.successions),
      };
    }
    case "nodes_trust":
      return { ...at("nodes_switch"), nodes: letNewestSign(nodes), generation: state.generation + 1 };
    case "nodes_switch":
      return { ...at("nodes_drop"), nodes: nodes.slice(-1) };
    case "nodes_drop": {
      const removedServers = state.removedServers.filter(({ isCovered }) => !isCovered);
      return { ...state, replacement: undefined, replaceTimeMs: moment.nowMs, removedServers };
    }
  }
}

function letNewestSign<A extends TrustedAuthority>(authorities: readonly A[]): readonly A[] {
  return authorities.map((each) => (each === authorities.at(-1) ? { ...each, signFromMs: ALREADY_MS } : each));
}

/** Every heartbeat asks for it. */
const wantedTrusts = new WeakMap<readonly TrustedAuthority[], HeldTrust>();

/** Returns the trust that nodes, or their members, must have. During a replacement by age, any issuer is accepted. */
export function wantedTrust(state: AuthorityState, kind: "nodes" | "peers"): HeldTrust {
  return wantedTrusts.getOrInsertComputed(state[kind], (authorities) => {
    const newest = authorities.at(-1);
    const isOnlyIssuer = newest !== undefined && (authorities.length === 1 || newest.signFromMs === ALREADY_MS);
    return {
      bundle: hashOf(bundleAuthorities(authorities)),
      issuer: isOnlyIssuer ? fingerprintOfAuthority(newest) : "",
    };
  });
}

export function heldTrust({ certificatePem, authoritiesPem }: Omit<TrustMaterial, "privateKeyPem">): HeldTrust {
  const own = new X509Certificate(certificatePem);
  const issuer = splitCertificates(authoritiesPem).find((authority) => isIssuedBy(own, authority));
  return { bundle: hashOf(authoritiesPem), issuer: issuer === undefined ? "" : fingerprintOf(issuer.publicKey) };
}

function hashOf(pem: string): string {
  return hash("sha256", pem, "base64url");
}
