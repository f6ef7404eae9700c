/**
 * Signs certificates, on any server, because the certificate authorities are in the store. Each time, it also checks
 * whether an authority must be replaced. This is often enough, because every node renews its certificate long before an
 * authority expires.
 */
import { type KeyObject, X509Certificate } from "node:crypto";
import type { CertifiedKey } from "#model/access/access.ts";
import type { ClusterAuthorities } from "#model/access/authority.ts";
import type { Clock } from "#base/clock.ts";
import type { AccessRepository } from "#store/repositories/access-repository.ts";
import { settle } from "#store/kv/compare-and-swap.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import { bundleAuthorities, signingAuthority, updateAuthorities } from "#trust/authority-rotation.ts";
import type { IssuedCertificate } from "#trust/certificate-keeper.ts";
import { AUTHORITY_LIFETIME_MS, issueNodeCertificate, issueUserCertificate } from "#trust/certificates.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import { certificateLifetimesMs } from "#trust/plan-renewal.ts";
import { readCertificateRequest } from "#trust/x509.ts";

/** A validated request: the owner of the key, as it will be stored. */
export interface CertificateRequest {
  readonly publicKey: KeyObject;
  readonly key: CertifiedKey;
}

export interface CertificateIssuer {
  /** Current authorities. Creates them if there are none. */
  authorities(options?: CallOptions): Promise<ClusterAuthorities>;
  /** @param request in PEM, or a key whose owner is known. @throws BlixardError INVALID_ARGUMENT */
  readRequest(request: string | KeyObject, holder: "node" | "user"): Promise<CertificateRequest>;
  forNode(request: CertificateRequest, node: NodeSubject, options?: CallOptions): Promise<IssuedCertificate>;
  /** For traffic between etcd members, which has its own authority. */
  forPeer(request: CertificateRequest, node: NodeSubject, options?: CallOptions): Promise<IssuedCertificate>;
  forUser(request: CertificateRequest, name: string, options?: CallOptions): Promise<IssuedCertificate>;
}

export interface NodeSubject {
  readonly nodeId: string;
  readonly addresses: readonly string[];
}

export interface CertificateIssuerOptions {
  readonly repository: Pick<AccessRepository, "authorities" | "setAuthorities">;
  readonly clusterId: string;
  readonly clock: Clock;
  /** Whether nobody but this node has a certificate of the cluster. Default: no. */
  readonly isAlone?: () => boolean;
}

export function createCertificateIssuer(options: CertificateIssuerOptions): CertificateIssuer {
  const { repository, clusterId, clock, isAlone = () => false } = options;

  function currentAuthorities(options?: CallOptions): Promise<ClusterAuthorities> {
    return settle("update the certificate authorities", async () => {
      const previous = await repository.authorities(options);
      const { nodes = [], peers = [] } = previous?.value ?? {};
      const common = { clusterId, nowMs: clock.now(), isAlone: isAlone() };
      const next = {
        ...previous?.value,
        nodes: await updateAuthorities(nodes, { ...common, signs: "nodes" }),
        peers: await updateAuthorities(peers, { ...common, signs: "peers" }),
      };
      if (next.nodes === nodes && next.peers === peers) return { value: next };
      const revision = await repository.setAuthorities({ previous, next }, options);
      return revision === undefined ? undefined : { value: next };
    });
  }

  async function issue(
    kind: "nodes" | "peers",
    { publicKey }: CertificateRequest,
    sign: (common: Parameters<typeof issueUserCertificate>[0]) => Promise<string>,
    options?: CallOptions,
  ): Promise<IssuedCertificate> {
    const authorities = (await currentAuthorities(options))[kind];
    const nowMs = clock.now();
    const authority = signingAuthority(authorities, nowMs);
    const certificatePem = await sign({ authority, clusterId, publicKey, nowMs, name: "" });
    return { certificatePem, authoritiesPem: bundleAuthorities(authorities) };
  }

  return {
    authorities: currentAuthorities,
    async readRequest(request, holder) {
      const publicKey = typeof request === "string" ? await readCertificateRequest(request) : request;
      const expireTimeMs = clock.now() + certificateLifetimesMs[holder];
      return { publicKey, key: { fingerprint: fingerprintOf(publicKey), expireTimeMs } };
    },
    forNode: (request, node, options) =>
      issue("nodes", request, (common) => issueNodeCertificate({ ...common, ...node }), options),
    forPeer: (request, node, options) =>
      issue(
        "peers",
        request,
        // Valid as long as its authority: if those of a majority had expired while all servers were off, there would be no
        // quorum, and without it nobody can sign new ones.
        (common) => issueNodeCertificate({ ...common, ...node, lifetimeMs: AUTHORITY_LIFETIME_MS }),
        options,
      ),
    forUser: (request, name, options) =>
      issue("nodes", request, (common) => issueUserCertificate({ ...common, name }), options),
  };
}

/** The authority for tokens created on this node: the one that signed the node's own certificate. */
export function issuerFingerprintOf(certificatePem: string): string {
  const issuer = certificatePem.slice(certificatePem.lastIndexOf("-----BEGIN CERTIFICATE-----"));
  return fingerprintOf(new X509Certificate(issuer).publicKey);
}
