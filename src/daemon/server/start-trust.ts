/**
 * Certificates of a server: checked or created when it starts, and renewed automatically.
 *
 *   <data>/trust/node.pem, node-authorities.pem   the API port
 *   <data>/trust/peer.pem, peer-authorities.pem   traffic between etcd members
 */
import { X509Certificate } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { issuerFingerprintOf, type NodeSubject } from "#control/access/certificate-issuer.ts";
import type { ClusterAuthorities } from "#model/access/authority.ts";
import { type IssuedCertificate, requestCertificate } from "#trust/certificate-renewer.ts";
import { bundleAuthorities } from "#trust/authority-rotation.ts";
import { hasMark } from "#trust/certificates.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import { identifyPeer } from "#trust/identify-peer.ts";
import { readIntactTrustMaterial, type TrustMaterial, writeTrustMaterial } from "#trust/trust-material.ts";
import { ownAddresses } from "../addresses/advertised-address.ts";
import { certifyMember } from "../cluster/certify-member.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";
import { createRenewer } from "../cluster/renew-certificate.ts";
import { ownTrustFiles } from "../files/tls-files.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { forgetCertificates } from "../telemetry/certificate-expirations.ts";
import { followAccess } from "./follow-access.ts";
import { followPeerAuthorities } from "./follow-peer-authorities.ts";
import { createServerAccess } from "./server-access.ts";
import { startFollower } from "./start-follower.ts";
import type { ServerTrust } from "./start-server.ts";
import type { NodeStore } from "./start-store.ts";

type Renew = (requestPem: string, signal?: AbortSignal) => Promise<IssuedCertificate>;

export async function startTrust(
  environment: StartEnvironment,
  nodeStore: NodeStore,
  link: Pick<ClusterLink, "certificate" | "setCertificate" | "toServers" | "callers">,
  lifecycle: Lifecycle,
): Promise<ServerTrust> {
  const { clock, config, nodeId } = environment;
  const { cache, reloadAuthorities } = nodeStore;
  const parts = createServerAccess(environment, nodeStore, {
    authorityFingerprint: () => issuerFingerprintOf(link.certificate().certificatePem),
    serverFingerprint: () => fingerprintOf(new X509Certificate(link.certificate().certificatePem).publicKey),
  });
  const { access, membership, issuer, replacer } = parts;
  const node = { nodeId, addresses: await ownAddresses(config) };

  const authorities = await issuer.authorities();
  const ensure = createCertificateLoader(environment, cache, node, authorities);

  const renewCertificate: Renew = (requestPem, signal) =>
    membership.certifyOwnNode({ ...node, requestPem }, { signal });
  await link.setCertificate(await ensure("node", renewCertificate));
  const renew: Renew = async (requestPem, signal) => {
    try {
      return await issuer.forPeer(await issuer.readRequest(requestPem, "node"), node, { signal });
    } catch (error) {
      if (!(error instanceof BlixardError) || error.code !== "REPLACEMENT_IN_PROGRESS") throw error;
      const { peers, replacement } = await issuer.authorities({ signal });
      const address = cache.snapshot().node(replacement?.keyHolderId ?? "")?.apiAddress;
      if (address === undefined || reloadAuthorities === undefined) throw error;
      const request = { certificateRequest: requestPem, addresses: [...node.addresses] };
      const { certificatePem } = await certifyMember(link.toServers, [address], request, signal);
      // Only the store says whom to trust. A thief can still pose as the other server.
      return { certificatePem, authoritiesPem: bundleAuthorities(peers) };
    }
  };
  const material = await ensure("peer", renew).catch(async (error: unknown) => {
    // After a recovery, the server with the key may be gone, and no leader runs before this start has ended.
    if (authorities.replacement?.keyHolderId === undefined) throw error;
    await replacer.takeOver();
    return ensure("peer", renew);
  });
  const renewer = createRenewer(environment, { name: "peer", material, renew });
  const wake = createWakeSignal(clock);
  const following = followPeerAuthorities(environment, { ...parts, renewer, cache, reload: reloadAuthorities, wake });
  const stop = async (): Promise<void> => {
    await Promise.all([renewer.stop(), following.stop()]);
    forgetCertificates(environment.telemetry.metrics, "peer");
  };
  lifecycle.started("peer certificate", stop);
  renewer.start();
  following.start();
  function onAccessChanged(): void {
    wake.wake();
    link.callers.announceChange();
  }
  startFollower(environment, lifecycle, "access", (until) => followAccess(cache, onAccessChanged, until));
  const reportTrust: ServerTrust["reportTrust"] = (held, signal) =>
    membership.reportTrust(nodeId, "trust", held, { signal });
  return { access, membership, replacer, renewCertificate, reportTrust, certificate: link.certificate };
}

/** Returns a function that reads a stored certificate, or gets and stores a new one. */
function createCertificateLoader(
  { clusterId, nodeId, config, clock }: StartEnvironment,
  cache: NodeStore["cache"],
  node: NodeSubject,
  authorities: ClusterAuthorities,
) {
  /**
   * Returns whether a certificate from an earlier start is still valid. The store may have been replaced or restored,
   * and the machine may have another address since. There may also be new authorities.
   */
  const isOwn = (name: "node" | "peer", { certificatePem, authoritiesPem: trusted }: TrustMaterial): boolean => {
    const certificate = new X509Certificate(certificatePem);
    if (node.addresses.slice(0, 1).some((address) => certificate.checkIP(address) === undefined)) return false;
    const authoritiesPem = bundleAuthorities(authorities[`${name}s`]);
    // `followPeerAuthorities` updates those of the member.
    if (name === "node" && trusted !== authoritiesPem) return false;
    try {
      const identity = identifyPeer(certificate, { clusterId, authoritiesPem, nowMs: clock.now() });
      if (identity.kind !== "node" || identity.nodeId !== nodeId) return false;
    } catch {
      return false;
    }
    const keys = cache.snapshot().nodeKeys.get(nodeId)?.keys ?? [];
    return name === "peer" || keys.some(({ fingerprint }) => fingerprint === fingerprintOf(certificate.publicKey));
  };

  return async (name: "node" | "peer", renew: Renew): Promise<TrustMaterial> => {
    const files = ownTrustFiles(config.node.dataDir, name);
    const stored = await readIntactTrustMaterial(files);
    const own = stored !== undefined && isOwn(name, stored) ? stored : undefined;
    if (own !== undefined && (name === "peer" || hasMark(new X509Certificate(own.certificatePem), "server")))
      return own;
    // An agent that becomes a server keeps its key, which every node knows already.
    const material = await requestCertificate(renew, own);
    await writeTrustMaterial(files, material);
    return material;
  };
}
