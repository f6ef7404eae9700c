/** Certificate authorities of the cluster. `src/trust/` creates and uses them, the store keeps them. */
import type { Secret } from "#base/secret.ts";

export interface TrustedAuthority {
  readonly certificatePem: string;
  /**
   * When it begins to sign. Until then it is only trusted, so that every node knows it before its first certificate.
   */
  readonly signFromMs: number;
}

export interface Authority extends TrustedAuthority {
  readonly privateKeyPem: Secret;
}

export function hasPrivateKey(authority: TrustedAuthority): authority is Authority {
  return "privateKeyPem" in authority;
}

/**
 * There are two authorities, because only servers may be etcd peers. Each is a list while it is being replaced, newest
 * last.
 */
export interface AuthorityState {
  /** Signs certificates of nodes and users for the API port. */
  readonly nodes: readonly TrustedAuthority[];
  /** Signs certificates of servers for traffic between etcd members. */
  readonly peers: readonly TrustedAuthority[];
  /** Undefined unless an administrator's replacement runs. */
  readonly replacement: Replacement | undefined;
  /** The last replacement ended at this time. */
  readonly replaceTimeMs: number | undefined;
  /** Counts the replacements that have changed the authority that signs for nodes and users. */
  readonly generation: number;
  /** Oldest first. With them, a client that was away gets from its authority to the present one. */
  readonly successions: readonly Succession[];
  readonly removedServers: readonly RemovedServer[];
}

/** The authorities with the private keys. During a replacement, some of those for peers are missing. */
export interface ClusterAuthorities extends AuthorityState {
  readonly nodes: readonly Authority[];
}

export const noAuthorities: ClusterAuthorities = {
  nodes: [],
  peers: [],
  replacement: undefined,
  replaceTimeMs: undefined,
  generation: 0,
  successions: [],
  removedServers: [],
};

/** The steps of a replacement, in their order. `trust/authority-replacement.ts` explains them. */
export const replacementSteps = [
  "peers_trust",
  "peers_switch",
  "peers_drop",
  "peers_key",
  "nodes_trust",
  "nodes_switch",
  "nodes_drop",
] as const;
export type ReplacementStep = (typeof replacementSteps)[number];

export interface Replacement {
  readonly step: ReplacementStep;
  readonly startTimeMs: number;
  /** The server whose memory has the private key of the newest authority for peers. Undefined: the store has it. */
  readonly keyHolderId: string | undefined;
  /** The key of an earlier attempt was lost, so there may be no authority that can sign and that all members trust. */
  readonly hasLostKey: boolean;
}

/** An authority names the one that replaces it. */
export interface Succession {
  /** The certificate of the successor. */
  readonly certificatePem: string;
  /** The signature is made by the predecessor. */
  readonly signature: string;
}

/** A removed node that has had a copy of the store, and so knows the private keys. */
export interface RemovedServer {
  readonly nodeId: string;
  /** The keys of its last certificates, which clients refuse. */
  readonly keyFingerprints: readonly string[];
  /** The running replacement began after the removal. */
  readonly isCovered: boolean;
}

/** The oldest are forgotten first. */
export const authorityLimits = { successions: 32, removedServers: 16, keysOfRemovedServer: 2 } as const;

export function withoutPrivateKeys(state: AuthorityState): AuthorityState {
  return { ...state, nodes: state.nodes.map(withoutPrivateKey), peers: state.peers.map(withoutPrivateKey) };
}

export function withoutPrivateKey({ certificatePem, signFromMs }: TrustedAuthority): TrustedAuthority {
  return { certificatePem, signFromMs };
}
