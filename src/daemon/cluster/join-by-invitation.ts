/**
 * Exchanges a token for a certificate and the addresses of the servers: at the first start of a node that joins a
 * cluster, and when its certificate has expired, was lost, or is no longer accepted.
 */
import { X509Certificate } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Config } from "#config/config.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { atMost } from "#base/waiting.ts";
import { expireTimeOf } from "#trust/certificate-renewer.ts";
import { isRefused, joinCluster, type JoinOptions } from "#peer/join-cluster.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { giveUpMember } from "#store/etcd/member/membership.ts";
import { outlastStoreTrouble } from "#store/kv/store-trouble.ts";
import { isIssuedBy, splitCertificates } from "#trust/identify-peer.ts";
import { parseInvitation } from "#trust/invitation.ts";
import { recogniseCluster } from "#trust/recognise-cluster.ts";
import {
  ensureRequestedKey,
  readIntactTrustMaterial,
  type TrustMaterial,
  writeTrustMaterial,
} from "#trust/trust-material.ts";
import { translateRpcErrors } from "#wire/rpc-error.ts";
import { JOINED_FILE, readServers, writeServers } from "../files/cluster-place.ts";
import { ownAddresses } from "../addresses/advertised-address.ts";
import { ownTrustFiles } from "../files/tls-files.ts";

export interface JoinRequest extends Pick<JoinOptions, "invitation" | "nodeId" | "version"> {
  /** The cluster that the node belongs to. Undefined: none. */
  readonly clusterId?: string;
}

/** The node starts soon, also if the server that created an old token is gone. */
const ANSWER_TIMEOUT_MS = 3_000;
/** Nodes often join at the same time, and the first server's member restarts when it gets its first peer. */
const STORE_PATIENCE_MS = 30_000;

/**
 * Resolves with the cluster's ID. After an error, it can be repeated with the same token.
 * @throws BlixardError TOKEN_INVALID, NODE_ID_TAKEN, VERSION_UNSUPPORTED, CERTIFICATE_INVALID, NODE_UNREACHABLE
 */
export async function joinByInvitation(
  config: Config,
  { invitation, nodeId, version, clusterId }: JoinRequest,
  clock: Clock,
): Promise<string> {
  const { dataDir } = config.node;
  const { address } = parseInvitation(invitation);
  const files = ownTrustFiles(dataDir, "node");
  const addresses = await ownAddresses(config);
  const key = await ensureRequestedKey(files);
  const request = { invitation, nodeId, version, addresses, key, now: () => clock.now() };
  const joined = await outlastStoreTrouble({ clock, limitMs: STORE_PATIENCE_MS }, () =>
    translateRpcErrors(() => joinCluster(request)),
  );
  if (clusterId !== undefined && clusterId !== joined.clusterId) throw forAnotherCluster(dataDir);
  // Its member would wait for peers of the old authority, and a thief with that key could give it any records.
  if (hasMissedReplacement(await readIntactTrustMaterial(files), joined)) await giveUpMember(dataDir);
  await writeTrustMaterial(files, joined);
  await replaceDurableFile(join(dataDir, JOINED_FILE), `${formatSocketAddress(address)}\n`);
  await writeServers(dataDir, [...new Set([formatSocketAddress(address), ...joined.servers])]);
  await rm(files.requestedKeyFile, { force: true });
  return joined.clusterId;
}

/**
 * Gets another certificate for a node of a cluster, unless the cluster accepts the one that it has. @throws BlixardError
 * like `joinByInvitation`
 */
export async function joinAgain(config: Config, request: Required<JoinRequest>, clock: Clock): Promise<void> {
  const { dataDir } = config.node;
  // Without other servers, this node signs its certificate itself.
  if ((await readServers(dataDir)).length === 0) return;
  const material = await readIntactTrustMaterial(ownTrustFiles(dataDir, "node"));
  if (material !== undefined && clock.now() < expireTimeOf(material)) {
    const refused = isRefused({ ...request, material, now: () => clock.now() });
    if ((await atMost(clock, ANSWER_TIMEOUT_MS, refused)) !== true) return;
  }
  await joinByInvitation(config, request, clock);
}

/** Does not use the token up. @throws BlixardError TOKEN_INVALID, CERTIFICATE_INVALID, NODE_UNREACHABLE */
export async function requireOwnCluster({ node }: Config, invitation: string, clusterId: string): Promise<void> {
  const cluster = await recogniseCluster(parseInvitation(invitation));
  if (cluster.clusterId !== clusterId) throw forAnotherCluster(node.dataDir);
}

/** False if the node was off for months, or has lost its certificate. @throws BlixardError DATA_DIRECTORY_UNUSABLE */
export async function hasValidCertificate({ node }: Config, clock: Clock): Promise<boolean> {
  const material = await readIntactTrustMaterial(ownTrustFiles(node.dataDir, "node"));
  return material !== undefined && clock.now() < expireTimeOf(material);
}

function hasMissedReplacement(earlier: TrustMaterial | undefined, { authoritiesPem }: TrustMaterial): boolean {
  if (earlier === undefined) return false;
  const certificate = new X509Certificate(earlier.certificatePem);
  return !splitCertificates(authoritiesPem).some((authority) => isIssuedBy(certificate, authority));
}

function forAnotherCluster(dataDir: string): BlixardError {
  return new BlixardError("TOKEN_INVALID", `the token is for another cluster than the node in ${dataDir}`, {
    hint: "Create a token in the node's own cluster, or use an empty data directory to join the other one.",
  });
}
