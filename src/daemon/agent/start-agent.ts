/** The part of a node that runs guests: the agent and its metrics. It is the same in every role. */
import { randomUUID } from "node:crypto";
import { mkdir } from "node:fs/promises";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { createAgent, type Agent } from "#agent/agent.ts";
import type { AgentRegistration } from "#agent/control-plane.ts";
import { observeNode } from "#agent/node/node-metrics.ts";
import { measureNodeResources, type MeasuredResources } from "#agent/node/node-resources.ts";
import { observeVmUsage } from "#agent/usage/vm-usage-metrics.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { serviceKind } from "#kinds/service.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { recentUsage } from "#model/usage.ts";
import { createPeerNodes } from "#peer/guest-tunnel.ts";
import { measureDiskUsage } from "#process/disk-usage.ts";
import { readDirectoryIdentity } from "#process/directory-identity.ts";
import { readBootId, readUptimeSeconds } from "#process/identity.ts";
import type { RuntimeCapabilities } from "#runtime/runtime.ts";
import { peerUrlOf } from "#store/etcd/member/peer-listener.ts";
import { planApiAddress, planNodeAddresses, readHostAddresses } from "../addresses/advertised-address.ts";
import { planOwnPorts } from "../addresses/own-ports.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { NodeEnvironment, StartEnvironment } from "../node-environment.ts";
import { observePeers } from "../telemetry/observe-peers.ts";
import { followDelivered } from "./follow-delivered.ts";
import { keepUsage, readEarlierUsage } from "./keep-usage.ts";
import { receiveGuestTelemetry } from "./receive-guest-telemetry.ts";
import { preparePortForwarding } from "./start-port-forwarding.ts";
import type { NodeRuntime } from "./start-runtime.ts";

export interface AgentParts extends NodeRuntime {
  readonly link: ClusterLink;
  readonly images: ImageStore;
  /** Called after each confirmed heartbeat. */
  readonly onGrant: (grant: LeaseGrant) => void;
}

const AGENT_STOP_TIMEOUT_MS = 5_000;

export async function startAgent(
  environment: StartEnvironment,
  { runtime, capabilities, networks, networkSupport, egressGuard, link, images, onGrant }: AgentParts,
  lifecycle: Lifecycle,
  signal: AbortSignal,
): Promise<{ readonly agent: Agent; readonly objects: NodeObjects }> {
  const { clock, telemetry } = environment;
  const resources = await measureResources(environment);
  const ports = await preparePortForwarding(environment, link, () => agent.vms);
  const { services, objects } = followDelivered(environment, link, { networks, runtime, egressGuard }, lifecycle);
  const agent = createAgent({
    registration: await registrationOf(environment, { capabilities, networkSupport }, resources, link, objects),
    instanceId: environment.instanceId,
    capabilities,
    runtime,
    images,
    controlPlane: link.controlPlane,
    onGrant,
    services,
    openGuestEndpoint: receiveGuestTelemetry(environment, objects, lifecycle),
    earlierUsage: await readEarlierUsage(environment),
    peerNodes: createPeerNodes(link.peers),
    scrubIntervalMs: environment.config.runtime.scrubIntervalMs,
    freePorts: async (wanted) => ports?.makeWay(wanted),
    clock,
    readUptimeMs: () => readUptimeSeconds() * 1000,
    random: environment.random,
    newInstanceId: randomUUID,
    telemetry,
  });
  lifecycle.started({
    name: "agent",
    stop: () => agent.stop({ timeoutMs: AGENT_STOP_TIMEOUT_MS }),
    stopTimeoutMs: AGENT_STOP_TIMEOUT_MS + 1_000,
  });
  await agent.start(signal);
  keepUsage(environment, agent.usage.histories, lifecycle);
  if (ports !== undefined) {
    lifecycle.started({ name: "forwarded ports", stop: () => ports.stop(), stopTimeoutMs: 2_000 });
    ports.start();
  }
  const node = { agent, resources, capabilities, link };
  telemetry.tracing.run(undefined, () => observe(environment, node, lifecycle));
  // Finding leftovers of a crash takes a while, so nothing waits for it.
  telemetry.tasks.run({ name: "image_cleanup" }, () => images.collectGarbage());
  return { agent, objects };
}

async function measureResources({ config }: NodeEnvironment): Promise<MeasuredResources> {
  const { capacity, reserved, vcpuOvercommit, dataDir } = config.node;
  // It may have a file system of its own.
  const vmsDirectory = join(dataDir, "vms");
  await mkdir(vmsDirectory, { recursive: true, mode: 0o700 });
  return measureNodeResources({
    vmsDirectory,
    vmBytes: (await measureDiskUsage(vmsDirectory)).bytes,
    vcpusPerProcessor: vcpuOvercommit,
    reserved,
    configured: capacity,
  });
}

async function registrationOf(
  environment: StartEnvironment,
  { capabilities, networkSupport }: Pick<NodeRuntime, "capabilities" | "networkSupport">,
  resources: MeasuredResources,
  link: ClusterLink,
  objects: NodeObjects,
): Promise<AgentRegistration> {
  const { config, peers } = environment;
  // It may be an address that a router translates.
  const tunnelAddresses = networkSupport.kind === "supported" ? [networkSupport.endpoint.address] : [];
  return {
    id: environment.identity.nodeId,
    capacity: resources.capacity,
    version: environment.version,
    driver: capabilities.driver,
    get accelerator() {
      return capabilities.accelerator;
    },
    get acceleratorReason() {
      return capabilities.acceleratorReason;
    },
    get lacksKvm() {
      return capabilities.lacksKvm;
    },
    get missingLimits() {
      return capabilities.missingLimits;
    },
    get hypervisorVersion() {
      return capabilities.hypervisorVersion;
    },
    get processor() {
      return capabilities.processor;
    },
    get tscKhz() {
      return capabilities.tscKhz;
    },
    startTimeMs: environment.clock.now(),
    get server() {
      return link.server !== undefined;
    },
    labels: config.node.labels,
    ...(networkSupport.kind === "supported"
      ? { tunnel: networkSupport.endpoint }
      : { noTunnelReason: networkSupport.reason }),
    hostAddresses: await readHostAddresses(),
    get addresses() {
      const floating = objects
        .list(serviceKind)
        .values()
        .map(({ spec }) => spec.address);
      return planNodeAddresses(tunnelAddresses, networkInterfaces(), new Set(floating));
    },
    ownPorts: planOwnPorts(config),
    isEgressUnguarded: config.runtime.unguardedEgress,
    // A port that changes with every start is useless for other nodes.
    apiAddress: config.node.bind.port === 0 ? undefined : await planApiAddress(config, undefined),
    metrics: environment.metricsEndpoint,
    peerUrl: peers === undefined ? undefined : peerUrlOf(peers),
    location: `${readBootId()} ${readDirectoryIdentity(config.node.dataDir) ?? ""}`,
  };
}

interface ObservedNode {
  readonly agent: Agent;
  readonly resources: MeasuredResources;
  readonly capabilities: RuntimeCapabilities;
  readonly link: ClusterLink;
}

function observe(
  { clock, telemetry, identity, config }: StartEnvironment,
  { agent, resources, capabilities, link }: ObservedNode,
  lifecycle: Lifecycle,
): void {
  const groups = new DisposableStack();
  const vms = (): Agent["vms"] => agent.vms;
  groups.use(observePeers(telemetry, identity.nodeId, link.mesh));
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
      kvmUsable: () => capabilities.kvmUsable,
      vms,
      lastHeartbeat: () => agent.lastHeartbeat,
      schedulable() {
        const node = link.server?.view().node(identity.nodeId);
        return node && !node.cordoned;
      },
      clock,
      telemetry,
    }),
  );
  lifecycle.started({ name: "node metrics", stop: () => groups.dispose(), stopTimeoutMs: 1_000 });
}
