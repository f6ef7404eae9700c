/** All parts of a node get this environment. */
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
  /** The ID is new for every start of the daemon. */
  readonly instanceId: string;
  /** This directory holds sockets and `endpoints.json`. Its path is short. */
  readonly runDirectory: string;
  /** Address of this node's consensus member for others. */
  readonly peers: PeerListener | undefined;
  readonly tools: FindToolOptions;
  readonly clock: Clock;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  /** Returns a new UUID. */
  readonly newId: () => string;
}

/** The parts that start after telemetry get this environment. */
export interface StartEnvironment extends NodeEnvironment {
  readonly telemetry: TelemetryRuntime;
  readonly metricsEndpoint: MetricsEndpoint | undefined;
}
