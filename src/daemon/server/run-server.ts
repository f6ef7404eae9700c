/**
 * Runs one period of this node as a server. Its parts form three groups, because they end at different times:
 *
 *   member   the etcd process
 *   clients  the store client and its cache, which the API's calls use
 *   duties   what a server does by itself: control loops, copies of images, the care of its member
 *
 * When the member is removed, the duties end at once. The clients stay until the calls in progress have ended, such as an
 * import or a followed log, and use the member of another server meanwhile, which allows that for ten minutes.
 */
import { once } from "node:events";
import { join } from "node:path";
import { createWorkerIssuer } from "#certificate/worker-issuer.ts";
import { loadImageCatalog } from "#config/image-catalog.ts";
import type { ImageStore } from "#image/image-store.ts";
import { storeReachable } from "#gen/telemetry/metrics.ts";
import type { BlixardError } from "#base/errors.ts";
import { pause, succeeds, unlessAborted } from "#base/waiting.ts";
import { createNetworkMessenger } from "#notifier/network-messenger.ts";
import { findTool } from "#process/find-tool.ts";
import { createMemberExitReporter } from "#store/etcd/member/member-signals.ts";
import { createEtcdSupervisor, type EtcdSupervisor } from "#store/etcd/member/supervisor.ts";
import { outlastStoreTrouble } from "#store/kv/store-trouble.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";
import type { OwnServer } from "../cluster/server-link.ts";
import { createNodeArchive } from "../files/node-archive.ts";
import { createQuorumMemo } from "../files/quorum-memo.ts";
import { Lifecycle, type StopFailure } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { keepRecordsSealed } from "./keep-records-sealed.ts";
import { createServerKeyring, keyFileIn } from "../secret/server-keyring.ts";
import { createConsensusReader } from "./consensus-reader.ts";
import { downloadPartsInto } from "./restored-images.ts";
import { type ServerStore, startServer } from "./start-server.ts";
import { type NodeStore, type ServerLifecycles, startStore } from "./start-store.ts";
import { takeLeadership, useOtherMembers } from "./start-store-relay.ts";
import { startTrust } from "./start-trust.ts";

export interface RunServerOptions {
  readonly link: ClusterLink;
  readonly images: ImageStore;
  /** Aborted when the node stops. */
  readonly stopping: AbortSignal;
  /** Has no effect once the node serves. */
  readonly cancelStart: AbortSignal;
  readonly onServing: () => void;
}

/** etcd has 5 s after SIGTERM before it is killed. */
const MEMBER_STOP_TIMEOUT_MS = 8_000;
const LOOK_AGAIN_MS = 1_000;

/**
 * Resolves when the node stops, after the parts have stopped.
 * @throws BlixardError why they did not start, or why the member has ended for good; CANCELLED
 * @throws AggregateError if they did not stop cleanly with the node
 */
export async function runServer(environment: StartEnvironment, options: RunServerOptions): Promise<void> {
  const { config, clock, telemetry, logger } = environment;
  const { link, stopping } = options;
  const member = new Lifecycle(clock);
  const clients = new Lifecycle(clock);
  const duties = new Lifecycle(clock);
  const memberEnded = new AbortController();
  const signal = AbortSignal.any([stopping, options.cancelStart, memberEnded.signal]);
  const supervisor = config.store.endpoints === undefined ? superviseMember(environment, memberEnded) : undefined;

  async function serve(): Promise<void> {
    if (supervisor !== undefined) {
      await supervisor.start(signal);
      member.started("etcd", () => supervisor.stop(), MEMBER_STOP_TIMEOUT_MS);
    }
    const onTrouble = async (error: BlixardError): Promise<void> => {
      logger.warn("the store is slow or does not answer; the node waits for it", {}, error);
      await duties.stop();
      await clients.stop();
    };
    const server = await outlastStoreTrouble({ clock, signal, limitMs: Number.POSITIVE_INFINITY, onTrouble }, () =>
      startParts(environment, { ...options, clients, duties }, supervisor, signal),
    );
    telemetry.tasks.run({ name: "server_role" }, () => link.setServer(server));
    options.onServing();
    await aborted(AbortSignal.any([stopping, memberEnded.signal]));
    // Without another server, the node has nothing better to work through, and its API shows why the store is down.
    while (!stopping.aborted && link.otherServers().length === 0) await pause(clock, LOOK_AGAIN_MS, stopping);
    if (stopping.aborted) return;
    logger.info("this node is no longer a server");
    throw memberEnded.signal.reason;
  }

  async function stop(): Promise<void> {
    const callsEnded = succeeds(unlessAborted(link.setServer(undefined), stopping));
    const failures = [...(await duties.stop())];
    // The removed member may have left it at 0, and an agent would never set it again.
    telemetry.metrics.bind(storeReachable, {}).remove();
    const stopClients = () => callsEnded.then(() => clients.stop());
    if (stopping.aborted) failures.push(...(await stopClients()));
    else telemetry.tasks.run({ name: "server_role" }, stopClients);
    failures.push(...(await member.stop()));
    if (stopping.aborted && failures.length > 0) throw describeFailures(failures);
  }

  try {
    await serve();
  } catch (error) {
    throw memberEnded.signal.aborted ? memberEnded.signal.reason : error;
  } finally {
    await stop();
  }
}

/** @param supervisor of this node's own member, which is ready; undefined for an external store */
async function startParts(
  environment: StartEnvironment,
  { link, images, ...lifecycles }: RunServerOptions & ServerLifecycles,
  supervisor: EtcdSupervisor | undefined,
  signal: AbortSignal,
): Promise<OwnServer> {
  const { config } = environment;
  const keyring = createServerKeyring(keyFileIn(config.node.dataDir), link);
  const nodeStore = await startStore(environment, supervisor, { ...lifecycles, keyring }, signal);
  signal.throwIfAborted();
  const trust = await startTrust(environment, nodeStore, link, lifecycles.duties);
  await useOtherMembers(environment, nodeStore, link, lifecycles.clients);
  lifecycles.duties.start("encryption of records", keepRecordsSealed(environment, nodeStore));
  const options = {
    link,
    images,
    trust,
    nodeStore: withMembers(environment, nodeStore, link),
    archive: createNodeArchive(environment),
    acmeIssuer: createWorkerIssuer(config.acme, { tools: environment.tools, runDir: environment.runDirectory }),
    messenger: createNetworkMessenger(environment.clock, process.env),
    quorumMemo: createQuorumMemo(config.node.dataDir),
    downloadParts: downloadPartsInto(join(config.node.dataDir, "images", "temporary")),
    listCatalog: () => loadImageCatalog(config.images.catalogFile),
  };
  return startServer(environment, options, lifecycles.duties);
}

function withMembers(
  { nodeId, clock, runDirectory }: StartEnvironment,
  nodeStore: NodeStore,
  { peers }: ClusterLink,
): ServerStore {
  const { cache, consensus } = nodeStore;
  const member = { ...nodeStore, nodeId, peers, directory: join(runDirectory, "store") };
  return {
    ...nodeStore,
    members: createConsensusReader({ ...nodeStore, nodeId, view: () => cache.snapshot(), clock }),
    own: consensus && { consensus, takeLeadership: (fromNodeId, signal) => takeLeadership(member, fromNodeId, signal) },
  };
}

/** @param ended aborted with the reason when the member will not run again */
function superviseMember(environment: StartEnvironment, ended: AbortController): EtcdSupervisor {
  const { config, runDirectory, telemetry, nodeId, peerListener: peers } = environment;
  const reportExit = createMemberExitReporter(telemetry, nodeId);
  return createEtcdSupervisor({
    ...environment,
    etcdPath: findTool(config.store.etcdBinary, environment.tools),
    dataDir: config.node.dataDir,
    runDir: runDirectory,
    ...(peers === undefined ? {} : { peers }),
    onExit(exit) {
      reportExit(exit);
      if (!exit.restarting) ended.abort(exit.error);
    },
  });
}

async function aborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, "abort");
}

function describeFailures(failures: readonly StopFailure[]): AggregateError {
  const errors = failures.map(({ error }) => error);
  return new AggregateError(errors, failures.map(({ part, error }) => `${part}: ${String(error)}`).join("; "));
}
