/**
 * Names in certificates, as SPIFFE IDs:
 *
 *   spiffe://<cluster id>/node/<node id>
 *   spiffe://<cluster id>/user/<name>
 *
 * They do not contain a user's role, which is in the store and can change.
 */
import type { X509Certificate } from "node:crypto";

export type PeerIdentity =
  | { readonly kind: "node"; readonly nodeId: string }
  | { readonly kind: "user"; readonly name: string };

export interface SpiffeId {
  readonly clusterId: string;
  readonly identity: PeerIdentity;
}

const SPIFFE_ID = /^spiffe:\/\/([a-z0-9._-]{1,255})\/(node|user)\/([A-Za-z0-9][A-Za-z0-9._-]{0,62})$/;

export function formatSpiffeId({ clusterId, identity }: SpiffeId): string {
  const path = identity.kind === "node" ? `node/${identity.nodeId}` : `user/${identity.name}`;
  return `spiffe://${clusterId}/${path}`;
}

/** Undefined unless the text is exactly such an ID. */
export function parseSpiffeId(text: string): SpiffeId | undefined {
  const [, clusterId, kind, name] = SPIFFE_ID.exec(text) ?? [];
  if (clusterId === undefined || name === undefined) return undefined;
  return { clusterId, identity: kind === "node" ? { kind: "node", nodeId: name } : { kind: "user", name } };
}

/**
 * The single SPIFFE ID of a certificate. Undefined if there is none, more than one URI, or a subject alternative name
 * with quotes: Node.js separates names by commas, so a quoted name could contain what looks like another one.
 */
export function readSpiffeId(certificate: X509Certificate): SpiffeId | undefined {
  try {
    return parseSubjectAltName(certificate.subjectAltName ?? "");
  } catch {
    // Node.js 26.15.1 throws if the list of names is empty.
    return undefined;
  }
}

export function parseSubjectAltName(text: string): SpiffeId | undefined {
  if (text.includes('"')) return undefined;
  const uris = text.split(", ").filter((name) => /^uri:/i.test(name));
  const [uri = ""] = uris;
  return uris.length === 1 ? parseSpiffeId(uri.slice("URI:".length)) : undefined;
}
