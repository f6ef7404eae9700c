/**
 * Moves a login from a replaced authority to the present one, without a token. The device proves that it has a key
 * which the cluster has on record. The cluster shows that the device's authority has named the present one as its
 * successor. The client for programs uses this too, so it runs on Node.js 20.
 *
 * A thief of the old key could name a false successor. That is no worse than before, and a token for every device would
 * stop every program. Nodes that were down do not move by themselves, because they may be stolen too.
 */
import { createPublicKey, type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import type { Authority, Succession, TrustedAuthority } from "#model/access/authority.ts";
import type { Secret } from "#base/secret.ts";
import { splitCertificates } from "./identify-peer.ts";
import { fingerprintOf } from "./key-pair.ts";

type Named = Pick<TrustedAuthority, "certificatePem">;

export interface MoveProof {
  /** SubjectPublicKeyInfo, base64url. */
  readonly publicKey: string;
  readonly signature: string;
}

const SUCCESSOR = "blixard successor";
const MOVE = "blixard move login to";
/** More than a key of P-256, or a signature by it, has. */
const MAXIMUM_LENGTH = 256;

export function nameSuccessor({ privateKeyPem }: Authority, successor: Named): Succession {
  return { certificatePem: successor.certificatePem, signature: signAbout(SUCCESSOR, successor, privateKeyPem) };
}

/** Returns whether the successions lead from a trusted authority to this one. */
export function isSuccessor(authority: Named, trustedPem: string, successions: readonly Succession[]): boolean {
  const keys = splitCertificates(trustedPem).map(({ publicKey }) => publicKey);
  const trustedCount = keys.length;
  for (const each of successions) {
    if (keys.some((key) => isSignedBy(key, SUCCESSOR, each, each.signature))) keys.push(keyOf(each));
  }
  return keys.slice(trustedCount).some((key) => key.equals(keyOf(authority)));
}

/** It names the authority, so an impostor that gets the proof cannot use it with the cluster. */
export function proveKey(privateKeyPem: Secret, authority: Named): MoveProof {
  const publicKey = createPublicKey(privateKeyPem.reveal()).export({ format: "der", type: "spki" });
  return { publicKey: publicKey.toString("base64url"), signature: signAbout(MOVE, authority, privateKeyPem) };
}

/** Undefined unless the proof was made with this key, and for this authority. */
export function readProvenKey({ publicKey, signature }: MoveProof, authority: Named): KeyObject | undefined {
  if (publicKey.length > MAXIMUM_LENGTH || signature.length > MAXIMUM_LENGTH) return undefined;
  try {
    const key = createPublicKey({ key: Buffer.from(publicKey, "base64url"), format: "der", type: "spki" });
    return isSignedBy(key, MOVE, authority, signature) ? key : undefined;
  } catch {
    return undefined;
  }
}

function signAbout(purpose: string, authority: Named, privateKeyPem: Secret): string {
  return sign("sha256", statement(purpose, authority), privateKeyPem.reveal()).toString("base64url");
}

function isSignedBy(key: KeyObject, purpose: string, authority: Named, signature: string): boolean {
  return verify("sha256", statement(purpose, authority), key, Buffer.from(signature, "base64url"));
}

function statement(purpose: string, authority: Named): Buffer {
  return Buffer.from(`${purpose} ${fingerprintOf(keyOf(authority))}`);
}

function keyOf({ certificatePem }: Named): KeyObject {
  return new X509Certificate(certificatePem).publicKey;
}
