/**
 * Starts the parts of a daemon with the functions of the real one (`src/daemon/`). Only what they need from a machine
 * is simulated: the store, connections, the hypervisor, images, backup targets and the ACME server.
 */
import type { Socket } from "node:net";
import type { ConsensusMember, ServerPorts } from "#api/ports.ts";
import { BlixardError } from "#base/errors.ts";
import { parseConfig } from "#config/config.ts";
import { type NodeHost, startAgent, type StartedAgent } from "#daemon/agent/start-agent.ts";
import { createServerLink, type ServerLink } from "#daemon/cluster/server-link.ts";
import { Lifecycle } from "#daemon/lifecycle.ts";
import type { StartEnvironment } from "#daemon/node-environment.ts";
import { createNodeServices, readClusterNews } from "#daemon/node-services.ts";
import { createServerAccess } from "#daemon/server/server-access.ts";
import { type ServerOptions, startServer } from "#daemon/server/start-server.ts";
import type { Principal } from "#model/access/principal.ts";
import type { NodeResources } from "#model/cluster/node.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { createSimulatedPlane, SIMULATED_KEY, type SimulatedPlane } from "#network/simulated-plane.ts";
import { createGuestTarget } from "#peer/guest-tunnel.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type { SimulatedHost } from "#runtime/simulated/simulated-host.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { createWatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { ensureCluster } from "#store/repositories/cluster-repository.ts";
import type { History } from "#history/history.ts";
import { createMemoryHistory } from "#test/support/memory-history.ts";
import { createTelemetry, type TelemetryRuntime } from "#telemetry/create-telemetry.ts";
import type { MemberCounts } from "#telemetry/guest-port.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { createServerKeyring, type OwnKeyFile } from "#daemon/secret/server-keyring.ts";
import { type ApiListener, createApiListener, type Credentials } from "./api-listener.ts";
import type { QuorumNotices } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import type { HostListener, ListenerState } from "#model/network/host-listener.ts";
import { createSimulatedMessenger, type SimulatedReceivers } from "./receivers.ts";
import { createSimulatedArchive, type SimulatedTargets } from "./archive.ts";
import { createSimulatedIssuer, type SimulatedAuthority } from "./authority.ts";
import { createSimulatedImages } from "./images.ts";
import type { Network } from "./network.ts";
import { createKnock, createSimulatedPeers } from "./peer-connections.ts";
import type { SimulatedProcess } from "./process.ts";
import { busyProxies, problemOf, proxiedRequests, takenPorts } from "./programs.ts";
import { createRemoteStore } from "./remote-store.ts";
import type { Scheduler } from "./scheduler.ts";

/** All daemons share this. */
export interface Surroundings {
  readonly scheduler: Scheduler;
  readonly network: Network<ApiListener>;
  readonly random: SeededRandom;
  readonly store: KeyValueStore;
  readonly targets: SimulatedTargets;
  readonly authority: SimulatedAuthority;
  readonly receivers: SimulatedReceivers;
  /** The members of the store, as servers see them. A story adds one to give it an alarm. */
  readonly storeMembers: ConsensusMember[];
  /** See `RemoteStoreOptions`. */
  readonly reportsBrokenWatches?: boolean | undefined;
  /** An agent learns these addresses when it joins. */
  readonly firstServers: readonly string[];
  /** It replaces the signals of every daemon, for tests that read them. */
  readonly telemetry?: Telemetry | undefined;
  /** @param view undefined on an agent */
  readonly identify: (credentials: Credentials, view: StoreView | undefined) => Principal;
  /** Gets the warnings and errors of a daemon's log, as JSON. */
  readonly onLog: (nodeId: string, line: string) => void;
}

/** A daemon finds this on its machine. */
export interface MachineState {
  readonly id: string;
  readonly ipAddress: string;
  readonly isServer: boolean;
  readonly capacity: NodeResources;
  readonly host: SimulatedHost;
  readonly images: Map<string, ImageManifest>;
  readonly keyFile: OwnKeyFile;
  savedServers: readonly string[];
  quorumNotices?: QuorumNotices | undefined;
  version: string;
}

export interface SimulatedDaemon extends StartedAgent {
  readonly link: ServerLink;
  readonly listener: ApiListener;
  readonly lifecycle: Lifecycle;
  readonly memberCounts: MemberCounts;
  readonly spans: History["spans"];
  readonly calls: History["calls"];
  readonly repeatChecks: () => void;
  readonly memberOf: SimulatedPlane["memberOf"];
}

export const CLUSTER = { id: "00000000-0000-4000-8000-000000000000", name: "simulated", createTimeMs: 0 };
export const API_PORT = 7001;
/** Scrubs would otherwise happen only after a jump of the clock. */
const CONFIG = '[runtime]\ndriver = "simulated"\nscrub_interval = "1h"\n[acme]\nagree_to_terms = true\n';
const { config } = parseConfig({
  file: { path: "/simulated.toml", text: CONFIG },
  environment: {},
  host: { isRoot: true, workingDirectory: "/" },
});

/** @throws BlixardError as a real daemon does, which then exits */
export async function startDaemon(
  surroundings: Surroundings,
  machine: MachineState,
  process: SimulatedProcess,
  runtime: Runtime,
): Promise<SimulatedDaemon> {
  const { random, targets } = surroundings;
  const environment = createEnvironment(surroundings, machine, process);
  const { clock, telemetry } = environment;
  const lifecycle = new Lifecycle(clock);
  const ownAddress = `${machine.id}:${API_PORT}`;
  const peers = createSimulatedPeers({ ...surroundings, from: process }, telemetry.tracing);
  const link = createServerLink(environment, {
    peers,
    toServers: peers,
    toStrangers: peers,
    knock: createKnock({ ...surroundings, from: process }),
    ownAddress,
    savedServers: machine.savedServers,
    saveServers: (addresses) => void (machine.savedServers = addresses),
  });
  const images = createSimulatedImages(machine.images, clock, random);
  const parts = { link, images, archive: createSimulatedArchive(targets, machine.host, clock) };
  if (machine.isServer) {
    const store = createRemoteStore({ ...surroundings, process });
    const acmeIssuer = createSimulatedIssuer(surroundings.authority, clock);
    const options = await connectServer(environment, store, surroundings.storeMembers, machine.keyFile, {
      ...parts,
      acmeIssuer,
      messenger: createSimulatedMessenger(surroundings.receivers, machine.id, clock),
      quorumMemo: {
        read: async () => machine.quorumNotices,
        write: async (notices) => void (machine.quorumNotices = notices),
      },
    });
    await link.setServer(await startServer(environment, options, lifecycle));
  }
  const endpoint = { address: machine.ipAddress, port: 4789, wireGuard: { publicKey: SIMULATED_KEY, port: 4790 } };
  const networks = createSimulatedPlane(machine.id, endpoint, {
    clock,
    problemOf: (vmId) => problemOf(machine.host.guests.get(vmId)),
  });
  const local = {
    runtime,
    capabilities: await runtime.start(),
    networks: {
      ...networks,
      readListeners: async (listeners: readonly HostListener[]) =>
        listeners.map(({ hostPort }): ListenerState =>
          hostPort === takenPorts.get(machine.host)
            ? { kind: "closed", cause: "another program uses the port" }
            : { kind: "open" },
        ),
      listRecentRequests: () => proxiedRequests.get(machine.host) ?? [],
      usesOf: async (vmId: string, homeId: string) => ({
        ...(await networks.usesOf(vmId, homeId)),
        inProgress: Number(busyProxies.has(machine.host)),
      }),
    },
    networkSupport: await networks.start(),
    egressGuard: undefined,
    host: describeHost(machine, environment),
    onGrant: link.follow,
  };
  const started = await startAgent(environment, { ...parts, ...local }, lifecycle, new AbortController().signal);
  const node = { ...parts, ...started, ...doctors, ownAddress: () => ownAddress };
  const guests = createGuestTarget(started.agent.openChannel);
  const listener = createApiListener({
    process,
    services: createNodeServices(environment, node),
    news: readClusterNews(environment, node),
    telemetry,
    identify: (credentials) => surroundings.identify(credentials, link.server?.view()),
    acceptTunnel: (socket, nodeId) => guests.accept(socket as Socket, socket as Socket, nodeId),
  });
  return {
    ...started,
    link,
    listener,
    lifecycle,
    memberCounts: telemetry.guests.members,
    spans: environment.history.spans,
    calls: environment.history.calls,
    repeatChecks: networks.repeatChecks,
    memberOf: networks.memberOf,
  };
}

function createEnvironment(
  surroundings: Surroundings,
  { id: nodeId, version }: MachineState,
  { clock }: SimulatedProcess,
): StartEnvironment & { readonly history: History } {
  const { random } = surroundings;
  const resource = { serviceName: "blixard", serviceVersion: version, clusterName: CLUSTER.name };
  const own = createTelemetry({
    resource: { ...resource, clusterId: CLUSTER.id, nodeId },
    tracing: { enabled: true, samplingRatio: 1, destinations: [] },
    // Their collection reads files of the real machine.
    metrics: { enabled: false, runtimeMetrics: false, destinations: [] },
    logging: { level: "warn", format: "json", colour: false, destinations: [] },
    writeLog: (line) => surroundings.onLog(nodeId, line),
    clock,
  });
  const { metrics, tracing, logger, tasks } = surroundings.telemetry ?? own;
  const telemetry: TelemetryRuntime = { ...own, metrics, tracing, logger, tasks };
  const history = createMemoryHistory({ clock, telemetry });
  own.keepSpansIn(history.spans);
  return {
    history,
    config: {
      ...config,
      node: { ...config.node, publicAddress: { host: `${nodeId}.example`, port: undefined } },
      observability: { ...config.observability, metrics: { ...config.observability.metrics, enabled: false } },
    },
    version: resource.serviceVersion,
    nodeId,
    clusterId: CLUSTER.id,
    instanceId: randomUuid(random),
    runDirectory: "/run",
    peerListener: undefined,
    isRoot: true,
    tools: { path: "", cacheDir: "" },
    clock,
    random: random.next,
    newId: () => randomUuid(random),
    telemetry,
    tasks,
    logger,
    metricsEndpoint: undefined,
    isDiskFull: () => false,
  };
}

/** The cluster has an external store, so all its servers stay servers. */
async function connectServer(
  environment: StartEnvironment,
  raw: KeyValueStore,
  storeMembers: readonly ConsensusMember[],
  keyFile: OwnKeyFile,
  parts: Pick<ServerOptions, "link" | "images" | "archive" | "acmeIssuer" | "messenger" | "quorumMemo">,
): Promise<ServerOptions> {
  const { clock, random, telemetry } = environment;
  const keyring = createServerKeyring(keyFile, { ...parts.link, loadCertificate: async () => undefined });
  const store = createSealingStore(raw, keyring);
  await ensureCluster(store, CLUSTER);
  const cache = createWatchCache({ store, clock, random, tasks: telemetry.tasks, logger: telemetry.logger });
  await cache.start();
  const members: ServerPorts["consensus"] = { kind: "external", members: async () => storeMembers };
  const fingerprint = (): string => "A".repeat(43);
  const fingerprints = { authorityFingerprint: fingerprint, serverFingerprint: fingerprint };
  const access = createServerAccess(environment, { store, cache }, fingerprints);
  await access.issuer.authorities();
  const certificate = (): never => {
    throw new BlixardError("UNIMPLEMENTED", "simulated nodes have no certificates");
  };
  const refuse = async () => certificate();
  return {
    ...parts,
    nodeStore: { store, raw, keyring, electionStore: store, heartbeatStore: store, cache, members, own: undefined },
    trust: { ...access, renewCertificate: refuse, reportTrust: refuse, certificate },
    listCatalog: async () => [],
    async downloadParts(archive, { access, id, names }, call) {
      await archive.restore(access, { id, parts: names.map((name) => ({ name, to: { kind: "nowhere" } })) }, call);
      return { data: (async function* () {})(), [Symbol.asyncDispose]: async () => {} };
    },
  };
}

function describeHost({ id, ipAddress, capacity }: MachineState, { clock }: StartEnvironment): NodeHost {
  return {
    resources: { capacity, reserved: { vcpus: 0, memoryBytes: 0, diskBytes: 0 } },
    addresses: [ipAddress],
    apiAddress: `${id}:${API_PORT}`,
    location: id,
    readInterfaces: () => ({}),
    readPressure: async () => [],
    readTotals: () => ({ cpus: 1, cpuSeconds: 0, memoryLimitBytes: capacity.memoryBytes, memoryBytes: 0, load: 0 }),
    readUptimeMs: () => clock.monotonicMs(),
  };
}

/** They would examine the real machine. */
const doctors = {
  doctor: { async *diagnose() {} },
  diagnose: async () => ({ hostChecks: [], telemetryChecks: [] }),
};

export function randomUuid(random: SeededRandom): string {
  const hex = (digits: number): string =>
    random
      .below(16 ** digits)
      .toString(16)
      .padStart(digits, "0");
  return `${hex(8)}-${hex(4)}-4${hex(3)}-8${hex(3)}-${hex(6)}${hex(6)}`;
}
