/**
 * Creates the certificates of a cluster. The signer determines the content; only the public key of a request is used.
 * Each certificate is followed by its authority, by which the holder of a token recognizes the cluster.
 */
import { isIP, isIPv6 } from "node:net";
import { createPublicKey, type KeyObject, type X509Certificate } from "node:crypto";
import type { Secret } from "#base/secret.ts";
import type { Authority } from "#model/access/authority.ts";
import { splitCertificates } from "./identify-peer.ts";
import { createKeyPair } from "./key-pair.ts";
import { certificateLifetimesMs } from "./plan-renewal.ts";
import { formatSpiffeId, type PeerIdentity } from "./spiffe-id.ts";
import { signCertificate, type SubjectAltName } from "./x509.ts";

const DAY_MS = 24 * 3_600_000;
export const AUTHORITY_LIFETIME_MS = 3_650 * DAY_MS;
/**
 * Certificates are valid from the beginning, because only those of keys that the cluster knows count. Otherwise, one that
 * was issued while a clock was ahead would be refused after the clock was corrected, and so would a machine whose clock
 * has lost the date.
 */
const VALID_FROM_MS = 0;

/**
 * Part of the certificate of every node and etcd member. Clients that connect to an IP address expect this name. It
 * does not resolve.
 */
export const COMMON_SERVER_NAME = "node.blixard.internal";

/**
 * These names mark certificates. That of an agent counts only while the cluster confirms its key. A server needs no such
 * proof, because it has the key of the authority.
 *
 * Release 0.1.0 marks nothing, so its agents look like its servers. The authority gets its mark when no such server is
 * left. Everybody who trusts the marked authority takes a certificate without a mark for that of an agent.
 */
const marks = {
  agent: "agent.blixard.internal",
  server: "server.blixard.internal",
  authority: "marked.blixard.internal",
} as const;

export function hasMark(certificate: X509Certificate, mark: keyof typeof marks): boolean {
  return certificate.checkHost(marks[mark], { subject: "never" }) !== undefined;
}

/** @param authoritiesPem one or more certificates */
export function hasMarkedAuthority(authoritiesPem: string): boolean {
  return splitCertificates(authoritiesPem).some((authority) => hasMark(authority, "authority"));
}

/** A request with more addresses is refused. */
export const MAXIMUM_CERTIFIED_ADDRESSES = 16;

export interface CreateAuthorityOptions {
  readonly clusterId: string;
  readonly signs: "nodes" | "peers";
  readonly nowMs: number;
  /** Default: now. */
  readonly signFromMs?: number;
}

export async function createAuthority(options: CreateAuthorityOptions): Promise<Authority> {
  const { clusterId, signs, nowMs } = options;
  const { privateKeyPem } = createKeyPair();
  const certificatePem = await signAuthority({ clusterId, signs }, privateKeyPem, nowMs + AUTHORITY_LIFETIME_MS);
  return { certificatePem, privateKeyPem, signFromMs: options.signFromMs ?? nowMs };
}

/** The authority for nodes keeps its name and its key, so its certificates and tokens stay valid. */
export async function markAuthority(authority: Authority, clusterId: string): Promise<Authority> {
  const subject = { clusterId, signs: "nodes" } as const;
  return {
    ...authority,
    certificatePem: await signAuthority(subject, authority.privateKeyPem, endOfAuthority(authority)),
  };
}

function signAuthority(
  { clusterId, signs }: Pick<CreateAuthorityOptions, "clusterId" | "signs">,
  privateKeyPem: Secret,
  notAfterMs: number,
): Promise<string> {
  const content = {
    commonName: `Blixard ${signs} ${clusterId}`,
    notBeforeMs: VALID_FROM_MS,
    notAfterMs,
    publicKey: createPublicKey(privateKeyPem.reveal()),
    use: "authority",
    names: signs === "nodes" ? [{ type: "dns", value: marks.authority } as const] : [],
  } as const;
  return signCertificate(content, "itself", privateKeyPem);
}

export interface IssueOptions {
  readonly authority: Authority;
  readonly clusterId: string;
  readonly publicKey: KeyObject;
  readonly nowMs: number;
  /** Default: `certificateLifetimesMs`. */
  readonly lifetimeMs?: number;
}

export interface IssueForNodeOptions extends IssueOptions {
  readonly nodeId: string;
  /** Addresses of the node for other machines. etcd also requires the address from which a member connects. */
  readonly addresses: readonly string[];
  readonly isAgent?: boolean;
}

/**
 * Issues a certificate for a node's API port, signed by the authority for nodes; for an etcd member, by the one for
 * peers. Both act as server and client.
 */
export function issueNodeCertificate({ nodeId, addresses, isAgent, ...options }: IssueForNodeOptions): Promise<string> {
  const names: SubjectAltName[] = [
    { type: "dns", value: COMMON_SERVER_NAME },
    { type: "dns", value: isAgent === true ? marks.agent : marks.server },
    ...addresses.filter((address) => isIP(address) !== 0).map((one) => ({ type: "ip" as const, value: inHex(one) })),
  ];
  return issue(options, { kind: "node", nodeId }, ["server", "client"], names);
}

/** The library for certificates misreads IPv6 addresses that end with an IPv4 address, as in ::ffff:10.1.2.3. */
function inHex(address: string): string {
  return isIPv6(address) ? new URL(`http://[${address.replace(/%.*/, "")}]`).hostname.slice(1, -1) : address;
}

export function issueUserCertificate({ name, ...options }: IssueOptions & { readonly name: string }): Promise<string> {
  return issue(options, { kind: "user", name }, ["client"], []);
}

async function issue(
  { authority, clusterId, publicKey, nowMs, ...options }: IssueOptions,
  identity: PeerIdentity,
  purposes: readonly ("server" | "client")[],
  names: readonly SubjectAltName[],
): Promise<string> {
  // A certificate must not outlive its authority, because it would look valid but be refused.
  const authorityEndMs = endOfAuthority(authority);
  const content = {
    commonName: identity.kind === "node" ? identity.nodeId : identity.name,
    notBeforeMs: VALID_FROM_MS,
    notAfterMs: Math.min(nowMs + (options.lifetimeMs ?? certificateLifetimesMs[identity.kind]), authorityEndMs),
    publicKey,
    use: purposes,
    names: [{ type: "url" as const, value: formatSpiffeId({ clusterId, identity }) }, ...names],
  };
  return (await signCertificate(content, authority, authority.privateKeyPem)) + authority.certificatePem;
}

export function endOfAuthority({ certificatePem }: Pick<Authority, "certificatePem">): number {
  return Math.min(...splitCertificates(certificatePem).map(({ validToDate }) => validToDate.getTime()));
}
