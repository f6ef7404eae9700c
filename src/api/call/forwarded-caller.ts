/**
 * The caller of a call that another node forwards. Users are identified by their own certificate, so the server checks
 * its own records, and a node cannot impersonate users.
 */
import { BlixardError } from "#base/errors.ts";
import type { Principal } from "#model/access/principal.ts";
import type { Caller } from "./call.ts";

export const CALLER_HEADER = "blixard-caller";

/** Value of `CALLER_HEADER`. */
export function formatForwardedCaller({ principal, certificate }: Pick<Caller, "principal" | "certificate">): string {
  if (principal.kind === "owner" || certificate === undefined) return principal.kind;
  return certificate.toString("base64url");
}

/** Returns the caller, or the caller's certificate. @throws BlixardError CERTIFICATE_INVALID */
export function parseForwardedCaller(text: string): Principal | Buffer {
  if (text === "owner" || text === "anonymous") return { kind: text };
  if (!/^[\w-]{64,8192}$/.test(text)) {
    throw new BlixardError("CERTIFICATE_INVALID", "the forwarded call does not name its caller", {
      hint: "Install the same version on all nodes of the cluster.",
    });
  }
  return Buffer.from(text, "base64url");
}
