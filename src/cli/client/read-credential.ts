/** Turns the credential of a pipeline into the address of its cluster. Nothing is read from the disk, or written to it. */
import { X509Certificate } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { parseCredential } from "#trust/credential.ts";
import { describeExpiry } from "#trust/identify-peer.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import type { ClusterServers } from "./cluster-socket.ts";

const DAY_MS = 86_400_000;
const WARN_BEFORE_DAYS = 30;
const CREATE_ANOTHER =
  "An admin can create a new one: `blixard access create NAME --role ROLE --project PROJECT --credential`.";

/** @param source names the text in messages. @throws BlixardError CERTIFICATE_INVALID */
export async function readCredential(
  text: string,
  source: string,
  nowMs: number,
  warn?: (message: string) => Promise<void>,
): Promise<ClusterServers> {
  const credential = parseCredential(text, source);
  const { certificatePem } = credential.trust;
  const expireTimeMs = Date.parse(new X509Certificate(certificatePem).validTo);
  if (nowMs > expireTimeMs)
    throw new BlixardError("CERTIFICATE_INVALID", describeExpiry(source, expireTimeMs, nowMs), {
      hint: CREATE_ANOTHER,
    });
  if (expireTimeMs - nowMs < WARN_BEFORE_DAYS * DAY_MS)
    await warn?.(`${source} expires at ${new Date(expireTimeMs).toISOString()}. ${CREATE_ANOTHER}`);

  async function saveTrust(moved: TrustMaterial): Promise<void> {
    // With only a mark on its authority, it keeps its certificate.
    if (moved.certificatePem === certificatePem) return;
    const fingerprint = fingerprintOf(new X509Certificate(moved.authoritiesPem).publicKey);
    const news = `the cluster has replaced its certificate authority by ${fingerprint}`;
    await warn?.(`${news}, but ${source} still trusts the old one. ${CREATE_ANOTHER}`);
  }
  return { ...credential, saveTrust };
}
