/** A certificate that routes show to their clients. Those between nodes and users are in `src/trust/`. */
import { isInFuture } from "#base/clock.ts";
import type { Secret } from "#base/secret.ts";
import { invalid } from "../names.ts";
import { coversHost } from "../network/match-route.ts";

/** `ServedCertificate` in the API describes the fields. */
export interface WebCertificate {
  readonly chainPem: string;
  readonly keyPem: Secret;
  readonly names: readonly string[];
  readonly issuer: string;
  readonly fingerprint: string;
  readonly startTimeMs: number;
  readonly expiryTimeMs: number;
}

export function covers(names: readonly string[], host: string): boolean {
  return names.some((name) => coversHost(name, host));
}

/** @throws BlixardError INVALID_ARGUMENT */
export function requireValidAt({ startTimeMs, expiryTimeMs }: WebCertificate, nowMs: number): void {
  const textOf = (timeMs: number): string => new Date(timeMs).toISOString().replace(/\.\d+/, "");
  const clock = `The server's clock shows ${textOf(nowMs)}.`;
  if (expiryTimeMs <= nowMs) {
    const hint = `Renew it, or leave it out if it is an old root. ${clock}`;
    throw invalid("spec.chain", `a certificate of the chain expired at ${textOf(expiryTimeMs)}`, hint);
  }
  if (isInFuture(startTimeMs, nowMs))
    throw invalid(
      "spec.chain",
      `a certificate of the chain is not valid before ${textOf(startTimeMs)}`,
      `Give it again then. ${clock}`,
    );
}

/** @throws BlixardError INVALID_ARGUMENT */
export function requireCovered({ names }: WebCertificate, hosts: readonly string[]): void {
  const other = hosts.find((host) => !covers(names, host));
  if (other === undefined) return;
  throw invalid("spec.hosts", `the certificate does not cover ${other}`, `Its names are ${names.join(", ")}.`);
}
