/** The port by which the leader gets certificates from an authority. */
import type { Secret } from "#base/secret.ts";

export interface Issuer {
  /**
   * Tries one order with a new key. The nodes must already answer the account's challenges.
   * @throws the reason of the signal; BlixardError if this node cannot run the order
   */
  order(request: OrderRequest, signal: AbortSignal): Promise<OrderReport>;
}

export interface OrderRequest {
  readonly hosts: readonly string[];
  readonly accountKey: Secret;
}

export const orderSteps = ["account", "order", "validate", "finalize"] as const;
export type OrderStep = (typeof orderSteps)[number];

export const authorityFailures = ["unavailable", "rate_limited", "refused"] as const;

export interface OrderReport {
  /** If the order has failed, the last step has. */
  readonly steps: readonly { readonly name: OrderStep; readonly startTimeMs: number; readonly endTimeMs: number }[];
  readonly result: { readonly state: "issued"; readonly chainPem: string; readonly keyPem: Secret } | OrderFailure;
}

export interface OrderFailure {
  /** `unanswered`: no node answers challenges, so the authority was not asked. */
  readonly state: (typeof authorityFailures)[number] | "unanswered";
  readonly problem: string;
  /** The authority has asked us to wait this long. */
  readonly retryAfterMs?: number | undefined;
}
