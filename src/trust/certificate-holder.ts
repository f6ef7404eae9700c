/** The owner of a client certificate. The certificate only names it; the store says whether its key is still accepted. */
import { X509Certificate } from "node:crypto";
import type { KeyAccess } from "#model/access/access.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { keyOfRemovedNode } from "#model/cluster/node-removal.ts";
import type { Principal } from "#model/access/principal.ts";
import { identifyPeer } from "./identify-peer.ts";
import { fingerprintOf } from "./key-pair.ts";
import type { PeerIdentity } from "./spiffe-id.ts";

/** There is one for each connection. */
export interface CertificateHolder {
  /**
   * Current identity and role. Called at each call, so that changes apply to open connections.
   * @throws BlixardError CERTIFICATE_INVALID; NODE_UNREACHABLE if no server has checked the key
   */
  readonly principal: () => Principal;
  /**
   * Resolves when the check of the key has ended, also if it has failed. Undefined: none is running.
   * @param asServer the caller needs to be a server. If it is known as an agent, it is checked again, because it may just
   * have become one
   */
  readonly pendingCheck?: (asServer?: boolean) => Promise<void> | undefined;
  /** ID of the node in the certificate, as long as no server has checked its key. @throws like `principal` */
  readonly uncheckedNodeId?: () => string | undefined;
}

/** The key in a certificate that the cluster has signed. */
export interface PresentedKey {
  readonly identity: PeerIdentity;
  readonly fingerprint: string;
}

export interface CertificatePolicy {
  readonly clusterId: string;
  readonly authoritiesPem: () => string;
  readonly clock: Pick<Clock, "now">;
}

/**
 * Checks the signature once. The returned function checks the date again, because the certificate may expire while the
 * connection is open. Both: @throws BlixardError CERTIFICATE_INVALID
 */
export function readPresentedKey(
  certificate: Buffer,
  policy: CertificatePolicy,
): () => PresentedKey & { readonly expireTimeMs: number } {
  const { clusterId, authoritiesPem, clock } = policy;
  const parsed = new X509Certificate(certificate);
  const identify = (): PeerIdentity =>
    identifyPeer(parsed, { clusterId, authoritiesPem: authoritiesPem(), nowMs: clock.now() });
  const expireTimeMs = parsed.validToDate.getTime();
  const key = { identity: identify(), fingerprint: fingerprintOf(parsed.publicKey), expireTimeMs };
  return () => {
    if (clock.now() > expireTimeMs) identify();
    return key;
  };
}

/** @param role of the key, or undefined if it is not accepted. @throws BlixardError CERTIFICATE_INVALID */
export function principalOf(identity: PeerIdentity, role: KeyAccess | undefined): Principal {
  if (identity.kind === "node") {
    if (role === "node") return identity;
    if (role === "server") return { ...identity, isServer: true };
    throw keyOfRemovedNode(identity.nodeId);
  }
  if (typeof role === "object") return { ...identity, ...role };
  throw new BlixardError("CERTIFICATE_INVALID", `access of user ${identity.name} was revoked`, {
    hint: `An admin can give a new token: \`blixard access create ${identity.name} --role ROLE\`. A pipeline needs --credential.`,
  });
}
