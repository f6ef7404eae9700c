import { createPublicKey, hash } from "node:crypto";
import type { Secret } from "#base/secret.ts";

/** Returns the thumbprint of an ECDSA key. RFC 7638 prescribes the members and their order. */
export function thumbprintOf(accountKey: Secret): string {
  const { crv, kty, x, y } = createPublicKey(accountKey.reveal()).export({ format: "jwk" });
  return hash("sha256", JSON.stringify({ crv, kty, x, y }), "base64url");
}
