/**
 * Certificates of a server: created at its first start, renewed automatically, and used to identify callers.
 *
 *   <data>/trust/node.pem, node-authorities.pem   the API port
 *   <data>/trust/peer.pem, peer-authorities.pem   traffic between etcd members
 */
import { randomUUID, X509Certificate } from "node:crypto";
import { join } from "node:path";
import type { ApiTlsOptions } from "#api/api-server.ts";
import type { Config } from "#config/config.ts";
import { type Access, createAccess } from "#control/access/access.ts";
import { createCertificateIssuer, issuerFingerprintOf } from "#control/access/certificate-issuer.ts";
import { createCertificatePrincipal } from "#control/access/certificate-principal.ts";
import { createMembership, type Membership } from "#control/cluster/membership.ts";
import { createAccessRepository } from "#store/repositories/access-repository.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { type CertificateKeeper, type IssuedCertificate, requestCertificate } from "#trust/certificate-keeper.ts";
import { bundleAuthorities } from "#trust/authority-rotation.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import { identifyPeer } from "#trust/identify-peer.ts";
import {
  readIntactTrustMaterial,
  trustFilesIn,
  type TrustMaterial,
  writeTrustMaterial,
} from "#trust/trust-material.ts";
import { planCertifiedAddresses, readMachineAddresses } from "./telemetry/advertised-address.ts";
import { followAccess } from "./follow-access.ts";
import { startFollower } from "./start-follower.ts";
import { keepCertificate } from "./keep-certificate.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { NodeEnvironment } from "./node-environment.ts";

export interface NodeTrust {
  readonly access: Access;
  readonly membership: Membership;
  readonly tls: ApiTlsOptions;
  /** Calls back when users, roles or keys of nodes change. */
  onAccessChanged(listener: () => void): void;
}

interface TrustParts {
  readonly store: KeyValueStore;
  readonly cache: WatchCache;
}

export async function startTrust(
  environment: NodeEnvironment & { readonly telemetry: Telemetry },
  { store, cache }: TrustParts,
  lifecycle: Lifecycle,
): Promise<NodeTrust> {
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

  async function keep(
    name: "node" | "peer",
    renew: (requestPem: string, signal?: AbortSignal) => Promise<IssuedCertificate>,
  ): Promise<CertificateKeeper> {
    const files = trustFilesIn(join(config.node.dataDir, "trust"), name);
    const stored = await readIntactTrustMaterial(files);
    const isStored = stored !== undefined && isOwn(name, stored);
    const material = isStored ? stored : await requestCertificate(renew);
    if (!isStored) await writeTrustMaterial(files, material);
    return keepCertificate(environment, { name, material, renew }, lifecycle);
  }

  const own = await keep("node", (requestPem, signal) =>
    membership.certifyOwnNode({ ...node, requestPem }, { signal }),
  );
  await keep("peer", async (requestPem, signal) =>
    issuer.forPeer(await issuer.readRequest(requestPem, "node"), node, { signal }),
  );
  return {
    access: createAccess({
      repository,
      issuer,
      cache,
      clock,
      newOperationId: randomUUID,
      authorityFingerprint: () => issuerFingerprintOf(own.material.certificatePem),
    }),
    membership,
    tls: {
      material: () => own.material,
      identify: createCertificatePrincipal({
        clusterId,
        authoritiesPem: () => own.material.authoritiesPem,
        view: () => cache.snapshot(),
        clock,
      }),
    },
    onAccessChanged: (listener) =>
      startFollower(environment, lifecycle, {
        name: "access",
        follow: (signal) => followAccess(cache, listener, signal),
      }),
  };
}

export async function ownAddresses({ node, store }: Config): Promise<readonly string[]> {
  const hosts = [store.peerBind?.host ?? node.bind.host, node.bind.host];
  return planCertifiedAddresses(hosts, await readMachineAddresses());
}
