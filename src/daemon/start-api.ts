/** The node's API. Its listeners, connections and tunnels are the same in every role; only its services change. */
import { join } from "node:path";
import { type ApiAddresses, createApiServer } from "#api/api-server.ts";
import type { NodeTunnels } from "#api/transport/node-tunnels.ts";
import type { Config } from "#config/config.ts";
import { isServer } from "#control/access/node-rights.ts";
import { createGuestTarget } from "#peer/guest-tunnel.ts";
import { createStoreTarget } from "#peer/store-tunnel.ts";
import { CLIENT_SOCKET_NAME } from "#store/etcd/member/etcd-arguments.ts";
import { planApiAddress } from "./addresses/advertised-address.ts";
import type { ClusterLink } from "./cluster/cluster-link.ts";
import { createNodeDoctor } from "./doctor/diagnose-node.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { StartEnvironment } from "./node-environment.ts";
import { createNodeServices, readClusterNews, type ServiceParts } from "./node-services.ts";

export interface ApiParts extends Omit<ServiceParts, "diagnose" | "ownAddress"> {
  readonly link: ClusterLink;
}

const API_STOP_MARGIN_MS = 3_000;

/** @throws BlixardError PORT_TAKEN, CONFIG_INVALID, DATA_DIRECTORY_UNUSABLE */
export async function startApi(
  environment: StartEnvironment,
  parts: ApiParts,
  lifecycle: Lifecycle,
): Promise<ApiAddresses> {
  const { config, telemetry, clock, runDirectory } = environment;
  const { link } = parts;
  let ownAddress = await planApiAddress(config);
  const stopping = new AbortController();
  lifecycle.started("doctor", () => stopping.abort());
  const diagnose = createNodeDoctor(config, parts.doctor, stopping.signal);
  const node = { ...parts, diagnose, ownAddress: () => ownAddress };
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
    services: createNodeServices(environment, node),
    telemetry,
    clock,
    ...readClusterNews(environment, node),
    limits: { maximumMessageBytes: config.api.maxRequestSizeBytes, maximumCalls: config.api.maxConcurrentCalls },
  });
  link.onServerChanged(() => api.replaceServices(createNodeServices(environment, node)));
  link.callers.onChanged(() => api.recheckCallers());
  const addresses = await api.start();
  const timeoutMs = config.api.drainTimeoutMs;
  lifecycle.started("api", () => api.stop({ timeoutMs }), timeoutMs + API_STOP_MARGIN_MS);
  ownAddress = await planApiAddress(config, addresses.tcp);
  api.setServing(true);
  return addresses;
}

/** Connections of other nodes that carry no calls: to moving guests and copies, and to the store. */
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
  const all = [guests, store];
  for (const { protocol, stop } of all) lifecycle.started(`tunnels of ${protocol}`, stop);
  return all;
}

export function tokenFileOf(config: Config): string {
  return join(config.node.dataDir, "api-token");
}
