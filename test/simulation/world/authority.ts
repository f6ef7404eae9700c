/** An ACME server in simulated time. Its certificates are real, and it validates names at the simulated nodes. */
import type { Clock } from "#base/clock.ts";
import { Secret } from "#base/secret.ts";
import { thumbprintOf } from "#certificate/account-key.ts";
import type { Issuer, OrderFailure, OrderReport } from "#certificate/issuer.ts";
import type { Challenges } from "#network/network-plane.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";

export interface SimulatedAuthority {
  /** `wrong_name`: it issues certificates for another name. */
  fault: OrderFailure | "hangs" | "wrong_name" | undefined;
  lifetimeMs: number;
  /** All orders that it has received. */
  readonly orders: (Challenges & { readonly timeMs: number })[];
  /** Returns what is wrong with the answers of the node to which the names lead. */
  validate(challenges: Challenges, signal: AbortSignal): Promise<string | undefined>;
}

const ORDER_MS = 2000;
const TIMEOUT_MS = 60_000;
const BACKDATING_MS = 3_600_000;

/** @param clock of the daemon, so that its orders end with it */
export function createSimulatedIssuer(authority: SimulatedAuthority, clock: Clock): Issuer {
  async function answer(challenges: Challenges, signal: AbortSignal): Promise<OrderReport["result"]> {
    const { fault } = authority;
    const problem = await authority.validate(challenges, signal);
    await clock.delay(fault === "hangs" ? TIMEOUT_MS : ORDER_MS, signal);
    if (fault === "hangs") return { state: "unavailable", problem: "the order has timed out" };
    if (typeof fault === "object") return fault;
    if (problem !== undefined) return { state: "refused", problem };
    const { chainPem, keyPem } = await makeCertificate({
      names: fault === "wrong_name" ? ["other.example.net"] : challenges.hosts,
      startTimeMs: clock.now() - BACKDATING_MS,
      expiryTimeMs: clock.now() + authority.lifetimeMs,
    });
    return { state: "issued", chainPem, keyPem: new Secret(keyPem) };
  }

  return {
    async order({ hosts, accountKey }, signal) {
      const order = { hosts, thumbprint: thumbprintOf(accountKey), timeMs: clock.now() };
      authority.orders.push(order);
      const result = await answer(order, signal);
      return { steps: [{ name: "order", startTimeMs: order.timeMs, endTimeMs: clock.now() }], result };
    },
  };
}
