/**
 * The part of a node that runs guests: the agent, its backups and its metrics. It is the same in every role. It reaches
 * its machine only through its parameters, so the simulator runs it, too.
 */
import type { networkInterfaces } from "node:os";
import { createAgent, type Agent, type AgentOptions } from "#agent/agent.ts";
import { createNodeBackups } from "#agent/backup/node-backups.ts";
import type { NodeBackups } from "#agent/backups.ts";
import { type NodeMetricsOptions, observeNode } from "#agent/node/node-metrics.ts";
import { deliveredAddresses } from "#agent/node/node-networks.ts";
import type { MeasuredResources } from "#agent/node/node-resources.ts";
import { observeVmUsage } from "#agent/usage/vm-usage-metrics.ts";
import type { Archive } from "#backup/archive.ts";
import { withCluster } from "#backup/with-cluster.ts";
import { endGuestLeases } from "#control/cluster/end-guest-leases.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { nodeAddressesKind } from "#kinds/declared/network/network-members.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import { FEATURE_LEVEL } from "#model/cluster/rolling-upgrade.ts";
import { recentUsage } from "#model/usage.ts";
import type { VolumeFile } from "#disks/rules/vm-volumes.ts";
import { createPeerNodes } from "#peer/guest-tunnel.ts";
import { peerUrlOf } from "#store/etcd/member/peer-listener.ts";
import { planNodeAddresses, planPublicAddress } from "../addresses/advertised-address.ts";
import { planOwnPorts, planRouteListeners } from "../addresses/own-ports.ts";
import { createPeerRights } from "../cluster/peer-rights.ts";
import type { LocalNode, ServerLink } from "../cluster/server-link.ts";
import { collectImagesRegularly } from "./start-images.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { observePeers } from "../telemetry/observe-peers.ts";
import { followDelivered } from "./follow-delivered.ts";
import { readCalls } from "./read-calls.ts";
import { receiveGuestTelemetry } from "./receive-guest-telemetry.ts";
import type { NodeRuntime } from "./start-runtime.ts";

export interface AgentParts extends NodeRuntime {
  readonly link: ServerLink;
  readonly host: NodeHost;
  readonly images: ImageStore;
  readonly archive: Archive;
  /** Called after each confirmed heartbeat. */
  readonly onGrant: (grant: LeaseGrant) => void;
}

/** The agent knows this about its machine. */
export interface NodeHost extends Pick<AgentOptions, "readUptimeMs"> {
  readonly resources: MeasuredResources;
  readonly addresses: NodeRegistration["hostAddresses"];
  readonly apiAddress: NodeRegistration["apiAddress"];
  readonly location: string;
  readonly etcdVersion?: () => NodeRegistration["etcdVersion"];
  readonly readInterfaces: typeof networkInterfaces;
  readonly readPressure: NodeMetricsOptions["readPressure"];
  readonly readTotals: AgentOptions["readHostTotals"];
}

export type StartedAgent = Pick<
  LocalNode,
  "agent" | "backups" | "callReader" | "databases" | "networks" | "peerRights"
>;

const AGENT_STOP_TIMEOUT_MS = 5_000;

export async function startAgent(
  environment: StartEnvironment,
  parts: AgentParts,
  lifecycle: Lifecycle,
  signal: AbortSignal,
): Promise<StartedAgent> {
  const { clock, telemetry } = environment;
  const startTimeMs = clock.now();
  const { runtime, capabilities, networks, link, host, images } = parts;
  const ofAgent = {
    mayMakeFile: (file: VolumeFile): boolean => agent.mayMakeFile(file),
    ownVms: () => agent.vms,
    heartbeatAgeMs: (): number => host.readUptimeMs() - (agent.lastHeartbeat?.sentUptimeMs ?? -Infinity),
  };
  const { services, objects, openVolume } = followDelivered(environment, link, parts, ofAgent, lifecycle);
  const agent = createAgent({
    ...environment,
    registration: () => ({ ...registrationOf(environment, parts, objects), startTimeMs }),
    capabilities,
    openVolume,
    runtime,
    images,
    controlPlane: link.controlPlane,
    onGrant: parts.onGrant,
    witnessBind: environment.config.node.bind,
    listNodes: () => link.server?.view().nodes(),
    services,
    openGuestEndpoint: receiveGuestTelemetry(environment, objects, lifecycle),
    charts: environment.history.charts,
    peerNodes: createPeerNodes(link.peers),
    logBytes: environment.config.history.logLimitBytes,
    scrubIntervalMs: environment.config.runtime.scrubIntervalMs,
    readUptimeMs: host.readUptimeMs,
    readHostTotals: host.readTotals,
    newInstanceId: environment.newId,
  });
  lifecycle.started("agent", () => agent.stop({ timeoutMs: AGENT_STOP_TIMEOUT_MS }), AGENT_STOP_TIMEOUT_MS + 1_000);
  await agent.start(signal);
  const witness = { server: () => link.server, ownAddress: host.apiAddress, readSilenceMs: runtime.readSilenceMs };
  telemetry.tracing.run(undefined, () =>
    lifecycle.start("guest leases", endGuestLeases({ ...environment, ...witness })),
  );
  telemetry.tracing.run(undefined, () => observe(environment, parts, agent, lifecycle));
  collectImagesRegularly(environment, images, lifecycle);
  telemetry.followProjects(
    (vmId) => link.server?.view().intents.get(vmId)?.value.project ?? agent.vms.find((vm) => vm.vmId === vmId)?.project,
  );
  const backups = startNodeBackups(environment, { ...parts, agent, objects }, lifecycle);
  const calls = readCalls(environment, { networks, objects, agent, link }, lifecycle);
  return { agent, backups, ...calls, networks, peerRights: createPeerRights(link, agent) };
}

/** Starts the part of backups that needs this node's disks. */
function startNodeBackups(
  environment: StartEnvironment,
  parts: AgentParts & { readonly agent: Agent; readonly objects: NodeObjects },
  lifecycle: Lifecycle,
): NodeBackups {
  const { agent, runtime, images, archive, link, objects } = parts;
  const addresses = () => (objects.list(nodeAddressesKind).size === 0 ? undefined : deliveredAddresses(objects));
  const backups = createNodeBackups({
    ...environment,
    archive: withCluster(archive, addresses),
    runtime,
    images,
    resolveImage: (name, digest) => link.controlPlane.resolveImage(name, digest),
    findVm: (vmId) => agent.vms.find((vm) => vm.vmId === vmId),
    findVolume: (volumeId) => objects.list(volumeKind).get(volumeId),
  });
  lifecycle.started("backups", () => backups.stop(), 5_000);
  return backups;
}

function registrationOf(
  environment: StartEnvironment,
  { runtime, capabilities, networkSupport, host, link }: AgentParts,
  objects: NodeObjects,
): Omit<NodeRegistration, "startTimeMs"> {
  const { config, peerListener } = environment;
  // It may be an address that a router translates.
  const tunnelAddresses = networkSupport.kind === "supported" ? [networkSupport.endpoint.address] : [];
  const floating = [...objects.list(serviceKind).values(), ...objects.list(routeKind).values()].map(
    ({ spec }) => spec.address,
  );
  return {
    id: environment.nodeId,
    capacity: host.resources.capacity,
    version: environment.version,
    driver: capabilities.driver,
    accelerator: capabilities.accelerator,
    acceleratorReason: capabilities.acceleratorReason,
    lacksKvm: capabilities.lacksKvm,
    missingLimits: capabilities.missingLimits,
    hasFullDisk: environment.isDiskFull() || undefined,
    hypervisorVersion: capabilities.hypervisorVersion,
    processor: capabilities.processor,
    tscKhz: capabilities.tscKhz,
    guestRuntime: capabilities.guestRuntime,
    server: link.server !== undefined,
    featureLevel: FEATURE_LEVEL,
    labels: config.node.labels,
    ...(networkSupport.kind === "supported"
      ? { tunnel: networkSupport.endpoint }
      : { noTunnelReason: networkSupport.reason }),
    hostAddresses: host.addresses,
    addresses: planNodeAddresses(tunnelAddresses, host.readInterfaces(), new Set(floating)),
    ownPorts: planOwnPorts(config),
    routeListeners: networkSupport.kind === "supported" ? planRouteListeners(config) : [],
    isEgressUnguarded: config.runtime.unguardedEgress,
    apiAddress: host.apiAddress,
    publicAddress: planPublicAddress(config),
    metrics: environment.metricsEndpoint,
    peerUrl: peerListener && peerUrlOf(peerListener),
    etcdVersion: host.etcdVersion?.(),
    location: host.location,
    leaseKey: runtime.leaseKey(),
  };
}

function observe(
  { clock, telemetry, nodeId, config }: StartEnvironment,
  { host: { resources, readPressure }, capabilities, link }: AgentParts,
  agent: Agent,
  lifecycle: Lifecycle,
): void {
  const groups = new DisposableStack();
  const vms = (): Agent["vms"] => agent.vms;
  groups.use(observePeers(telemetry, nodeId, link.mesh));
  groups.use(observeVmUsage({ vms, recorder: agent.usage, clock, telemetry }));
  // Usually the collection of these metrics measures the usage.
  if (!config.observability.metrics.enabled) {
    const stopping = new AbortController();
    const { stepMs } = recentUsage;
    const task = { name: "usage", clock, backoff: stepMs, signal: stopping.signal } as const;
    telemetry.tasks.repeat(task, (signal) => agent.usage.measure(signal).then(() => stepMs)).start();
    groups.defer(() => stopping.abort());
  }
  groups.use(
    observeNode({
      resources,
      readPressure,
      kvmUsable: () => capabilities.kvmUsable,
      vms,
      lastHeartbeat: () => agent.lastHeartbeat,
      schedulable() {
        const node = link.server?.view().node(nodeId);
        return node && !node.cordoned;
      },
      clock,
      telemetry,
    }),
  );
  lifecycle.started("node metrics", () => groups.dispose());
}
