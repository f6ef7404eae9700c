/**
 * Validates the request for a credential (`trust/credential.ts`). A runner would lose a renewed certificate, so the
 * first one is valid for the whole lifetime. That is safe, because a certificate counts only while its key is on record.
 */
import { formatDuration } from "#base/quantity.ts";
import { accessLimits } from "#model/access/access.ts";
import { invalid } from "#model/names.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import { endOfPresentTrust } from "#trust/authority-rotation.ts";
import type { CertificateRequest } from "./certificate-issuer.ts";
import type { LoginsOptions } from "./logins.ts";

export interface CredentialInput {
  readonly requestPem: string;
  /** The default and the maximum is the time for which the cluster's authority stays. */
  readonly lifetimeMs?: number | undefined;
}

/** @throws BlixardError INVALID_ARGUMENT, STORE_* */
export async function readCredentialRequest(
  { issuer, clock }: Pick<LoginsOptions, "issuer" | "clock">,
  { requestPem, lifetimeMs = Infinity }: CredentialInput,
  options?: CallOptions,
): Promise<CertificateRequest> {
  const minimumMs = accessLimits.minimumTokenLifetimeMs;
  if (lifetimeMs < minimumMs)
    throw invalid("credential.lifetime", "the lifetime is too short", `Use at least ${formatDuration(minimumMs)}.`);
  const { publicKey, key } = await issuer.readRequest(requestPem, "user");
  const { nodes } = await issuer.authorities(options);
  const nowMs = clock.now();
  const expireTimeMs = Math.floor(Math.min(nowMs + lifetimeMs, endOfPresentTrust(nodes, nowMs)));
  return { publicKey, key: { ...key, expireTimeMs, isCredential: true } };
}
