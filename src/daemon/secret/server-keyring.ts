/** Where a server keeps the cluster's key, and how it gets it from other servers. */
import { mkdir, readFile, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { unlessMissing } from "#base/system-error.ts";
import { succeeds } from "#base/waiting.ts";
import { replaceLinkedFile } from "#process/durable-file.ts";
import { toStorageError } from "#process/storage-error.ts";
import { createKeyring, formatKeys, type KeyFile, type Keyring, parseKeys } from "#store/secret/keyring.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";

type Link = Pick<ClusterLink, "toServers" | "otherServers" | "loadCertificate">;

export interface OwnKeyFile extends KeyFile {
  readonly path: string;
}

const FETCH_TIMEOUT_MS = 3_000;

export function keyFileIn(dataDir: string): OwnKeyFile {
  const path = join(dataDir, "trust", "cluster.key");
  const fail = (error: unknown): never => {
    throw toStorageError(error);
  };
  return {
    path,
    read: async () => new Secret((await unlessMissing(readFile(path, "utf8")).catch(fail)) ?? ""),
    async write(text) {
      await mkdir(dirname(path), { recursive: true, mode: 0o700 }).catch(fail);
      await replaceLinkedFile(path, text.reveal());
    },
  };
}

export function createServerKeyring(file: OwnKeyFile, link: Link): Keyring {
  return createKeyring({
    file,
    askOthers: () => askServers(link, link.otherServers()),
    keyMissing(keyId) {
      // A server that waits for its store keeps its member running. The others may need its vote before they can answer.
      const code = link.otherServers().length > 0 ? "STORE_UNAVAILABLE" : "CLUSTER_KEY_MISSING";
      return new BlixardError(code, `the cluster's key ${keyId} is not in ${file.path}, and no server has given it`, {
        hint: "Put the file of `blixard cluster key save` there, or copy it from another server. If it is lost, stop the node, and run `blixard cluster recover --without-key`.",
      });
    },
  });
}

/**
 * A node gets the key before its member can vote, because every voter may become the last server.
 * @throws BlixardError NODE_UNREACHABLE
 */
export async function fetchKeyFile(dataDir: string, link: Link, servers: readonly string[]): Promise<void> {
  const file = keyFileIn(dataDir);
  for await (const text of askServers(link, servers))
    return file.write(formatKeys(new Map([...parseKeys(await file.read()), ...parseKeys(text)])));
  throw new BlixardError("NODE_UNREACHABLE", "no server has given this node the cluster's key");
}

export function forgetKeyFile(dataDir: string): Promise<void> {
  return rm(keyFileIn(dataDir).path, { force: true });
}

async function* askServers(link: Link, servers: readonly string[]): AsyncGenerator<Secret> {
  // A server that starts checks its certificate only after it has opened the store.
  if (servers.length === 0 || !(await succeeds(link.loadCertificate()))) return;
  for (const address of new Set(servers)) {
    const asking = link.toServers
      .client(MembershipService, address)
      .fetchClusterKey({}, { timeoutMs: FETCH_TIMEOUT_MS });
    if (await succeeds(asking)) yield new Secret((await asking).keyFile);
  }
}
