/** The control plane's response to each heartbeat. */
import type { HeldTrust } from "./held-trust.ts";
import type { ServerPart } from "./consensus.ts";

export interface LeaseGrant {
  readonly leaseId: string;
  /** Counted from when the request was sent. */
  readonly ttlMs: number;
  /**
   * VMs of this node may start on other nodes when its lease expires, so its guests must have stopped by then. False in a
   * cluster with a single node, for the only server, and for its agent if it has only one.
   */
  readonly mustFence: boolean;
  /**
   * The API addresses of the servers whose guardians renew the leases of other guardians (`guest-lease.ts`). Absent:
   * the cluster has one node, or no server has such an address.
   */
  readonly witnesses?: readonly string[] | undefined;
  /** The public keys of the witnesses' guardians, by their addresses. */
  readonly witnessKeys?: Readonly<Record<string, string>> | undefined;
  /** `host:port` of all servers' APIs. The node can use any of them. */
  readonly servers: readonly string[];
  /** The public addresses of the servers that have one. The node names them to users. */
  readonly publicServers?: readonly string[] | undefined;
  /** The node's intended role in the consensus. Undefined: never decided. */
  readonly serverPart: ServerPart | undefined;
  /** The node needs a lease of another length, and gets it when it registers again. `ttlMs` is already the shorter one. */
  readonly registerAgain: boolean;
  /** The node sends its heartbeats at least this often. Default: `heartbeatTiming.intervalMs`. */
  readonly heartbeatIntervalMs?: number | undefined;
  /** This number changes when users, roles or keys of nodes change. */
  readonly accessRevision: bigint;
  /** The node renews its certificate if it uses other authorities. Undefined: the cluster has none. */
  readonly trust?: HeldTrust | undefined;
  /** A replacement of the authorities waits for this node's report. Default false. */
  readonly awaitsTrustReport?: boolean | undefined;
}
