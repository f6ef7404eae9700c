/** TLS options for all connections of the cluster: version 1.3, with certificates on both sides. */
import { X509Certificate } from "node:crypto";
import type { ConnectionOptions, PeerCertificate } from "node:tls";
import { toBlixardError } from "#base/errors.ts";
import { COMMON_SERVER_NAME } from "./certificates.ts";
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
  readonly now: () => number;
}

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
    checkServerIdentity: (_, certificate) => checkServer(certificate, material.authoritiesPem, expected),
  };
}

function checkServer(
  certificate: PeerCertificate,
  authoritiesPem: string,
  expected: ExpectedServer,
): Error | undefined {
  try {
    const { clusterId, nodeId, serverKey, refusedKeys, now } = expected;
    const policy = { clusterId, authoritiesPem, nowMs: now() };
    const parsed = new X509Certificate(certificate.raw);
    const identity = identifyPeer(parsed, policy);
    if (identity.kind !== "node") return new Error(`the server is user ${identity.name}, not a node`);
    const key = fingerprintOf(parsed.publicKey);
    if (refusedKeys?.includes(key) === true) return new Error(`node ${identity.nodeId} was removed from the cluster`);
    if (serverKey !== undefined && key !== serverKey) return new Error("the server has not created the token");
    if (nodeId === undefined || nodeId === identity.nodeId) return undefined;
    return new Error(`the server is node ${identity.nodeId}, not ${nodeId}`);
  } catch (error) {
    return toBlixardError(error);
  }
}
