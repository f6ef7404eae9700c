/** A cluster's certificate authority, with certificates for tests of TLS. */
import type { Authority } from "#model/access/authority.ts";
import { createAuthority, issueNodeCertificate, issueUserCertificate } from "#trust/certificates.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";

export interface TrustedCluster {
  readonly clusterId: string;
  readonly authority: Authority;
  node(nodeId: string, lifetimeMs?: number): Promise<TrustMaterial>;
  user(name: string, lifetimeMs?: number): Promise<TrustMaterial>;
}

/** @param lifetimeMs negative for an expired certificate */
export async function createTrustedCluster(clusterId: string, nowMs = Date.now()): Promise<TrustedCluster> {
  const authority = await createAuthority({ clusterId, signs: "nodes", nowMs });
  const issueTo = async (
    lifetimeMs: number | undefined,
    issue: (options: Parameters<typeof issueUserCertificate>[0]) => Promise<string>,
  ): Promise<TrustMaterial> => {
    const { publicKey, privateKeyPem } = createKeyPair();
    const options = { authority, clusterId, publicKey, nowMs, name: "" };
    const certificatePem = await issue(lifetimeMs === undefined ? options : { ...options, lifetimeMs });
    return { certificatePem, privateKeyPem, authoritiesPem: authority.certificatePem };
  };
  return {
    clusterId,
    authority,
    node: (nodeId, lifetimeMs) =>
      issueTo(lifetimeMs, (options) => issueNodeCertificate({ ...options, nodeId, addresses: ["127.0.0.1"] })),
    user: (name, lifetimeMs) => issueTo(lifetimeMs, (options) => issueUserCertificate({ ...options, name })),
  };
}
