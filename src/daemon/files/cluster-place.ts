/**
 * The role of this node in its cluster, as stored in the data directory:
 *
 *   server   it has a member of the consensus, and with it everything the cluster knows
 *   joining  it has a member that has never served: the cluster may not have given it a vote yet
 *   agent    it runs guests, and asks the servers that it knows for all else
 *
 * The first node of a cluster is a server. A node that joins is an agent until the cluster gives it a consensus member,
 * and again after the cluster has removed the member.
 */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import type { Config } from "#config/config.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessMissing } from "#base/system-error.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { readMembership, retireMember } from "#store/etcd/member/membership.ts";
import { parseServerAddress } from "#base/url-parts.ts";

export interface ClusterPlace {
  readonly kind: "server" | "joining" | "agent";
  /** Known servers, as `host:port`. At least one, unless this node is a server. */
  readonly servers: readonly string[];
}

/** Also moves the data of a removed member aside. @throws BlixardError DATA_DIRECTORY_CORRUPT, DATA_DIRECTORY_UNUSABLE */
export async function readClusterPlace({ node, store }: Config, nowMs: number): Promise<ClusterPlace> {
  const servers = await readServers(node.dataDir);
  if (store.endpoints !== undefined) return { kind: "server", servers };
  const membership = await readMembership(node.dataDir);
  if (membership === "removed" && servers.length > 0) await retireMember(node.dataDir, nowMs);
  if (servers.length === 0 || membership === "member") return { kind: "server", servers };
  return { kind: membership === "joining" ? "joining" : "agent", servers };
}

const addressSchema = z.string().check(z.refine((text) => parseServerAddress(text) !== undefined));
const serversSchema = z.object({ servers: z.array(addressSchema) });

const fileIn = (dataDir: string): string => join(dataDir, "servers.json");

/** Stores the addresses of the servers for the next start. @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export async function writeServers(dataDir: string, servers: readonly string[]): Promise<void> {
  await replaceDurableFile(fileIn(dataDir), `${JSON.stringify({ schemaVersion: 1, servers }, null, 2)}\n`);
}

/**
 * A node that was off while all servers got new addresses finds them again by the address of a new invitation. Nodes
 * still recognize servers by their certificates. @throws BlixardError like `writeServers` and `readServers`
 */
export async function learnServer(dataDir: string, invitation: string): Promise<void> {
  const servers = await readServers(dataDir);
  const address = invitation.slice(invitation.lastIndexOf("@") + 1);
  const isOnlyServer = servers.length === 0 && (await readMembership(dataDir)) !== "removed";
  if (isOnlyServer || servers.includes(address) || parseServerAddress(address) === undefined) return;
  await writeServers(dataDir, [address, ...servers]);
}

export const JOINED_FILE = "joined-at";

/** `host:port` of the server at which this node joined. Undefined if it founded its cluster. */
export async function readJoinAddress(dataDir: string): Promise<string | undefined> {
  const path = join(dataDir, JOINED_FILE);
  return existsSync(path) ? (await readFile(path, "utf8")).trim() : undefined;
}

/** Returns whether the cluster has ever had another node. That may be an agent, which `readServers` does not list. */
export function hasHadOtherNodes(dataDir: string): boolean {
  return existsSync(fileIn(dataDir));
}

/** Empty if the cluster has no other server. @throws BlixardError DATA_DIRECTORY_CORRUPT */
export async function readServers(dataDir: string): Promise<readonly string[]> {
  const text = await unlessMissing(readFile(fileIn(dataDir), "utf8"));
  if (text === undefined) return [];
  const servers = matchJson(serversSchema, text)?.servers;
  if (servers !== undefined) return servers;
  throw new BlixardError("DATA_DIRECTORY_CORRUPT", `${fileIn(dataDir)} does not list servers`, {
    hint: 'Write {"schemaVersion": 1, "servers": ["HOST:PORT"]} with the address of a server of the cluster.',
  });
}
