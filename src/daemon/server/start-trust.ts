/**
 * Certificates of a server: checked or created when it starts, and renewed automatically.
 *
 *   <data>/trust/node.pem, node-authorities.pem   the API port
 *   <data>/trust/peer.pem, peer-authorities.pem   traffic between etcd members
 */
import { randomUUID, X509Certificate } from "node:crypto";
import { join } from "node:path";
import { type Access, createAccess } from "#control/access/access.ts";
import { createCertificateIssuer, issuerFingerprintOf } from "#control/access/certificate-issuer.ts";
import { createMembership, type Membership } from "#control/cluster/membership.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { type IssuedCertificate, requestCertificate } from "#trust/certificate-keeper.ts";
import { bundleAuthorities } from "#trust/authority-rotation.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import { identifyPeer } from "#trust/identify-peer.ts";
import {
  readIntactTrustMaterial,
  trustFilesIn,
  type TrustMaterial,
  writeTrustMaterial,
} from "#trust/trust-material.ts";
import { ownAddresses } from "../addresses/advertised-address.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";
import { createKeeper } from "../cluster/keep-certificate.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { NodeEnvironment } from "../node-environment.ts";
import { forgetCertificates } from "../telemetry/certificate-expirations.ts";

export interface ServerTrust {
  readonly access: Access;
  readonly membership: Membership;
  /** Issues this node's certificate for the API port. */
  readonly renewCertificate: Renew;
}

type Renew = (requestPem: string, signal?: AbortSignal) => Promise<IssuedCertificate>;

const STOP_TIMEOUT_MS = 2_000;

interface TrustParts {
  readonly store: KeyValueStore;
  readonly cache: WatchCache;
}

export async function startTrust(
  environment: NodeEnvironment & { readonly telemetry: Telemetry },
  { store, cache }: TrustParts,
  link: Pick<ClusterLink, "certificate" | "setCertificate">,
  lifecycle: Lifecycle,
): Promise<ServerTrust> {
  const { clock, config } = environment;
  const { clusterId, nodeId } = environment.identity;
  const repository = createAccessRepository(store);
  const isAlone = (): boolean => {
    const { users, nodeKeys } = cache.snapshot();
    return nodeKeys.keys().every((id) => id === nodeId) && users.values().every(({ keys }) => keys.length === 0);
  };
  const issuer = createCertificateIssuer({ repository, clusterId, clock, isAlone });
  const membership = createMembership({ repository, issuer, clock, view: () => cache.snapshot() });
  const node = { nodeId, addresses: await ownAddresses(config) };

  const authorities = await issuer.authorities();

  /**
   * Whether a certificate from an earlier start is still valid. The store may have been replaced or restored, and the
   * machine may have another address since. There may also be new authorities.
   */
  const isOwn = (name: "node" | "peer", { certificatePem, authoritiesPem: trusted }: TrustMaterial): boolean => {
    const certificate = new X509Certificate(certificatePem);
    if (node.addresses.slice(0, 1).some((address) => certificate.checkIP(address) === undefined)) return false;
    const authoritiesPem = bundleAuthorities(authorities[`${name}s`]);
    if (trusted !== authoritiesPem) return false;
    try {
      const identity = identifyPeer(certificate, { clusterId, authoritiesPem, nowMs: clock.now() });
      if (identity.kind !== "node" || identity.nodeId !== nodeId) return false;
    } catch {
      return false;
    }
    const keys = cache.snapshot().nodeKeys.get(nodeId)?.keys ?? [];
    return name === "peer" || keys.some(({ fingerprint }) => fingerprint === fingerprintOf(certificate.publicKey));
  };

  async function ensure(name: "node" | "peer", renew: Renew): Promise<TrustMaterial> {
    const files = trustFilesIn(join(config.node.dataDir, "trust"), name);
    const stored = await readIntactTrustMaterial(files);
    if (stored !== undefined && isOwn(name, stored)) return stored;
    const material = await requestCertificate(renew);
    await writeTrustMaterial(files, material);
    return material;
  }

  const renewCertificate: Renew = (requestPem, signal) =>
    membership.certifyOwnNode({ ...node, requestPem }, { signal });
  await link.setCertificate(await ensure("node", renewCertificate));
  const renew: Renew = async (requestPem, signal) =>
    issuer.forPeer(await issuer.readRequest(requestPem, "node"), node, { signal });
  const keeper = createKeeper(environment, { name: "peer", material: await ensure("peer", renew), renew });
  const stop = async (): Promise<void> => {
    await keeper.stop();
    forgetCertificates(environment.telemetry.metrics, "peer");
  };
  lifecycle.started({ name: "peer certificate", stop, stopTimeoutMs: STOP_TIMEOUT_MS });
  keeper.start();
  const access = createAccess({
    repository,
    issuer,
    cache,
    clock,
    newOperationId: randomUUID,
    authorityFingerprint: () => issuerFingerprintOf(link.certificate().certificatePem),
  });
  return { access, membership, renewCertificate };
}
