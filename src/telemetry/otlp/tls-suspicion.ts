/**
 * Most TLS servers simply close a plain-text connection, which looks like a restart. If a plain-text destination closes
 * connections without a response, this file checks now and then whether it uses TLS.
 */
import { answersTls } from "./connection.ts";
import type { Destination } from "./destination.ts";
import { describeProblem } from "./network-problem.ts";
import type { SendOutcome } from "./send-outcome.ts";

const ASK_EVERY_MS = 60_000;
const HANDSHAKE_MS = 1_000;

/** The result returns the same outcome, or a more exact one. */
export function createTlsSuspicion(destination: Destination) {
  let nextMs = Number.NEGATIVE_INFINITY;
  let speaksTls = false;
  return async (outcome: SendOutcome, abort: AbortSignal): Promise<SendOutcome> => {
    if (destination.secure || outcome.kind !== "retry" || outcome.cause !== "connection_reset") return outcome;
    if (performance.now() >= nextMs) {
      nextMs = performance.now() + ASK_EVERY_MS;
      speaksTls = await answersTls(destination, AbortSignal.any([abort, AbortSignal.timeout(HANDSHAKE_MS)]));
    }
    if (!speaksTls) return outcome;
    const cause = "plaintext_to_tls_port";
    return { ...outcome, cause, reason: describeProblem(cause, "it answers a TLS handshake; use https://") };
  };
}
