/**
 * The servers through which this node works, in any role. They outlive a change of role.
 *
 * While the node is a server, it is itself the first of them: its agent calls the control plane in process.
 */
import type { Agent } from "#agent/agent.ts";
import type { NodeBackups } from "#agent/backups.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import type { Databases } from "#agent/database/databases.ts";
import type { NodePorts, PeerRights } from "#api/ports.ts";
import type { ServedService } from "#api/routes.ts";
import { BlixardError } from "#base/errors.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { probeTiming, type Testimony } from "#model/cluster/judge-silence.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import type { NetworkPlane } from "#network/network-plane.ts";
import { createFailoverControlPlane } from "#peer/failover-control-plane.ts";
import { createKernelProbe, type KernelProbe, type Knock, type ProbeKernel } from "#peer/kernel-probe.ts";
import { createMeshHealth, type MeshHealth } from "#peer/mesh-health.ts";
import type { NodeConnections } from "#peer/node-connections.ts";
import { createRemoteControlPlane } from "#peer/remote-control-plane.ts";
import { ServerList } from "#peer/server-list.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";
import type { Doctor } from "#telemetry/doctor/doctor.ts";
import type { CertificateRenewerOptions } from "#trust/certificate-renewer.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { TrustFollowerOptions } from "./follow-trust.ts";

/** The other parts of a node use its server parts through this. */
export interface OwnServer extends Pick<NodeRepository, "endGuestLease"> {
  readonly controlPlane: ControlPlane;
  readonly view: () => StoreView;
  /** Returns the time since which the view no longer follows the store. Undefined: it does. */
  readonly outdatedSinceMs: (graceMs?: number) => number | undefined;
  /** Undefined: no heartbeat of that node has arrived here. */
  readonly heartbeatAgeMs: (nodeId: string) => number | undefined;
  readonly renewCertificate: CertificateRenewerOptions["renew"];
  readonly reportTrust: TrustFollowerOptions["report"];
  readonly services: (local: NodePorts, ownAddress: () => string) => readonly ServedService[];
}

/** These parts start after the server parts, and the API's services need them. */
export interface LocalNode {
  readonly agent: Agent;
  readonly networks: NetworkPlane;
  readonly callReader?: NodePorts["callReader"];
  readonly databases?: Pick<Databases, "listFilling">;
  readonly backups: NodeBackups;
  readonly peerRights: PeerRights;
  readonly doctor: Doctor;
  readonly diagnose: NodePorts["diagnose"];
  /** `host:port` of the API for other machines. */
  readonly ownAddress: () => string;
}

export interface ServerLink extends Pick<NodeConnections, "peers" | "toServers"> {
  readonly mesh: MeshHealth;
  readonly servers: ServerList;
  readonly probeKernel: ProbeKernel;
  /** Probes the kernel of a node, and adds what this node knows of its heartbeats. */
  readonly examine: (probe: KernelProbe & { readonly nodeId: string }) => Promise<Testimony>;
  readonly controlPlane: ControlPlane;
  /** Undefined while this node is an agent. */
  readonly server: OwnServer | undefined;
  /** Resolves when the API has finished the calls that it began in the earlier role. */
  setServer(server: OwnServer | undefined): Promise<void>;
  /** The API listens here. Its listener resolves like `setServer`. */
  onServerChanged(listener: () => Promise<void>): void;
  /** `host:port` of the other servers. */
  otherServers(): readonly string[];
  /** `host:port` of the servers that have a public address, including this node. */
  publicServers(): readonly string[];
  /** A server reads them from its store, as soon as the cluster has another node. They are saved even if there are none. */
  setOtherServers(addresses: readonly string[]): void;
  /** An agent learns of servers from each confirmed heartbeat. */
  follow(grant: LeaseGrant): void;
  /** Time since the last confirmed heartbeat. */
  readonly unconfirmedMs: () => number;
}

export interface ServerLinkOptions extends NodeConnections {
  readonly ownAddress: string;
  readonly knock: Knock;
  /** The last daemon has saved these addresses of other servers. */
  readonly savedServers: readonly string[];
  readonly saveServers: (addresses: readonly string[]) => void;
}

/** This entry stands for the node itself in the list of servers. */
const ITSELF = "this node";
const ASK_TIMEOUT_MS = 1_000;
const MAXIMUM_KNOWN_SERVERS = 32;

export function createServerLink(
  { nodeId, instanceId, telemetry, clock }: StartEnvironment,
  { peers, toServers, toStrangers, knock, ownAddress, savedServers, saveServers }: ServerLinkOptions,
): ServerLink {
  let others = savedServers;
  let publicServers: readonly string[] = [];
  let confirmedMs = -Infinity;
  let isSaved = others.length > 0;
  let server: OwnServer | undefined;
  let onServerChanged = (): Promise<void> => Promise.resolve();
  const servers = new ServerList(listServers());
  const probeKernel = createKernelProbe(clock, knock);
  /** Each of them keeps calls to its server open, for heartbeats and reports. */
  const remoteControlPlanes = new Map<string, ControlPlane>();

  /** The only server waits for itself while it starts. */
  function listServers(): readonly string[] {
    return server !== undefined || others.length === 0 ? [ITSELF, ...others] : others;
  }

  function controlPlaneOf(address: string): ControlPlane {
    if (address !== ITSELF) return remoteControlPlanes.getOrInsertComputed(address, connect);
    if (server === undefined) throw new BlixardError("STORE_UNAVAILABLE", "this node's store does not run");
    return server.controlPlane;
  }

  function connect(address: string): ControlPlane {
    const client = toServers.client(ControlPlaneService, address);
    return createRemoteControlPlane({ client, instanceId, clock, tracing: telemetry.tracing });
  }

  function setOtherServers(addresses: readonly string[]): void {
    if (isSaved && new Set(addresses).symmetricDifference(new Set(others)).size === 0) return;
    isSaved = true;
    others = addresses;
    servers.update(listServers());
    saveServers(others);
  }

  /** The next confirmed heartbeat replaces the list. */
  async function askForServers(formerServer: string): Promise<void> {
    if (server !== undefined || formerServer === ITSELF) return;
    const { listServers: ask } = toStrangers.client(MembershipService, formerServer);
    const answer = await ask({}, { timeoutMs: ASK_TIMEOUT_MS }).catch(() => undefined);
    const named = answer?.servers.filter((address) => address !== ownAddress && parseServerAddress(address)) ?? [];
    if (server === undefined && named.length > 0)
      setOtherServers([...new Set([...others, ...named])].slice(0, MAXIMUM_KNOWN_SERVERS));
  }

  return {
    peers,
    toServers,
    servers,
    probeKernel,
    async examine(probe) {
      const kernelAnswers = await probeKernel(probe);
      return { kernelAnswers, heartbeatAgeMs: server?.heartbeatAgeMs(probe.nodeId) };
    },
    controlPlane: createFailoverControlPlane({
      clock,
      servers,
      controlPlaneOf,
      askForServers,
      isMachineSilent: async (address) =>
        address !== ITSELF && !(await probeKernel({ address, durationMs: probeTiming.firstProbeMs })),
    }),
    mesh: createMeshHealth({
      peers: { client: (...target) => (server === undefined ? toServers : peers).client(...target) },
      clock,
      addresses: () => (server === undefined ? others : otherNodes(server.view(), nodeId)),
    }),
    get server() {
      return server;
    },
    async setServer(next) {
      const isChanged = next !== server;
      server = next;
      servers.update(listServers());
      if (next !== undefined) servers.select(ITSELF);
      if (isChanged) await onServerChanged();
    },
    onServerChanged: (listener) => void (onServerChanged = listener),
    otherServers: () => others,
    publicServers: () => server?.view().publicServerAddresses() ?? publicServers,
    setOtherServers,
    unconfirmedMs: () => clock.monotonicMs() - confirmedMs,
    follow(grant) {
      confirmedMs = clock.monotonicMs();
      publicServers = grant.publicServers ?? [];
      // The cluster lists a node as a server until it has registered as an agent.
      const addresses = grant.servers.filter((address) => address !== ownAddress);
      if (server === undefined && addresses.length > 0) setOtherServers(addresses);
    },
  };
}

function otherNodes(view: StoreView, ownNodeId: string): readonly string[] {
  return view.nodes().flatMap(({ id, apiAddress }) => (id === ownNodeId ? [] : (apiAddress ?? [])));
}
