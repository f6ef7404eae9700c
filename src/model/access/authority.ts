/** Certificate authorities of the cluster. `src/trust/` creates and uses them, the store keeps them. */
import type { Secret } from "#base/secret.ts";

export interface Authority {
  readonly certificatePem: string;
  readonly privateKeyPem: Secret;
  /**
   * When it begins to sign. Until then it is only trusted, so that every node knows it before its first certificate.
   */
  readonly signFromMs: number;
}

/**
 * There are two authorities, because only servers may be etcd peers. Each is a list while it is being replaced, newest
 * last.
 */
export interface ClusterAuthorities {
  /** Signs certificates of nodes and users for the API port. */
  readonly nodes: readonly Authority[];
  /** Signs certificates of servers for traffic between etcd members. */
  readonly peers: readonly Authority[];
}
