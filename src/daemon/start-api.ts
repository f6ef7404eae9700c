/** The node's API. Its listeners, connections and tunnels are the same in every role; only its services change. */
import { join } from "node:path";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { type ApiAddresses, createApiServer } from "#api/api-server.ts";
import { createAgentServices } from "#api/api-services.ts";
import type { ServedService } from "#api/routes.ts";
import type { NodeTunnels } from "#api/transport/node-tunnels.ts";
import type { Config } from "#config/config.ts";
import { isServer } from "#control/access/node-rights.ts";
import type { ImageStore } from "#image/image-store.ts";
import { createGuestTarget } from "#peer/guest-tunnel.ts";
import { createStoreTarget } from "#peer/store-tunnel.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import { CLIENT_SOCKET_NAME } from "#store/etcd/member/etcd-arguments.ts";
import { planApiAddress } from "./addresses/advertised-address.ts";
import { acceptForwardedPorts } from "./agent/start-port-forwarding.ts";
import type { ClusterLink, LocalNode } from "./cluster/cluster-link.ts";
import { createPeerRights } from "./cluster/peer-rights.ts";
import { createNodeDoctor } from "./doctor/diagnose-node.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { StartEnvironment } from "./node-environment.ts";
import { createCardinalityReader } from "./telemetry/telemetry-inspection.ts";

export interface ApiParts extends Pick<LocalNode, "agent" | "backups" | "doctor" | "networks"> {
  readonly link: ClusterLink;
  readonly images: ImageStore;
  readonly objects: NodeObjects;
}

const API_STOP_MARGIN_MS = 3_000;

/** @throws BlixardError PORT_TAKEN, CONFIG_INVALID, DATA_DIRECTORY_UNUSABLE */
export async function startApi(
  environment: StartEnvironment,
  parts: ApiParts,
  lifecycle: Lifecycle,
): Promise<ApiAddresses> {
  const { config, telemetry, clock, runDirectory, identity } = environment;
  const { link, agent, backups, images, doctor, networks } = parts;
  let ownAddress = await planApiAddress(config, undefined);
  const stopping = new AbortController();
  lifecycle.started({ name: "doctor", stop: () => stopping.abort(), stopTimeoutMs: 1_000 });
  const diagnose = createNodeDoctor(config, doctor, stopping.signal);
  const peerRights = createPeerRights(link, agent, parts.objects);
  const services = (): readonly ServedService[] =>
    link.server?.services({ agent, backups, doctor, diagnose, networks, peerRights, ownAddress: () => ownAddress }) ??
    createAgentServices({
      peers: link.peers,
      servers: link.servers,
      nodeId: identity.nodeId,
      localMachines: agent,
      guests: agent,
      usage: agent.usage,
      localPlane: networks,
      localBackups: backups,
      peerRights,
      images,
      doctor,
      diagnose,
      clock,
      tasks: telemetry.tasks,
      traces: telemetry.traces,
      logLevel: telemetry,
      cardinality: createCardinalityReader(telemetry, () => agent.vms.length),
    });
  const api = createApiServer({
    socketPath: join(runDirectory, "api.sock"),
    tcp: {
      ...config.node.bind,
      tokenFile: tokenFileOf(config),
      allowedHosts: config.api.allowedHosts,
      plainFromAnywhere: config.node.allowInsecureBind,
      tls: { material: link.certificate, watch: link.watchConnection, identify: link.callers.identify },
      tunnels: acceptTunnels(environment, parts, lifecycle),
    },
    services: services(),
    telemetry,
    clock,
    outdatedSinceMs: () => link.server?.outdatedSinceMs(),
    serverAddresses: () => [...(link.server === undefined ? [] : [ownAddress]), ...link.otherServers()],
    refusedKeys: () => link.server?.view().authorities.removedServers.flatMap((each) => each.keyFingerprints) ?? [],
    projects: () => link.server && projectDirectoryOf(link.server.view()),
    limits: { maximumMessageBytes: config.api.maxRequestSizeBytes, maximumCalls: config.api.maxConcurrentCalls },
  });
  link.onServerChanged(() => api.replaceServices(services()));
  link.callers.onChanged(() => api.recheckCallers());
  const addresses = await api.start();
  const timeoutMs = config.api.drainTimeoutMs;
  lifecycle.started({
    name: "api",
    stop: () => api.stop({ timeoutMs }),
    stopTimeoutMs: timeoutMs + API_STOP_MARGIN_MS,
  });
  ownAddress = await planApiAddress(config, addresses.tcp);
  api.setServing(true);
  return addresses;
}

/** Connections of other nodes that carry no calls: to published ports, to moving guests and copies, and to the store. */
function acceptTunnels(
  environment: StartEnvironment,
  { agent, link }: ApiParts,
  lifecycle: Lifecycle,
): readonly NodeTunnels[] {
  const guests = createGuestTarget((vmId, nodeId, channel) => agent.openChannel(vmId, nodeId, channel));
  const store = createStoreTarget({
    memberSocketPath: join(environment.runDirectory, CLIENT_SOCKET_NAME),
    isServer: (nodeId) => link.server !== undefined && isServer(link.server.view(), nodeId, environment.clock.now()),
  });
  const stop = (): void => {
    guests.stop();
    store.stop();
  };
  lifecycle.started({ name: "tunnels", stop, stopTimeoutMs: 1_000 });
  return [acceptForwardedPorts(environment, agent, lifecycle), guests, store];
}

export function tokenFileOf(config: Config): string {
  return join(config.node.dataDir, "api-token");
}
