/** Keys and their fingerprints. */
import { createHash, generateKeyPairSync, type KeyObject } from "node:crypto";
import { Secret } from "#base/secret.ts";

export interface KeyPair {
  readonly publicKey: KeyObject;
  readonly privateKeyPem: Secret;
}

/** ECDSA P-256, which etcd, browsers and all TLS libraries support. */
export function createKeyPair(): KeyPair {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return { publicKey, privateKeyPem: new Secret(privateKey.export({ format: "pem", type: "pkcs8" })) };
}

/** SHA-256 of the key's SubjectPublicKeyInfo, base64url: 43 characters. */
export function fingerprintOf(publicKey: KeyObject): string {
  // This avoids `hash`, because the client for programs also runs on Node.js 20.
  return createHash("sha256")
    .update(publicKey.export({ format: "der", type: "spki" }))
    .digest("base64url");
}
