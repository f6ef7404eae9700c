/**
 * Replaces a certificate authority without refusing any valid certificate. Everything depends only on time:
 *
 *   made ──► trusted by all ──► signs ──► the old one's last certificate expires ──► old one removed
 *       every node renews once            one lifetime of a certificate
 *
 * Nodes learn the authorities when they renew their certificate. So after one lifetime of a certificate, every node
 * with a valid one knows the new authority. `authority-replacement.ts` takes the same steps without the waiting times.
 */
import type { Authority, TrustedAuthority } from "#model/access/authority.ts";
import { BlixardError } from "#base/errors.ts";
import { AUTHORITY_LIFETIME_MS, createAuthority, endOfAuthority } from "./certificates.ts";
import { certificateLifetimesMs } from "./plan-renewal.ts";

const REPLACE_AFTER_SHARE = 2 / 3;
/** Longest lifetime of a certificate. */
export const OVERLAP_MS = Math.max(...Object.values(certificateLifetimesMs));

/** The newest authority that already signs. */
export function signingAuthority<A extends TrustedAuthority>(authorities: readonly A[], nowMs: number): A {
  const authority = authorities.findLast(({ signFromMs }) => signFromMs <= nowMs) ?? authorities[0];
  if (authority === undefined) throw new BlixardError("INTERNAL", "the cluster has no certificate authority");
  return authority;
}

/**
 * Until this time, a holder who never renews is accepted, and knows the authority of every node. It is at least one
 * overlap away if the list is up to date.
 */
export function endOfPresentTrust(authorities: readonly TrustedAuthority[], nowMs: number): number {
  const signer = signingAuthority(authorities, nowMs);
  const successor = authorities[authorities.indexOf(signer) + 1];
  return Math.min(endOfAuthority(signer), (successor?.signFromMs ?? agingTimeOf(signer)) + OVERLAP_MS);
}

/** The authority gets a successor at this time. */
function agingTimeOf(authority: TrustedAuthority): number {
  return endOfAuthority(authority) - AUTHORITY_LIFETIME_MS * (1 - REPLACE_AFTER_SHARE);
}

/** All trusted authorities as one PEM text. */
export function bundleAuthorities(authorities: readonly TrustedAuthority[]): string {
  return authorities.map(({ certificatePem }) => certificatePem).join("");
}

export interface AuthorityPlan<A> {
  readonly keep: readonly A[];
  /** A new authority must begin to sign at this time. Undefined: none is needed. */
  readonly newSignFromMs: number | undefined;
}

/**
 * Decides on changes to a list of authorities, oldest first. An empty list gets its first one. Pure.
 * @param isAlone nobody else has a certificate. If the clock was years behind at the first start, everything begins again
 */
export function planAuthorities<A extends TrustedAuthority>(
  authorities: readonly A[],
  nowMs: number,
  isAlone = false,
): AuthorityPlan<A> {
  const newest = authorities.at(-1);
  const mustBegin = newest === undefined || (isAlone && nowMs >= endOfAuthority(signingAuthority(authorities, nowMs)));
  if (mustBegin) return { keep: [], newSignFromMs: nowMs };
  const keep = authorities.filter((_, index) => {
    const successor = authorities[index + 1];
    return successor === undefined || nowMs < successor.signFromMs + OVERLAP_MS;
  });
  return { keep, newSignFromMs: nowMs >= agingTimeOf(newest) ? nowMs + OVERLAP_MS : undefined };
}

export interface UpdateAuthorities {
  readonly clusterId: string;
  readonly signs: "nodes" | "peers";
  readonly nowMs: number;
  readonly isAlone: boolean;
}

/** Updates the list of authorities. Returns the same list if nothing changes. */
export async function updateAuthorities<A extends TrustedAuthority>(
  authorities: readonly A[],
  options: UpdateAuthorities,
): Promise<readonly (A | Authority)[]> {
  const { keep, newSignFromMs } = planAuthorities(authorities, options.nowMs, options.isAlone);
  if (newSignFromMs !== undefined) return [...keep, await createAuthority({ ...options, signFromMs: newSignFromMs })];
  return keep.length === authorities.length ? authorities : keep;
}
