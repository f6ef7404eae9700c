/** All parts of a node get this environment. Its names are those of their options, so it can be spread into them. */
import type { Config } from "#config/config.ts";
import type { Clock } from "#base/clock.ts";
import type { History } from "#history/history.ts";
import type { DiskSpace } from "#model/file-space.ts";
import type { MetricsEndpoint } from "#model/cluster/node.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { PeerListener } from "#store/etcd/member/peer-listener.ts";
import type { TelemetryRuntime } from "#telemetry/create-telemetry.ts";
import type { NodeIdentity } from "./files/data-directory.ts";

export interface NodeEnvironment extends NodeIdentity {
  readonly config: Config;
  readonly version: string;
  /** The ID is new for every start of the daemon. */
  readonly instanceId: string;
  /** This directory holds sockets and `endpoints.json`. Its path is short. */
  readonly runDirectory: string;
  /** Address of this node's consensus member for others. */
  readonly peerListener: PeerListener | undefined;
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  readonly clock: Clock;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  /** Returns a new UUID. */
  readonly newId: () => string;
}

/** The parts that start after telemetry get this environment. */
export interface StartEnvironment extends NodeEnvironment, Pick<TelemetryRuntime, "tasks" | "logger"> {
  readonly telemetry: TelemetryRuntime;
  readonly history: Pick<History, "traces" | "charts" | "calls">;
  readonly metricsEndpoint: MetricsEndpoint | undefined;
  /** Returns whether the file system of the data directory is full. */
  readonly isDiskFull: () => boolean;
  /** Returns the last measurement of that file system. */
  readonly diskSpace?: () => DiskSpace | undefined;
}
