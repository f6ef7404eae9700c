/**
 * `blixard node join`: prepares the data directory of a stopped node, so that its next start is in another cluster.
 *
 * A node that a package has installed has already founded a cluster of its own. It may leave that cluster if it has
 * always been the only node and has no VMs. The node first joins in a subfolder, so nothing changes if the token is refused. After
 * a crash, the same command continues with the certificate in that subfolder.
 */
import { existsSync } from "node:fs";
import { mkdir, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { PROBE_FILE_NAME } from "#disks/qemu/probe-drive.ts";
import { BlixardError } from "#base/errors.ts";
import type { Config } from "#config/config.ts";
import { toStorageError } from "#process/storage-error.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { bindWhereClusterReaches } from "./addresses/reachable-bind.ts";
import { joinAgain, joinByInvitation, requireOwnCluster } from "./cluster/join-by-invitation.ts";
import { hasHadOtherNodes, JOINED_FILE, learnServer, readServers } from "./files/cluster-place.ts";
import { ensureDataDirectory, ensureNodeIdentity, lockDataDirectory } from "./files/data-directory.ts";

export interface JoinOptions {
  readonly config: Config;
  /** `TOKEN@HOST:PORT` */
  readonly invitation: string;
  readonly version: string;
  /** The configuration does not set the API's address. */
  readonly choosesBind: boolean;
}

export interface JoinedNode {
  readonly nodeId: string;
  /** New path of the data of the node's own cluster. Undefined if there was none. */
  readonly oldDataPath: string | undefined;
}

/**
 * A node that already belongs to the token's cluster learns the server's address, and gets a new certificate if it
 * needs one.
 * @throws BlixardError DATA_DIRECTORY_LOCKED if the node runs; DATA_DIRECTORY_UNUSABLE if it has VMs, or is the only
 * server of other nodes; like `joinByInvitation`
 */
export async function joinWhileStopped({ invitation, version, ...options }: JoinOptions): Promise<JoinedNode> {
  const config = options.choosesBind ? await bindWhereClusterReaches(options.config, invitation) : options.config;
  const { dataDir, id } = config.node;
  const clock = createSystemClock({ keepsAlive: true });
  await ensureDataDirectory(dataDir);
  await using _lock = await lockDataDirectory(dataDir, "node join");
  if ((await readServers(dataDir)).length > 0) {
    const identity = await ensureNodeIdentity(dataDir, id);
    await requireOwnCluster(config, invitation, identity.clusterId);
    await joinAgain(config, { ...identity, invitation, version }, clock);
    await learnServer(dataDir, invitation);
    return { nodeId: identity.nodeId, oldDataPath: undefined };
  }
  refuseOnlyServer(dataDir);
  await refuseVms(dataDir);
  const newDir = join(dataDir, "joining");
  await ensureDataDirectory(newDir);
  const newConfig = { ...config, node: { ...config.node, dataDir: newDir } };
  const { nodeId } = await ensureNodeIdentity(newDir, id, (name) =>
    joinByInvitation(newConfig, { invitation, nodeId: name, version }, clock),
  );
  return { nodeId, oldDataPath: await replaceClusterFiles(dataDir, newDir) };
}

function refuseOnlyServer(dataDir: string): void {
  if (!hasHadOtherNodes(dataDir)) return;
  const message = `the node in ${dataDir} is the only server of a cluster that other nodes have joined`;
  throw new BlixardError("DATA_DIRECTORY_UNUSABLE", message, {
    hint: "They would lose their cluster. To join another one anyway, set node.data_dir to an empty directory.",
  });
}

async function refuseVms(dataDir: string): Promise<void> {
  const vmsDir = join(dataDir, "vms");
  const names = existsSync(vmsDir) ? await readdir(vmsDir) : [];
  if (names.every((name) => name === "lost+found" || name === PROBE_FILE_NAME)) return;
  throw new BlixardError("DATA_DIRECTORY_UNUSABLE", `the node in ${dataDir} has VMs, which no other cluster knows`, {
    hint: "Let the other machines join this node instead, or set node.data_dir to an empty directory.",
  });
}

/** Resolves with the folder of the old files, if there were any. */
async function replaceClusterFiles(dataDir: string, newDir: string): Promise<string | undefined> {
  const oldDir = join(dataDir, "before-join");
  const existingIn = (directory: string, names: readonly string[]): string[] =>
    names.filter((name) => existsSync(join(directory, name)));
  try {
    for (const name of existingIn(dataDir, ["etcd", "images", "node.json", ...existingIn(newDir, ["trust"])])) {
      await mkdir(oldDir, { recursive: true, mode: 0o700 });
      await rename(join(dataDir, name), join(oldDir, name));
    }
    // With servers.json, the change is complete: the certificate has the same IDs as node.json.
    for (const name of existingIn(newDir, ["trust", JOINED_FILE, "servers.json", "node.json"]))
      await rename(join(newDir, name), join(dataDir, name));
    await rm(newDir, { recursive: true });
  } catch (error) {
    throw toStorageError(error, dataDir);
  }
  return existsSync(oldDir) ? oldDir : undefined;
}
