/**
 * Format of tokens for nodes and users:
 *
 *   blx1.<fingerprint of the authority's key>.<id>.<secret>
 *
 * The holder recognizes the cluster by the fingerprint before sending the secret. The cluster recognizes the holder by
 * the secret, of which it stores a hash. The secret follows from the ID and the authority's private key, so a retry of
 * the request that created the token gets the same text, although nobody has stored it.
 *
 * The last character of the secret says whether the authority is marked (`certificates.ts`).
 */
import { hash, hkdfSync, randomBytes, timingSafeEqual, X509Certificate } from "node:crypto";
import type { AccessToken, TokenHolder } from "#model/access/access.ts";
import type { Authority, TrustedAuthority } from "#model/access/authority.ts";
import { BlixardError } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { hasMarkedAuthority } from "./certificates.ts";
import { describeExpiry } from "./identify-peer.ts";
import { fingerprintOf } from "./key-pair.ts";

export interface JoinToken {
  readonly authorityFingerprint: string;
  readonly id: string;
  readonly secret: Secret;
}

const TOKEN = /^blx1\.([A-Za-z0-9_-]{43})\.([0-9a-f]{12})\.([A-Za-z0-9_-]{22})$/;
const ID_BYTES = 6;
const SECRET_BYTES = 16;
/** Base64 of 16 bytes never ends with it. A new part would make clients of release 0.1.0 refuse the token. */
const MARK = "M";

export function newTokenId(): string {
  return randomBytes(ID_BYTES).toString("hex");
}

export function fingerprintOfAuthority({ certificatePem }: Pick<TrustedAuthority, "certificatePem">): string {
  return fingerprintOf(new X509Certificate(certificatePem).publicKey);
}

/** The same authority and ID always give the same token. */
export function deriveJoinToken(authority: Authority, id: string): JoinToken {
  const secret = hkdfSync("sha256", authority.privateKeyPem.reveal(), id, "blixard join token", SECRET_BYTES);
  const text = Buffer.from(secret).toString("base64url");
  return {
    authorityFingerprint: fingerprintOfAuthority(authority),
    id,
    secret: new Secret(hasMarkedAuthority(authority.certificatePem) ? text.slice(0, -1) + MARK : text),
  };
}

export function isOfMarkedAuthority({ secret }: Pick<JoinToken, "secret">): boolean {
  return secret.reveal().endsWith(MARK);
}

export function formatJoinToken({ authorityFingerprint, id, secret }: JoinToken): Secret {
  return new Secret(`blx1.${authorityFingerprint}.${id}.${secret.reveal()}`);
}

/** @throws BlixardError TOKEN_INVALID. The message does not contain the text */
export function parseJoinToken(text: string): JoinToken {
  const [, authorityFingerprint, id, secret] = TOKEN.exec(text) ?? [];
  if (authorityFingerprint === undefined || id === undefined || secret === undefined) {
    throw new BlixardError("TOKEN_INVALID", "the token is incomplete", {
      hint: "Copy all of the text that was printed; it begins with blx1.",
    });
  }
  return { authorityFingerprint, id, secret: new Secret(secret) };
}

export function hashTokenSecret(secret: Secret): string {
  return hash("sha256", secret.reveal(), "base64url");
}

export interface TokenClaim {
  readonly secret: Secret;
  readonly wants: TokenHolder;
  /** Fingerprint of the key for the certificate. */
  readonly keyFingerprint: string;
  readonly nowMs: number;
}

/**
 * Returns the stored token if it is valid for this request. The same key may use it again, because its holder may not
 * have received the first response.
 * @param stored undefined if no token with this ID exists
 * @throws BlixardError TOKEN_INVALID. Only holders of the secret get details
 */
export function checkToken<T extends { readonly value: AccessToken }>(stored: T | undefined, claim: TokenClaim): T {
  const given = Buffer.from(hashTokenSecret(claim.secret));
  // An unknown token takes as long as a wrong secret.
  const expected = Buffer.from(stored?.value.secretHash ?? hashTokenSecret(new Secret("")));
  const isEqual = given.length === expected.length && timingSafeEqual(given, expected);
  if (!isEqual || stored === undefined) {
    throw refuseToken("the token is not valid: it is wrong, has expired or was revoked", claim.wants);
  }
  const { expireTimeMs, role, use } = stored.value;
  if ((role === "node") !== (claim.wants === "node")) throw refuseHolder(claim.wants);
  if (claim.nowMs >= expireTimeMs) {
    throw refuseToken(describeExpiry("the token", expireTimeMs, claim.nowMs), claim.wants);
  }
  if (use !== undefined && use.keyFingerprint !== claim.keyFingerprint) {
    throw refuseToken(`the token was used by ${use.name} at ${new Date(use.timeMs).toISOString()}`, claim.wants);
  }
  return stored;
}

/** Returns the error for a token of the other kind. */
function refuseHolder(wants: TokenHolder): BlixardError {
  const [right, wrong] = wants === "node" ? ["person", "machine"] : ["machine", "person"];
  return refuseToken(`the token is for a ${right}, not for a ${wrong}`, wants);
}

function refuseToken(message: string, wants: TokenHolder): BlixardError {
  const command = wants === "node" ? "cluster token create" : "access create NAME --role ROLE";
  return new BlixardError("TOKEN_INVALID", message, {
    hint: `An admin can create a token for you: \`blixard ${command}\`.`,
  });
}
