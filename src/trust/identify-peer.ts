/**
 * Identifies the other side of a TLS connection. It repeats the checks of TLS (signature and dates), because some
 * listeners accept all certificates to be able to report why they refuse one.
 */
import { X509Certificate } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { type PeerIdentity, readSpiffeId } from "./spiffe-id.ts";

export interface PeerPolicy {
  readonly clusterId: string;
  /** PEM with one or more certificates. */
  readonly authoritiesPem: string;
  readonly nowMs: number;
}

/** @throws BlixardError CERTIFICATE_INVALID with the reason and a hint */
export function identifyPeer(certificate: X509Certificate, policy: PeerPolicy): PeerIdentity {
  const spiffeId = readSpiffeId(certificate);
  // The cluster is checked first, because for a certificate of another cluster this is the most helpful reason.
  if (spiffeId !== undefined && spiffeId.clusterId !== policy.clusterId) {
    throw refuse(
      `the certificate is for cluster ${spiffeId.clusterId}, this is cluster ${policy.clusterId}`,
      "Check the address, or choose the right cluster: `blixard context list`.",
    );
  }
  const issuer = splitCertificates(policy.authoritiesPem).find((authority) => isIssuedBy(certificate, authority));
  if (issuer === undefined) {
    throw refuse(
      "the certificate is not signed by this cluster",
      "The cluster may have replaced its certificate authorities. Get a certificate with a token: `blixard login` for people, `blixard node run --join` for nodes.",
    );
  }
  checkDates(certificate, policy.nowMs);
  checkDates(issuer, policy.nowMs);
  if (spiffeId === undefined || certificate.ca) {
    throw refuse("the certificate names neither a node nor a user", "Use a certificate that Blixard has issued.");
  }
  return spiffeId.identity;
}

/** Certificates in a PEM text, in order. Other blocks, such as keys, are skipped. */
export function splitCertificates(pem: string): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new X509Certificate(block));
}

export function isIssuedBy(certificate: X509Certificate, authority: X509Certificate): boolean {
  return authority.ca && certificate.checkIssued(authority) && certificate.verify(authority.publicKey);
}

function checkDates(certificate: X509Certificate, nowMs: number): void {
  // This avoids `validToDate`, because the client for programs also runs on Node.js 20.
  const validFromMs = Date.parse(certificate.validFrom);
  const validToMs = Date.parse(certificate.validTo);
  if (nowMs > validToMs) {
    throw refuse(
      describeExpiry("the certificate", validToMs, nowMs),
      "If that clock is right, get a new one with a token: `blixard login` for people, `blixard node run --join` for nodes.",
    );
  }
  if (nowMs < validFromMs) {
    throw refuse(
      `the certificate is not valid before ${new Date(validFromMs).toISOString()}`,
      "Compare the clocks of both machines.",
    );
  }
}

/** With the time of the clock that decides, because it may be wrong. */
export function describeExpiry(subject: string, expireTimeMs: number, nowMs: number): string {
  const [expireTime, time] = [expireTimeMs, nowMs].map((timeMs) => new Date(timeMs).toISOString());
  return `${subject} expired at ${expireTime}; the clock that checks it shows ${time}`;
}

function refuse(message: string, hint: string): BlixardError {
  return new BlixardError("CERTIFICATE_INVALID", message, { hint });
}
