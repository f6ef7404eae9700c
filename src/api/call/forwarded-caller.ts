/**
 * The caller of a call that another node passes on. Users are named by their certificate, so the server checks its own
 * records. A server is believed, because it has the keys of the authorities anyway. An agent is not:
 *
 *   it names     and the call is made by
 *   a user       that user, if the user has signed this call to this agent (`call-proof.ts`)
 *   its owner    the agent itself, which has no role
 *   a node       nobody: nodes call servers themselves
 */
import type { HandlerContext } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import type { Principal } from "#model/access/principal.ts";
import { notAServer } from "#peer/forward-calls.ts";
import { type CheckedProof, checkProof, PROOF_HEADER } from "#trust/call-proof.ts";
import type { CertificateHolder } from "#trust/certificate-holder.ts";
import type { HttpRequest } from "../transport/http-front.ts";
import { callKey } from "./call.ts";
import { headerOf, pathOf } from "./request-headers.ts";

export const CALLER_HEADER = "blixard-caller";

export interface ForwardedCaller extends Pick<CertificateHolder, "principal"> {
  readonly certificate?: Buffer;
  readonly proof?: CheckedProof;
}

export interface ForwardingPolicy {
  /** Returns the owner of a client certificate. @throws BlixardError CERTIFICATE_INVALID */
  readonly identify: (certificate: Buffer) => CertificateHolder;
  readonly now: () => number;
}

/** Headers for a call that this node passes on. @throws BlixardError SHUTTING_DOWN if it must not */
export function nameCaller({ values, requestHeader }: HandlerContext): Readonly<Record<string, string>> {
  const { principal, certificate, forwardedBy } = values.get(callKey)?.caller ?? {};
  // The user has signed the call only for the first node, which can try another server.
  if (forwardedBy !== undefined) throw notAServer();
  if (principal?.kind === "owner") return { [CALLER_HEADER]: "owner" };
  if (certificate === undefined) return { [CALLER_HEADER]: "anonymous" };
  const proof = requestHeader.get(PROOF_HEADER);
  return { [CALLER_HEADER]: certificate.toString("base64url"), ...(proof === null ? {} : { [PROOF_HEADER]: proof }) };
}

/** @throws BlixardError CERTIFICATE_INVALID, PERMISSION_DENIED */
export function readForwardedCaller(
  request: HttpRequest,
  node: Principal & { readonly kind: "node" },
  { identify, now }: ForwardingPolicy,
): ForwardedCaller {
  const text = headerOf(request, CALLER_HEADER) ?? "";
  if (text === "anonymous") return { principal: () => ({ kind: text }) };
  if (text === "owner") return { principal: () => (node.isServer === true ? { kind: text } : node) };
  if (!/^[\w-]{64,8192}$/.test(text)) {
    throw new BlixardError("CERTIFICATE_INVALID", "the forwarded call does not name its caller", {
      hint: "Install the same version on all nodes of the cluster.",
    });
  }
  const certificate = Buffer.from(text, "base64url");
  const { principal } = identify(certificate);
  if (principal().kind !== "user") {
    throw new BlixardError("PERMISSION_DENIED", `node ${node.nodeId} may not call for another node`, {
      hint: "Call a server.",
    });
  }
  if (node.isServer === true) return { principal, certificate };
  const call = { nodeId: node.nodeId, method: pathOf(request).slice(1) };
  return {
    principal,
    certificate,
    proof: checkProof(headerOf(request, PROOF_HEADER) ?? "", certificate, call, now()),
  };
}
