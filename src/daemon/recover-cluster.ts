/** `blixard cluster recover`: a cluster without a quorum restarts with only this node, which must be stopped. */
import { createReadStream } from "node:fs";
import { join } from "node:path";
import type { Config } from "#config/config.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import { findCacheDir } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { recoverMember } from "#store/etcd/member/recover-member.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { readCluster } from "#store/repositories/cluster-repository.ts";
import { createPlacementRepository } from "#store/repositories/placement-repository.ts";
import { checkSnapshot, readSnapshot, restoreSnapshot, type SnapshotSummary } from "#store/snapshot-file.ts";
import type { Logger } from "#telemetry/port.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import { readIntactTrustMaterial } from "#trust/trust-material.ts";
import { type Loss, noLoss } from "#store/secret/change-key.ts";
import { ensureAppArmorProfile } from "./apparmor-profile.ts";
import { readServers } from "./files/cluster-place.ts";
import { ensureDataDirectory, ensureNodeIdentity, lockDataDirectory } from "./files/data-directory.ts";
import { ownTrustFiles } from "./files/tls-files.ts";
import { ensureRunDirectory } from "./guardian-program.ts";
import { isNodeAt } from "./cluster/refuse-copy.ts";
import { type KeyChoice, prepareKeyRecovery } from "./secret/recover-key.ts";
import { connectExternalStore } from "./server/start-store.ts";

export interface RecoverClusterOptions extends KeyChoice {
  readonly config: Config;
  /** Undefined: uses this node's own data, ignoring the other members. */
  readonly snapshotFile: string | undefined;
  readonly signal: AbortSignal;
  /** Called with the progress. */
  readonly onMessage: (message: string) => void;
}

export interface RecoveredCluster {
  readonly name: string;
  readonly vmCount: number;
  readonly loss: Loss;
  /** New path of the old data. Undefined if there was none. */
  readonly oldDataPath: string | undefined;
}

/** Checks a snapshot and the keys for it, and changes nothing. @throws BlixardError SNAPSHOT_INVALID, CLUSTER_KEY_MISSING */
export async function planRestore({ node }: Config, snapshotFile: string, choice: KeyChoice) {
  const summary = await inspectSnapshot(snapshotFile);
  const keys = await prepareKeyRecovery(node.dataDir, choice);
  return { ...summary, loss: await keys.check(readSnapshot(createReadStream(snapshotFile))) };
}

/** Validates the whole file. @throws BlixardError SNAPSHOT_INVALID */
async function inspectSnapshot(path: string): Promise<SnapshotSummary> {
  try {
    return await checkSnapshot(createReadStream(path));
  } catch (cause) {
    if (cause instanceof BlixardError) throw cause;
    throw new BlixardError("SNAPSHOT_INVALID", `${path} cannot be read`, {
      cause,
      hint: "Check the path and its permissions.",
    });
  }
}

/** @throws BlixardError DATA_DIRECTORY_LOCKED if the node runs; SNAPSHOT_INVALID, …; then nothing was changed */
export async function recoverCluster(options: RecoverClusterOptions): Promise<RecoveredCluster> {
  const { config, snapshotFile, signal } = options;
  const { dataDir, id } = config.node;
  const isExternal = config.store.endpoints !== undefined;
  if (isExternal && (snapshotFile !== undefined || !options.withoutKey)) {
    throw new BlixardError("CONFIG_INVALID", "the cluster's state is in an etcd that Blixard does not run", {
      hint: "Use etcd's own tools to recover it.",
    });
  }
  const snapshot = snapshotFile === undefined ? undefined : await inspectSnapshot(snapshotFile);
  const keys = await prepareKeyRecovery(dataDir, options);
  await ensureDataDirectory(dataDir);
  await using _lock = await lockDataDirectory(dataDir, "cluster recover");
  if (snapshot !== undefined) await checkIdentity(dataDir, id, snapshot);
  if (snapshotFile !== undefined) await keys.check(readSnapshot(createReadStream(snapshotFile)));
  let recovered = { name: "", vmCount: 0, loss: noLoss };
  const clock = createSystemClock({ keepsAlive: true });
  if (isExternal) {
    const store = await connectExternalStore(config, clock);
    await using _closing = { [Symbol.asyncDispose]: () => store.close() };
    return { ...(await describeStore(store)), loss: await keys.complete(store), oldDataPath: undefined };
  }
  const profileProblem = await ensureAppArmorProfile();
  if (profileProblem !== undefined) options.onMessage(messageWithHint(profileProblem));
  const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };
  const oldDataPath = await recoverMember({
    etcdPath: findTool(config.store.etcdBinary, tools),
    tools,
    dataDir,
    runDir: ensureRunDirectory(config),
    clock,
    random: Math.random,
    logger: loggerFor(options.onMessage),
    signal,
    onNewMember: () => refuseSecondCluster(options, snapshot?.clusterId ?? "", clock),
    fill: snapshotFile === undefined ? undefined : (store) => restoreSnapshot(store, createReadStream(snapshotFile)),
    inspect: async (store) => {
      recovered = { ...(await describeStore(store)), loss: await keys.complete(store) };
      await createPlacementRepository(keys.open(store)).distrustAll({
        reason: "the cluster was recovered",
        timeMs: clock.now(),
      });
    },
  });
  return { ...recovered, oldDataPath };
}

/**
 * The other members do not notice a new one, and continue if they are a majority. The two clusters would then run the
 * same VMs.
 */
async function refuseSecondCluster(
  { config, onMessage }: RecoverClusterOptions,
  clusterId: string,
  clock: Clock,
): Promise<void> {
  const { dataDir } = config.node;
  const material = await readIntactTrustMaterial(ownTrustFiles(dataDir, "node"));
  if (material === undefined) return;
  const servers = await readServers(dataDir);
  for (const server of servers) {
    const address = parseServerAddress(server);
    if (address === undefined || !(await isNodeAt(address, material, { clusterId }, clock))) continue;
    throw new BlixardError(
      "DATA_DIRECTORY_UNUSABLE",
      `this node has no usable data of its own, and ${server} of the same cluster runs`,
      {
        hint: `If the cluster works, move ${join(dataDir, "etcd")} away and start this node: it gets the data from the others. To go back to the snapshot, restore it on one of the others.`,
      },
    );
  }
  if (servers.length > 0) {
    const others = `other servers (${servers.join(", ")})`;
    onMessage(
      `before you start ${others}, move the folder etcd of their data directories away: it has the old cluster`,
    );
  }
}

async function checkIdentity(dataDir: string, nodeId: string | undefined, snapshot: SnapshotSummary): Promise<void> {
  const { clusterId } = await ensureNodeIdentity(dataDir, nodeId, async () => snapshot.clusterId);
  if (clusterId === snapshot.clusterId) return;
  throw new BlixardError(
    "CONFIG_INVALID",
    `${dataDir} belongs to cluster ${clusterId}, the snapshot to ${snapshot.clusterId}`,
    { hint: "Restore it on a node of its own cluster, or into an empty data directory." },
  );
}

async function describeStore(store: KeyValueStore): Promise<{ readonly name: string; readonly vmCount: number }> {
  const cluster = await readCluster(store);
  if (cluster === undefined) {
    throw new BlixardError("DATA_DIRECTORY_CORRUPT", "the recovered store contains no cluster", {
      hint: "Run the recovery on another server, or restore a snapshot.",
    });
  }
  const { entries } = await store.range(kindPrefix("vms"));
  return { name: cluster.name, vmCount: entries.length };
}

function loggerFor(say: (message: string) => void): Logger {
  const nothing = (): void => undefined;
  return { debug: nothing, info: say, warn: say, error: say, event: nothing };
}
