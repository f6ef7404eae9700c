/**
 * Signs certificates, on any server, because the certificate authorities are in the store. Each time, it also checks
 * whether an authority must be replaced. This is often enough, because every node renews its certificate long before an
 * authority expires.
 */
import { type KeyObject, X509Certificate } from "node:crypto";
import type { CertifiedKey } from "#model/access/access.ts";
import { type Authority, type ClusterAuthorities, hasPrivateKey, noAuthorities } from "#model/access/authority.ts";
import { BlixardError } from "#base/errors.ts";
import type { Clock } from "#base/clock.ts";
import type { AccessRepository } from "#store/repositories/access-repository.ts";
import { settle } from "#store/kv/compare-and-swap.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import { bundleAuthorities, signingAuthority, updateAuthorities } from "#trust/authority-rotation.ts";
import type { IssuedCertificate } from "#trust/certificate-renewer.ts";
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
  forNode(
    request: CertificateRequest,
    node: NodeSubject & { readonly isAgent?: boolean },
    options?: CallOptions,
  ): Promise<IssuedCertificate>;
  /**
   * Signs a certificate for traffic between etcd members, which has its own authority.
   * @throws BlixardError REPLACEMENT_IN_PROGRESS if only another server has its key
   */
  forPeer(request: CertificateRequest, node: NodeSubject, options?: CallOptions): Promise<IssuedCertificate>;
  /** The certificate expires when the request's key does. */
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
  /** Returns whether only this node has a certificate of the cluster. Default: no. */
  readonly isAlone?: () => boolean;
  /** See `AuthorityReplacer`. Default: none. */
  readonly unsavedAuthority?: (certificatePem: string) => Authority | undefined;
}

export function createCertificateIssuer(options: CertificateIssuerOptions): CertificateIssuer {
  const { repository, clusterId, clock, isAlone = () => false } = options;

  function currentAuthorities(options?: CallOptions): Promise<ClusterAuthorities> {
    return settle("update the certificate authorities", async () => {
      const previous = await repository.authorities(options);
      const current = previous?.value ?? noAuthorities;
      if (current.replacement !== undefined) return { value: current };
      const { nodes, peers } = current;
      const common = { clusterId, nowMs: clock.now(), isAlone: isAlone() };
      const next = {
        ...current,
        nodes: await updateAuthorities(nodes, { ...common, signs: "nodes" }),
        peers: await updateAuthorities(peers, { ...common, signs: "peers" }),
      };
      if (next.nodes === nodes && next.peers === peers) return { value: next };
      const revision = await repository.setAuthorities({ previous, next }, options);
      return revision === undefined ? undefined : { value: next };
    });
  }

  /** An authority whose key was lost is passed over. */
  function signerOfPeers({ peers, replacement }: ClusterAuthorities, nowMs: number): Authority {
    const authority = signingAuthority(
      peers.filter((each) => hasPrivateKey(each) || each === peers.at(-1)),
      nowMs,
    );
    const signer = hasPrivateKey(authority) ? authority : options.unsavedAuthority?.(authority.certificatePem);
    if (signer !== undefined) return signer;
    throw new BlixardError("REPLACEMENT_IN_PROGRESS", `only node ${replacement?.keyHolderId} can certify a member now`);
  }

  async function issue(
    holder: "node" | "peer" | "user",
    { publicKey }: CertificateRequest,
    sign: (common: Parameters<typeof issueUserCertificate>[0]) => Promise<string>,
    options?: CallOptions,
  ): Promise<IssuedCertificate> {
    const state = await currentAuthorities(options);
    const nowMs = clock.now();
    const authority = holder === "peer" ? signerOfPeers(state, nowMs) : signingAuthority(state.nodes, nowMs);
    const certificatePem = await sign({ authority, clusterId, publicKey, nowMs, name: "" });
    // Nothing would make a user's device drop the old authority later.
    const isForMovingUser = holder === "user" && state.replacement !== undefined;
    const trusted = isForMovingUser ? [authority] : holder === "peer" ? state.peers : state.nodes;
    return { certificatePem, authoritiesPem: bundleAuthorities(trusted) };
  }

  return {
    authorities: currentAuthorities,
    async readRequest(request, holder) {
      const publicKey = typeof request === "string" ? await readCertificateRequest(request) : request;
      const expireTimeMs = clock.now() + certificateLifetimesMs[holder];
      const { generation } = (await repository.authorities())?.value ?? noAuthorities;
      const key = { fingerprint: fingerprintOf(publicKey), expireTimeMs };
      return { publicKey, key: generation === 0 ? key : { ...key, generation } };
    },
    forNode: (request, node, options) =>
      issue("node", request, (common) => issueNodeCertificate({ ...common, ...node }), options),
    forPeer: (request, node, options) =>
      issue(
        "peer",
        request,
        // Valid as long as its authority: if those of a majority had expired while all servers were off, there would be no
        // quorum, and without it nobody can sign new ones. A shorter time would protect nothing, because every server
        // has the authority's private key.
        (common) => issueNodeCertificate({ ...common, ...node, lifetimeMs: AUTHORITY_LIFETIME_MS }),
        options,
      ),
    forUser: (request, name, options) =>
      issue(
        "user",
        request,
        (common) => issueUserCertificate({ ...common, name, lifetimeMs: request.key.expireTimeMs - common.nowMs }),
        options,
      ),
  };
}

/** The authority for tokens created on this node: the one that signed the node's own certificate. */
export function issuerFingerprintOf(certificatePem: string): string {
  const issuer = certificatePem.slice(certificatePem.lastIndexOf("-----BEGIN CERTIFICATE-----"));
  return fingerprintOf(new X509Certificate(issuer).publicKey);
}
