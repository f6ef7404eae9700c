/**
 * The composition root: starts all parts of a node in order. Each started part is registered with the lifecycle at
 * once. They stop in reverse order:
 *
 *   data directory, lock ─► telemetry ─► link to the cluster ─► images ─┬─► role ─────┐
 *                                                                       └─► runtime ──┤
 *                                         ready ◄─ endpoints.json ◄─ API ◄─ agent ◄───┘
 *
 * These parts are the same on every node, and run until it stops. `role/keep-role.ts` starts and stops the parts of a
 * server beside them.
 *
 * Starting is one trace. If it fails or is cancelled, the started parts are stopped. Guests are never stopped here,
 * because they belong to the guardian.
 */
import { randomUUID } from "node:crypto";
import type { ApiAddresses } from "#api/api-server.ts";
import { listenOnTcp } from "#api/transport/listen.ts";
import type { Config } from "#config/config.ts";
import { nodeReady } from "#gen/telemetry/events.ts";
import { nodeState } from "#gen/telemetry/metrics.ts";
import { nodeStart, nodeStartListen, nodeStartProbe, nodeStartStore } from "#gen/telemetry/spans.ts";
import { messageWithHint } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { currentUserId, findCacheDir } from "#config/paths.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { readDirectoryIdentity } from "#process/directory-identity.ts";
import { readIdentity } from "#process/identity.ts";
import { takeOverJails } from "#process/jail-leftovers.ts";
import { isHostShuttingDown } from "#process/service-manager.ts";
import { type ReadinessCheck, readinessOf } from "#telemetry/http/readiness.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { readMachineAddresses } from "./addresses/advertised-address.ts";
import { ensureAppArmorProfile } from "./apparmor-profile.ts";
import { ensureDataDirectory, ensureNodeIdentity, lockDataDirectory } from "./files/data-directory.ts";
import { learnServer } from "./files/cluster-place.ts";
import { writeEndpointsFile } from "./files/endpoints-file.ts";
import { createNodeArchive } from "./files/node-archive.ts";
import { watchDisk } from "./files/watch-disk.ts";
import { ensureRunDirectory } from "./guardian-program.ts";
import { createKnownNodesBoard, type KnownNodesBoard } from "./telemetry/known-nodes.ts";
import { joinAgain, joinByInvitation } from "./cluster/join-by-invitation.ts";
import { Lifecycle, type StopFailure } from "./lifecycle.ts";
import type { NodeEnvironment, StartEnvironment } from "./node-environment.ts";
import { planPeerListener } from "./addresses/peer-listener.ts";
import { bindWhereClusterReaches } from "./addresses/reachable-bind.ts";
import { inspectHost } from "./agent/inspect-host.ts";
import { type AgentParts, startAgent, type StartedAgent } from "./agent/start-agent.ts";
import { startObservability, type Observability } from "./telemetry/start-observability.ts";
import { startHistory } from "./telemetry/start-history.ts";
import { keepSpareImages, startImages } from "./agent/start-images.ts";
import { type ClusterLink, linkToCluster } from "./cluster/cluster-link.ts";
import { learnClusterId } from "./server/start-store.ts";
import { keepRole } from "./role/keep-role.ts";
import { reportCrashes } from "./report-crashes.ts";
import { startApi, tokenFileOf } from "./start-api.ts";
import { type NodeRuntime, startRuntime } from "./agent/start-runtime.ts";

export interface StartNodeOptions {
  readonly config: Config;
  readonly version: string;
  /** These warnings about the configuration are logged once telemetry runs. */
  readonly warnings: readonly string[];
  /**
   * `TOKEN@HOST:PORT` of the cluster to join. If the node belongs to it already, the token is only used if the node has no
   * valid certificate.
   */
  readonly invitation?: string | undefined;
  /** The configuration does not set the API's address. */
  readonly choosesBind: boolean;
  /** It is aborted when the node must stop, which also cancels the start. */
  readonly signal: AbortSignal;
}

export interface RunningNode {
  /** The line that the node prints when it is ready. */
  readonly readyLine: string;
  stop(): Promise<readonly StopFailure[]>;
}

/** When the host shuts down, members of services get at most this long for their requests. */
const LAST_DRAIN_MS = 30_000;

/** Undefined if the start was cancelled. @throws BlixardError if it failed; then only guests are left running */
export async function startNode(options: StartNodeOptions): Promise<RunningNode | undefined> {
  const clock = createSystemClock();
  const lifecycle = new Lifecycle(clock);
  try {
    const { choosesBind, invitation } = options;
    const config = choosesBind ? await bindWhereClusterReaches(options.config, invitation) : options.config;
    const host = await prepareHost({ ...options, config }, lifecycle, clock);
    let check: ReadinessCheck = { name: "node", ready: false, message: "the node is starting" };
    let isDiskFull = (): boolean => false;
    const fullDisk = { name: "disk", ready: false, message: `the disk of ${config.node.dataDir} is full` };
    const readiness = () => readinessOf(isDiskFull() ? [check, fullDisk] : [check]);
    const known = createKnownNodesBoard();
    const observability = await startObservability({ ...host, readiness, knownNodes: known.read }, lifecycle);
    const { telemetry, metricsEndpoint } = observability;
    const observed = { ...host, telemetry, tasks: telemetry.tasks, logger: telemetry.logger, metricsEndpoint };
    const environment = { ...observed, ...watchDisk(observed, lifecycle), history: startHistory(observed, lifecycle) };
    isDiskFull = environment.isDiskFull;
    const crashes = await reportCrashes(environment, lifecycle);
    for (const warning of options.warnings) telemetry.logger.warn(warning);
    const profileProblem = await ensureAppArmorProfile();
    if (profileProblem !== undefined) telemetry.logger.warn(messageWithHint(profileProblem));
    const state = telemetry.metrics.bind(nodeState, {});
    state.set("starting");
    const startedMs = clock.monotonicMs();
    const { addresses, facts, endpointsFile, context } = await telemetry.tracing.span(
      nodeStart,
      { parent: null, attributes: { "blixard.node.id": environment.nodeId } },
      async (span) => {
        const started = await startParts(environment, { ...observability, known }, lifecycle, options.signal);
        span.setAttributes(started.facts);
        return { ...started, context: span.context };
      },
    );
    await crashes.forgetEarlier();
    check = { name: "node", ready: true };
    state.set("ready");
    const durationMs = clock.monotonicMs() - startedMs;
    telemetry.tracing.run(context, () =>
      telemetry.logger.event(nodeReady, "the node serves", {
        "blixard.node.id": environment.nodeId,
        "blixard.node.start_duration": durationMs / 1000,
        ...facts,
      }),
    );
    const stop = async (): Promise<readonly StopFailure[]> => {
      check = { name: "node", ready: false, message: "the node is stopping" };
      state.set("stopping");
      await endpointsFile.remove();
      const failures = await lifecycle.stop();
      for (const { part, error } of failures) process.stderr.write(`stopping ${part}: ${String(error)}\n`);
      return failures;
    };
    return {
      readyLine: describeReady(environment, { ...addresses, metrics: observability.metricsUrl }, durationMs),
      stop,
    };
  } catch (error) {
    await lifecycle.stop();
    if (options.signal.aborted) return undefined;
    throw error;
  }
}

async function prepareHost(
  { config, version, invitation, signal }: StartNodeOptions,
  lifecycle: Lifecycle,
  clock: NodeEnvironment["clock"],
): Promise<NodeEnvironment> {
  const { dataDir } = config.node;
  await ensureDataDirectory(dataDir);
  const lock = await lockDataDirectory(dataDir, config.node.id === undefined ? "a node" : `node ${config.node.id}`);
  lifecycle.started("data directory", () => lock.release());
  takeOverJails(readDirectoryIdentity(dataDir) ?? dataDir);
  // The API listens last. If the node noticed only then that its port is taken, the cluster would already count on it.
  await (await listenOnTcp(config.node.bind, (socket) => socket.destroy())).close();
  const runDirectory = ensureRunDirectory(config);
  async function newClusterId(nodeId: string): Promise<string> {
    if (invitation !== undefined) return joinByInvitation(config, { invitation, nodeId, version }, clock);
    return config.store.endpoints === undefined ? randomUUID() : learnClusterId(config, clock);
  }
  const identity = await unlessAborted(ensureNodeIdentity(dataDir, config.node.id, newClusterId), signal);
  if (invitation !== undefined) {
    await learnServer(dataDir, invitation);
    await joinAgain(config, { ...identity, invitation, version }, clock);
  }
  return {
    config,
    version,
    ...identity,
    instanceId: randomUUID(),
    runDirectory,
    peerListener: await planPeerListener(config, await readMachineAddresses()),
    tools: { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) },
    clock,
    isRoot: currentUserId() === 0,
    random: Math.random,
    newId: randomUUID,
  };
}

async function startParts(
  environment: StartEnvironment,
  observability: Observability & { readonly known: KnownNodesBoard },
  lifecycle: Lifecycle,
  signal: AbortSignal,
) {
  const { config, nodeId, runDirectory } = environment;
  const { tracing } = environment.telemetry;
  const { metricsUrl, known } = observability;
  const attributes = { "blixard.node.id": nodeId };
  const link = await linkToCluster(environment, lifecycle);
  const images = await startImages(environment, link, lifecycle);
  // Waits for both before reporting an error, because started parts must be registered to be stopped.
  const starts = [
    tracing.span(nodeStartStore, { attributes }, async (span) => {
      const started = await keepRole(environment, { link, images }, lifecycle, signal);
      span.setAttributes(describeStore(config, link));
      return started;
    }),
    tracing.span(nodeStartProbe, { attributes }, async (span) => {
      const started = await startRuntime(environment, lifecycle);
      span.setAttributes(describeRuntime(started));
      return started;
    }),
  ] as const;
  await Promise.allSettled(starts);
  const [role, nodeRuntime] = await Promise.all(starts);
  signal.throwIfAborted();
  const onGrant = (grant: LeaseGrant): void => {
    link.follow(grant);
    role.follow(grant);
  };
  const started = await startGuests(environment, { ...nodeRuntime, link, images, onGrant }, lifecycle, signal);
  const confirmedTimeMs = (): number | undefined => started.agent.lastHeartbeat?.sentTimeMs;
  known.follow({ nodeId, view: () => link.server?.view(), confirmedTimeMs });
  const addresses = await tracing.span(nodeStartListen, { attributes }, () =>
    startApi(environment, { ...started, link, images, doctor: observability.doctor }, lifecycle),
  );
  // It stops first, because the drain needs all other parts.
  const prepareGuests = async (): Promise<void> => {
    if (await isHostShuttingDown(process.env)) await started.agent.prepareForHostShutdown({ timeoutMs: LAST_DRAIN_MS });
  };
  lifecycle.started("guests", prepareGuests, LAST_DRAIN_MS + 10_000);
  signal.throwIfAborted();
  const endpointsFile = await writeEndpointsFile(runDirectory, {
    nodeId,
    pid: process.pid,
    startTime: String(readIdentity(process.pid)?.startTicks ?? ""),
    api: { unix: addresses.unix, tcp: addresses.tcp ?? "" },
    ...(metricsUrl === undefined ? {} : { metrics: metricsUrl }),
    tokenFile: tokenFileOf(config),
  });
  return { addresses, facts: { ...describeRuntime(nodeRuntime), ...describeStore(config, link) }, endpointsFile };
}

/** Starts the agent on this machine, with the parts beside it that need files. */
async function startGuests(
  environment: StartEnvironment,
  parts: Omit<AgentParts, "host" | "archive">,
  lifecycle: Lifecycle,
  signal: AbortSignal,
): Promise<StartedAgent> {
  const host = await inspectHost(environment, lifecycle);
  const archive = createNodeArchive(environment);
  const started = await startAgent(environment, { ...parts, host, archive }, lifecycle, signal);
  keepSpareImages(environment, parts, lifecycle);
  return started;
}

function describeRuntime({ capabilities }: NodeRuntime) {
  return {
    "blixard.runtime.driver": capabilities.driver,
    "blixard.runtime.accelerator": capabilities.accelerator,
    "blixard.runtime.accelerator_reason": capabilities.acceleratorReason,
  };
}

function describeStore({ store }: Config, { server }: ClusterLink) {
  const own = store.endpoints === undefined ? "embedded" : "external";
  return { "blixard.store.kind": server === undefined ? "remote" : own } as const;
}

function describeReady(
  { nodeId, version }: NodeEnvironment,
  addresses: ApiAddresses & { readonly metrics: string | undefined },
  durationMs: number,
): string {
  const parts = [
    `blixard ${version} node ${nodeId} ready in ${(durationMs / 1000).toFixed(2)} s`,
    `api unix:${addresses.unix}`,
    ...(addresses.tcp === undefined ? [] : [`http://${addresses.tcp}`]),
    ...(addresses.metrics === undefined ? [] : [`metrics ${addresses.metrics}`]),
  ];
  return parts.join(" · ");
}
