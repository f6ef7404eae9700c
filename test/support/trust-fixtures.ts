/** A cluster's certificate authority, with certificates for tests of TLS. */
import { X509Certificate } from "node:crypto";
import type { Authority } from "#model/access/authority.ts";
import {
  COMMON_SERVER_NAME,
  createAuthority,
  issueNodeCertificate,
  issueUserCertificate,
} from "#trust/certificates.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { formatSpiffeId, readSpiffeId } from "#trust/spiffe-id.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { signCertificate } from "#trust/x509.ts";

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

/** Signs a certificate again without its mark, as release 0.1.0 has made it. The same goes for an authority. */
export async function withoutMark(certificatePem: string, authority: Authority): Promise<string> {
  const certificate = new X509Certificate(certificatePem);
  const content = {
    commonName: certificate.subject.replace("CN=", ""),
    notBeforeMs: 0,
    notAfterMs: certificate.validToDate.getTime(),
    publicKey: certificate.publicKey,
  };
  const spiffeId = readSpiffeId(certificate);
  if (spiffeId === undefined)
    return signCertificate({ ...content, use: "authority", names: [] }, "itself", authority.privateKeyPem);
  const names = [
    { type: "url", value: formatSpiffeId(spiffeId) },
    { type: "dns", value: COMMON_SERVER_NAME },
  ] as const;
  const own = await signCertificate(
    { ...content, use: ["server", "client"], names },
    authority,
    authority.privateKeyPem,
  );
  return own + (await withoutMark(authority.certificatePem, authority));
}
