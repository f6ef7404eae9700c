/** TLS options for all connections of the cluster: version 1.3, with certificates on both sides. */
import { X509Certificate } from "node:crypto";
import type { ConnectionOptions } from "node:tls";
import { toBlixardError } from "#base/errors.ts";
import { COMMON_SERVER_NAME, hasMark, hasMarkedAuthority } from "./certificates.ts";
import { identifyPeer } from "./identify-peer.ts";
import { fingerprintOf } from "./key-pair.ts";
import type { TrustMaterial } from "./trust-material.ts";

/** Must be set with every new certificate, because `setSecureContext` would otherwise allow older versions. */
export function identityOptions(material: TrustMaterial) {
  return {
    key: material.privateKeyPem.reveal(),
    cert: material.certificatePem,
    ca: material.authoritiesPem,
    minVersion: "TLSv1.3",
  } as const;
}

export interface ExpectedServer {
  readonly clusterId: string;
  /** Default: any node. */
  readonly nodeId?: string;
  /** Fingerprint of its key. Default: any. */
  readonly serverKey?: string | undefined;
  /** Fingerprints of the keys of removed servers. */
  readonly refusedKeys?: readonly string[] | undefined;
  /** A token has said that the authority is marked. Until the first answer, a node could show it without the mark. */
  readonly isAuthorityMarked?: boolean | undefined;
  /** Says whether the cluster confirms an agent, which may have been removed. Default: only servers are accepted. */
  readonly acceptsAgent?: ((agent: PresentedAgent) => boolean) | undefined;
  readonly now: () => number;
}

export interface PresentedAgent {
  readonly nodeId: string;
  readonly keyFingerprint: string;
  /** The certificate is in DER. */
  readonly certificate: Buffer;
}

/** A handshake ends with this error if `acceptsAgent` has refused the node. */
export class UnconfirmedAgentError extends Error {}

/**
 * Returns the options for a connection to a node, at any address. `material` has no certificate before one was issued.
 */
export function clientTlsOptions(
  material: Pick<TrustMaterial, "authoritiesPem"> | TrustMaterial,
  expected: ExpectedServer,
): ConnectionOptions {
  return {
    ...("privateKeyPem" in material
      ? identityOptions(material)
      : { ca: material.authoritiesPem, minVersion: "TLSv1.3" as const }),
    servername: COMMON_SERVER_NAME,
    checkServerIdentity: (_, { raw }) => checkServer(new X509Certificate(raw), material.authoritiesPem, expected),
  };
}

/** Returns why the certificate is refused. */
export function checkServer(
  certificate: X509Certificate,
  authoritiesPem: string,
  expected: ExpectedServer,
): Error | undefined {
  try {
    const { clusterId, nodeId, serverKey, refusedKeys, acceptsAgent, now } = expected;
    const policy = { clusterId, authoritiesPem, nowMs: now() };
    const identity = identifyPeer(certificate, policy);
    if (identity.kind !== "node") return new Error(`the server is user ${identity.name}, not a node`);
    const key = fingerprintOf(certificate.publicKey);
    if (refusedKeys?.includes(key) === true) return new Error(`node ${identity.nodeId} was removed from the cluster`);
    if (serverKey !== undefined && key !== serverKey) return new Error("the server has not created the token");
    if (nodeId !== undefined && nodeId !== identity.nodeId)
      return new Error(`the server is node ${identity.nodeId}, not ${nodeId}`);
    const agent = { nodeId: identity.nodeId, keyFingerprint: key, certificate: certificate.raw };
    if (isOfServer(certificate, authoritiesPem, expected) || acceptsAgent?.(agent) === true) return undefined;
    return new UnconfirmedAgentError(`node ${identity.nodeId} is not a server, or was removed from the cluster`);
  } catch (error) {
    return toBlixardError(error);
  }
}

function isOfServer(certificate: X509Certificate, authoritiesPem: string, expected: ExpectedServer): boolean {
  if (hasMark(certificate, "server")) return true;
  return !hasMark(certificate, "agent") && expected.isAuthorityMarked !== true && !hasMarkedAuthority(authoritiesPem);
}
