/** Needed by all parts of a node. */
import type { Config } from "#config/config.ts";
import type { Clock } from "#base/clock.ts";
import type { MetricsEndpoint } from "#model/cluster/node.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { PeerListener } from "#store/etcd/member/peer-listener.ts";
import type { TelemetryRuntime } from "#telemetry/create-telemetry.ts";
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
  readonly tools: FindToolOptions;
  readonly clock: Clock;
  /** Between 0 (inclusive) and 1. */
  readonly random: () => number;
  /** Returns a new UUID. */
  readonly newId: () => string;
}

/** For the parts that start after telemetry. */
export interface StartEnvironment extends NodeEnvironment {
  readonly telemetry: TelemetryRuntime;
  readonly metricsEndpoint: MetricsEndpoint | undefined;
}
