/** Creates and checks the data directory. `node.json` permanently connects it to one node of one cluster. */
import { randomUUID, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { chmod, open, readFile, statfs } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { NODE_FILE } from "#config/paths.ts";
import { makeDirectories } from "#config/make-directories.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessMissing } from "#base/system-error.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { readIdentity } from "#process/identity.ts";
import { acquireLock, type DirectoryLock } from "#process/lock-file.ts";
import { toStorageError } from "#process/storage-error.ts";
import { readSpiffeId } from "#trust/spiffe-id.ts";
import { readTrustMaterial } from "#trust/trust-material.ts";
import { generateNodeId } from "./node-id.ts";
import { ownTrustFiles } from "./tls-files.ts";

export interface NodeIdentity {
  readonly nodeId: string;
  /** UUID of the cluster that the node created or joined. */
  readonly clusterId: string;
}

const identitySchema = z.object({ nodeId: z.string(), clusterId: z.guid().check(z.lowercase()) });

/** A node cannot work reliably with less. etcd alone allocates 64 MB for its log. */
const MINIMUM_FREE_BYTES = 192 * 1024 * 1024;

/**
 * Creates the directory with mode 0711: an unprivileged hypervisor can traverse it, but nobody else can list it.
 * @throws BlixardError DATA_DIRECTORY_UNUSABLE, DISK_FULL
 */
export async function ensureDataDirectory(directory: string): Promise<void> {
  try {
    makeDirectories(directory);
    await chmod(directory, 0o711);
    const probe = await open(join(directory, ".write-probe"), "w", 0o600);
    await probe.close();
  } catch (error) {
    throw toStorageError(error, directory);
  }
  const { bavail, bsize } = await statfs(directory);
  if (bavail * bsize < MINIMUM_FREE_BYTES) {
    throw new BlixardError(
      "DISK_FULL",
      `the file system of ${directory} has ${Math.floor((bavail * bsize) / 1024 ** 2)} MiB left; a node needs at least ${MINIMUM_FREE_BYTES / 1024 ** 2} MiB`,
      { hint: "Free some space, or set node.data_dir to a directory on another file system." },
    );
  }
}

/** @param description of this process, for others that want the directory. @throws BlixardError DATA_DIRECTORY_LOCKED */
export function lockDataDirectory(directory: string, description: string): Promise<DirectoryLock> {
  const identity = readIdentity(process.pid);
  if (identity === undefined) throw new BlixardError("INTERNAL", "this process has no entry in /proc");
  return acquireLock({ lockDir: join(directory, "lock"), identity, description });
}

/**
 * Returns the directory's owner, and stores it if the directory is new.
 * @param configuredId undefined: not configured. The node then keeps the name from its first start
 * @param newClusterId returns the cluster's ID if the directory is new
 * @throws BlixardError DATA_DIRECTORY_CORRUPT, CONFIG_INVALID if the configured name differs
 */
export async function ensureNodeIdentity(
  directory: string,
  configuredId: string | undefined,
  newClusterId: (nodeId: string) => Promise<string> = async () => randomUUID(),
): Promise<NodeIdentity> {
  const path = join(directory, NODE_FILE);
  const text = await unlessMissing(readFile(path, "utf8")).catch((error: unknown) => {
    throw toStorageError(error, directory);
  });
  const save = async (identity: NodeIdentity): Promise<NodeIdentity> => {
    await replaceDurableFile(path, `${JSON.stringify({ schemaVersion: 1, ...identity }, null, 2)}\n`);
    return identity;
  };
  // The store and the addresses of the cluster's servers are both written after `node.json`.
  const belongsToCluster = ["etcd/member.json", "servers.json"].some((file) => existsSync(join(directory, file)));
  if (text === undefined && !belongsToCluster) {
    const nodeId = configuredId ?? generateNodeId(hostname());
    return save({ nodeId, clusterId: await newClusterId(nodeId) });
  }
  const known = parseIdentity(text ?? "", directory);
  const identity = known ?? (await readCertifiedIdentity(directory));
  if (identity === undefined) {
    throw new BlixardError("DATA_DIRECTORY_CORRUPT", `${path} is ${text === undefined ? "missing" : "damaged"}`, {
      hint: "Restore only this file from a backup; it contains the IDs of the node and the cluster. Do not change other files.",
    });
  }
  if (configuredId !== undefined && identity.nodeId !== configuredId) {
    const message = `${directory} belongs to node "${identity.nodeId}", not to "${configuredId}"`;
    throw new BlixardError("CONFIG_INVALID", message, {
      hint: `Set node.id = "${identity.nodeId}" or remove the setting, or use another data directory for this node.`,
    });
  }
  return known ?? save(identity);
}

/** The node's certificate contains the same IDs. */
async function readCertifiedIdentity(directory: string): Promise<NodeIdentity | undefined> {
  try {
    const trust = await readTrustMaterial(ownTrustFiles(directory, "node"));
    const name = trust === undefined ? undefined : readSpiffeId(new X509Certificate(trust.certificatePem));
    return name?.identity.kind === "node" ? { nodeId: name.identity.nodeId, clusterId: name.clusterId } : undefined;
  } catch {
    // It is damaged too.
    return undefined;
  }
}

/** @throws BlixardError VERSION_UNSUPPORTED */
function parseIdentity(text: string, directory: string): NodeIdentity | undefined {
  const schemaVersion = matchJson(z.object({ schemaVersion: z.number() }), text)?.schemaVersion ?? 0;
  if (schemaVersion > 1) {
    throw new BlixardError("VERSION_UNSUPPORTED", `a newer release of Blixard has written ${directory}`, {
      hint: "Use that release. Nothing was changed, and no disk was touched.",
    });
  }
  return schemaVersion === 1 ? matchJson(identitySchema, text) : undefined;
}
