/** An agent must neither change nor repeat what its user has signed (`trust/call-proof.ts`). */
import { BlixardError } from "#base/errors.ts";
import { notSigned, PROOF_LIFETIME_MS } from "#trust/call-proof.ts";
import { checkMessages, digestOf } from "#trust/stream-proof.ts";
import { isSentOnce } from "#wire/repeatable-request.ts";
import type { CallRequest } from "./call-project.ts";
import type { Call } from "./call.ts";

/** The client's clock may be ahead by one lifetime. */
const REMEMBER_MS = 2 * PROOF_LIFETIME_MS;
const MAXIMUM_REMEMBERED = 100_000;

/** The result @throws BlixardError PERMISSION_DENIED; for a stream, its messages do too */
export function createSignedCheck(): (request: CallRequest, call: Call | undefined) => CallRequest {
  /** The time at which each proof was used, oldest first. */
  const used = new Map<string, number>();

  function useOnce(id: string, nodeId: string): void {
    const nowMs = performance.now();
    for (const [oldest, timeMs] of used) {
      if (nowMs - timeMs < REMEMBER_MS && used.size < MAXIMUM_REMEMBERED) break;
      used.delete(oldest);
    }
    if (used.has(id)) throw new BlixardError("PERMISSION_DENIED", `node ${nodeId} passed on the same call twice`);
    used.set(id, nowMs);
  }

  return (request, call) => {
    if (call?.caller.proof === undefined) return request;
    const { proof, forwardedBy = "" } = call.caller;
    if (request.stream) {
      useOnce(proof.id, forwardedBy);
      const message = checkMessages(
        request.message,
        request.method,
        proof,
        () => notSigned(forwardedBy),
        request.signal,
      );
      return { ...request, message };
    }
    if (digestOf(request.method.input, request.message) !== proof.firstDigest) throw notSigned(forwardedBy);
    if (isSentOnce(request.method, request.message)) useOnce(proof.id, forwardedBy);
    return request;
  };
}
