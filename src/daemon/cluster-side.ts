/** A node's access to the cluster: for a server, its own store; for an agent, the API of the servers. */
import type { ApiTlsOptions } from "#api/api-server.ts";
import type { NodeTunnels } from "#api/transport/node-tunnels.ts";
import type { ServedService } from "#api/routes.ts";
import type { Agent } from "#agent/agent.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { ImageManifest } from "#model/image/image.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import type { MetricsEndpoint } from "#model/cluster/node.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import type { TelemetryRuntime } from "#telemetry/create-telemetry.ts";
import type { NodeEnvironment } from "./node-environment.ts";
import type { Observability } from "./telemetry/start-observability.ts";

export type StartEnvironment = NodeEnvironment & {
  readonly telemetry: TelemetryRuntime;
  readonly metricsEndpoint: MetricsEndpoint | undefined;
};

export interface ClusterSide {
  readonly storeKind: "embedded" | "external" | "remote";
  readonly controlPlane: ControlPlane;
  readonly peers: PeerConnections;
  readonly tls: ApiTlsOptions;
  /** Connections that it accepts from other nodes, apart from calls. */
  readonly tunnels: readonly NodeTunnels[];
  /** Calls back when users, roles or keys of nodes change. */
  readonly onAccessChanged: (listener: () => void) => void;
  /** Since when this node no longer follows the cluster's state. Undefined: it does, or other nodes answer for it. */
  outdatedSinceMs(): number | undefined;
  /** Called with each confirmed heartbeat. */
  follow(grant: LeaseGrant): void;
  /** Whether VMs are placed on this node. Undefined if this node does not know. */
  isSchedulable(): boolean | undefined;
  /** Images on this node. Those that the store does not know are registered again. */
  restoreImages(kept: readonly ImageManifest[]): Promise<void>;
  /** `host:port` of other nodes with images. */
  imageHolders(): readonly string[];
  /** Services of the API. */
  services(node: LocalNode): readonly ServedService[];
  /** Called when the agent has registered. */
  joined(node: Pick<LocalNode, "agent" | "images">): void;
}

/** What every node has, in any role. */
export interface LocalNode extends Pick<Observability, "doctor"> {
  readonly agent: Agent;
  readonly images: ImageStore;
  /** `host:port` of the API for other machines. */
  readonly ownAddress: () => string;
}
