/** What the plain and the encrypted tunnels of a node need to know. */
import { BlixardError } from "#base/errors.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { Neighbor, Neighbors } from "../plan/neighbors.ts";
import type { NetworkHost, NetworkTools } from "./network-tools.ts";
import type { WireGuardKind } from "./test-host.ts";

export interface TunnelsOptions extends NetworkHost, Pick<Telemetry, "metrics"> {
  readonly nodeId: string;
  readonly neighbors: () => Neighbors;
  /** Returns whether this node has a network of that kind. */
  readonly isNeeded: (isEncrypted: boolean) => boolean;
  /** The UDP port of VXLAN. */
  readonly port: number;
  /** Undefined: this node has no WireGuard. */
  readonly wireGuard: { readonly kind: WireGuardKind; readonly privateKey: string } | undefined;
  readonly runDir: string;
  readonly host: NetworkTools;
  /** The namespace of `host`. Default: that of this process. */
  readonly hostNamespacePath?: string;
}

/** @throws BlixardError NETWORK_UNAVAILABLE */
export function requireSelf(neighbors: Neighbors, nodeId: string): Neighbor {
  const self = neighbors.get(nodeId);
  if (self !== undefined) return self;
  throw new BlixardError("NETWORK_UNAVAILABLE", "the cluster does not know the tunnel of this node yet");
}
