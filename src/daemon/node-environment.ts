/** Needed by all parts of a node. */
import type { Config } from "#config/config.ts";
import type { Clock } from "#base/clock.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { PeerListener } from "#store/etcd/member/peer-listener.ts";
import type { NodeIdentity } from "./files/data-directory.ts";

export interface NodeEnvironment {
  readonly config: Config;
  readonly version: string;
  readonly identity: NodeIdentity;
  /** New for every start of the daemon. */
  readonly instanceId: string;
  /** For sockets and `endpoints.json`. Its path is short. */
  readonly runDirectory: string;
  /** Address of this node's consensus member for others. */
  readonly peers: PeerListener | undefined;
  /** Stops this node's parts and starts them in another role. Guests keep running. */
  readonly startAgain: () => void;
  readonly tools: FindToolOptions;
  readonly clock: Clock;
  /** Between 0 (inclusive) and 1. */
  readonly random: () => number;
}
