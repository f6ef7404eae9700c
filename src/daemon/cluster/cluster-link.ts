/**
 * How the parts of this node reach the cluster, in any role: its certificate, its connections to other nodes, and the
 * servers through which its agent works. All of these outlive a change of role.
 *
 * While the node is a server, it is itself the first of these servers: its agent calls the control plane in process, and
 * the store says which keys are accepted. The addresses of the other servers are stored for the next start.
 */
import { join } from "node:path";
import type { PeerRights } from "#api/ports.ts";
import type { ServedService } from "#api/routes.ts";
import type { NetworkPlane } from "#network/network-plane.ts";
import type { Agent } from "#agent/agent.ts";
import type { NodeBackups } from "#agent/backups.ts";
import type { ControlPlane } from "#agent/control-plane.ts";
import { BlixardError } from "#base/errors.ts";
import { roleOfKey } from "#control/access/role-of-key.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { checkKeys } from "#peer/check-keys.ts";
import { createFailoverControlPlane } from "#peer/failover-control-plane.ts";
import { createMeshHealth, type MeshHealth } from "#peer/mesh-health.ts";
import type { NodeDiagnosis } from "#peer/node-doctor.ts";
import { createPeerConnections, type PeerConnections } from "#peer/peer-connections.ts";
import { createRemoteControlPlane } from "#peer/remote-control-plane.ts";
import { createServerList, type ServerList } from "#peer/server-list.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { CertificateKeeper, CertificateKeeperOptions } from "#trust/certificate-keeper.ts";
import { type CheckedKeys, createCheckedKeys } from "#trust/checked-keys.ts";
import { parseServerAddress } from "#trust/invitation.ts";
import { readTrustMaterial, trustFilesIn, type TrustMaterial } from "#trust/trust-material.ts";
import { createTrustedConnections, type TrustedConnections } from "#trust/trusted-connections.ts";
import { ownAddresses, planApiAddress } from "../addresses/advertised-address.ts";
import { readServers, writeServers } from "../files/cluster-place.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { Observability } from "../telemetry/start-observability.ts";
import { createTrustFollower, type TrustFollowerOptions } from "./follow-trust.ts";
import { createKeeper } from "./keep-certificate.ts";

/** What the other parts of a node use of its server parts. */
export interface OwnServer {
  readonly controlPlane: ControlPlane;
  readonly view: () => StoreView;
  /** Since when the view no longer follows the store. Undefined: it does. */
  readonly outdatedSinceMs: () => number | undefined;
  readonly renewCertificate: CertificateKeeperOptions["renew"];
  readonly reportTrust: TrustFollowerOptions["report"];
  readonly services: (node: LocalNode) => readonly ServedService[];
}

/** Parts that start after the server parts, and that the API's services need. */
export interface LocalNode extends Pick<Observability, "doctor"> {
  readonly agent: Agent;
  readonly networks: NetworkPlane;
  readonly backups: NodeBackups;
  readonly peerRights: PeerRights;
  readonly diagnose: (signal: AbortSignal) => Promise<NodeDiagnosis>;
  /** `host:port` of the API for other machines. */
  readonly ownAddress: () => string;
}

export interface ClusterLink {
  readonly peers: PeerConnections;
  readonly mesh: MeshHealth;
  readonly servers: ServerList;
  readonly controlPlane: ControlPlane;
  readonly callers: Pick<CheckedKeys, "identify" | "onChanged" | "announceChange">;
  readonly watchConnection: TrustedConnections["watch"];
  /** Undefined while this node is an agent. */
  readonly server: OwnServer | undefined;
  /** Resolves when the API has finished the calls that it began in the earlier role. */
  setServer(server: OwnServer | undefined): Promise<void>;
  /** For the API. The listener resolves like `setServer`. */
  onServerChanged(listener: () => Promise<void>): void;
  /** `host:port` of the other servers. */
  otherServers(): readonly string[];
  /** A server reads them from its store, as soon as the cluster has another node. They are saved even if there are none. */
  setOtherServers(addresses: readonly string[]): void;
  /** Each confirmed heartbeat names the authorities. An agent also learns of servers and of changed access from it. */
  follow(grant: LeaseGrant): void;
  /** The current certificate of this node. */
  readonly certificate: () => TrustMaterial;
  /** A server checks its certificate when it starts, and may issue another one. */
  setCertificate(material: TrustMaterial): Promise<void>;
  /** Uses the stored certificate, unless one was set. @throws BlixardError DATA_DIRECTORY_CORRUPT */
  loadCertificate(): Promise<void>;
}

/** Entry for this node in the list of servers. */
const ITSELF = "this node";
const STOP_TIMEOUT_MS = 3_000;
const ASK_TIMEOUT_MS = 1_000;
const MAXIMUM_KNOWN_SERVERS = 32;

/** @throws BlixardError DATA_DIRECTORY_CORRUPT */
export async function linkToCluster(environment: StartEnvironment, lifecycle: Lifecycle): Promise<ClusterLink> {
  const { config, identity, instanceId, telemetry, clock } = environment;
  const { clusterId, nodeId } = identity;
  const { dataDir } = config.node;
  const trustDirectory = join(dataDir, "trust");
  const ownAddress = await planApiAddress(config, undefined);
  let others = await readServers(dataDir);
  let isSaved = others.length > 0;
  let saving = Promise.resolve();
  let server: OwnServer | undefined;
  let onServerChanged = (): Promise<void> => Promise.resolve();
  let keeper: CertificateKeeper | undefined;

  const { watch, recheck: onChanged } = createTrustedConnections(() => certificate().authoritiesPem);
  const peers = createPeerConnections({ clusterId, trust: certificate, watch, now: () => clock.now(), telemetry });
  const servers = createServerList(listServers());
  /** By server: each keeps calls open for heartbeats and reports. */
  const remoteControlPlanes = new Map<string, ControlPlane>();
  const callers = createCheckedKeys({
    clusterId,
    authoritiesPem: () => certificate().authoritiesPem,
    clock,
    tasks: telemetry.tasks,
    lookUp(key) {
      const view = server?.view();
      return view && { role: roleOfKey(view, key, clock.now()), accessRevision: view.accessRevision };
    },
    ask: (keys, signal) => checkKeys({ peers, servers, clock }, keys, signal),
  });
  callers.start();
  const trustFollower = createTrustFollower({
    keeper: () => keeper,
    report: (trust, signal) =>
      server?.reportTrust(trust, signal) ??
      peers.client(MembershipService, servers.current).reportTrust({ trust }, { signal }),
    clock,
    tasks: telemetry.tasks,
  });
  trustFollower.start();
  lifecycle.started({ name: "link to the cluster", stop, stopTimeoutMs: STOP_TIMEOUT_MS });

  /** The only server waits for itself while it starts. */
  function listServers(): readonly string[] {
    return server !== undefined || others.length === 0 ? [ITSELF, ...others] : others;
  }

  function controlPlaneOf(address: string): ControlPlane {
    if (address === ITSELF) return server?.controlPlane ?? fail("STORE_UNAVAILABLE", "this node's store does not run");
    const { tracing } = telemetry;
    return remoteControlPlanes.getOrInsertComputed(address, () =>
      createRemoteControlPlane({ client: peers.client(ControlPlaneService, address), instanceId, tracing }),
    );
  }

  function setOtherServers(addresses: readonly string[]): void {
    if (isSaved && new Set(addresses).symmetricDifference(new Set(others)).size === 0) return;
    isSaved = true;
    others = addresses;
    servers.update(listServers());
    saving = save(saving);
  }

  /** The next confirmed heartbeat replaces the list. */
  async function askForServers(formerServer: string): Promise<void> {
    if (server !== undefined || formerServer === ITSELF) return;
    const { listServers: ask } = peers.client(MembershipService, formerServer);
    const answer = await ask({}, { timeoutMs: ASK_TIMEOUT_MS }).catch(() => undefined);
    const named = answer?.servers.filter((address) => address !== ownAddress && parseServerAddress(address)) ?? [];
    if (server === undefined && named.length > 0)
      setOtherServers([...new Set([...others, ...named])].slice(0, MAXIMUM_KNOWN_SERVERS));
  }

  /** One after the other, so that the newest list remains. */
  async function save(earlier: Promise<void>): Promise<void> {
    await earlier;
    await writeServers(dataDir, others).catch((error: unknown) =>
      telemetry.logger.warn("could not save the addresses of the servers for the next start", {}, error),
    );
  }

  function certificate(): TrustMaterial {
    return keeper?.material ?? fail("CERTIFICATE_INVALID", "this node has no certificate yet");
  }

  const renew: CertificateKeeperOptions["renew"] = async (certificateRequest, signal) => {
    if (server !== undefined) return server.renewCertificate(certificateRequest, signal);
    const request = { certificateRequest, addresses: [...(await ownAddresses(config))] };
    const issued = await peers.client(MembershipService, servers.current).renew(request, { signal });
    return { certificatePem: issued.certificate, authoritiesPem: issued.authorities };
  };

  /** Only when the role is known, because it decides who renews the certificate. */
  const startRenewals = (): void => keeper?.start();

  async function stop(): Promise<void> {
    await Promise.all([callers.stop(), trustFollower.stop(), keeper?.stop()]);
    peers.close();
    await saving;
  }

  return {
    peers,
    servers,
    callers,
    watchConnection: watch,
    controlPlane: createFailoverControlPlane({ clock, servers, controlPlaneOf, askForServers }),
    mesh: createMeshHealth({
      peers,
      clock,
      addresses: () =>
        server
          ?.view()
          .nodes()
          .flatMap(({ id, apiAddress }) => (id === nodeId ? [] : (apiAddress ?? []))) ?? others,
    }),
    get server() {
      return server;
    },
    async setServer(next) {
      const isChanged = next !== server;
      server = next;
      servers.update(listServers());
      if (next !== undefined) servers.select(ITSELF);
      startRenewals();
      if (isChanged) await onServerChanged();
    },
    onServerChanged: (listener) => void (onServerChanged = listener),
    otherServers: () => others,
    setOtherServers,
    follow(grant) {
      trustFollower.follow(grant);
      if (server !== undefined) return;
      // The cluster lists a node as a server until it has registered as an agent.
      const addresses = grant.servers.filter((address) => address !== ownAddress);
      if (addresses.length > 0) setOtherServers(addresses);
      callers.follow(grant.accessRevision);
    },
    certificate,
    async setCertificate(material) {
      const earlier = keeper;
      keeper = createKeeper(environment, { name: "node", material, renew, onChanged });
      onChanged();
      await earlier?.stop();
    },
    async loadCertificate() {
      if (keeper === undefined) {
        const material = await readTrustMaterial(trustFilesIn(trustDirectory, "node"));
        if (material === undefined) throw withoutCertificate(trustDirectory);
        keeper ??= createKeeper(environment, { name: "node", material, renew, onChanged });
      }
      startRenewals();
    },
  };
}

function fail(code: BlixardError["code"], message: string): never {
  throw new BlixardError(code, message);
}

function withoutCertificate(directory: string): BlixardError {
  return new BlixardError("DATA_DIRECTORY_CORRUPT", `${directory} has no certificate of this node`, {
    hint: "Join the cluster again: `blixard cluster token create --role node --name NODE` on another node, then `blixard node join TOKEN@HOST:PORT` here while this node is stopped.",
  });
}
