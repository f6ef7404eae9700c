/**
 * First contact of a client with a token: reads the certificates of a node and looks for the authority that the token
 * names. This connection only makes a TLS handshake. The secret is sent over a second connection, which trusts that
 * authority.
 *
 * A removed server can sign with that authority until it is replaced. Meanwhile, tokens name the key of the server that
 * has created them instead.
 */
import { connect, type TLSSocket } from "node:tls";
import type { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { BlixardError } from "#base/errors.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { COMMON_SERVER_NAME } from "./certificates.ts";
import type { ServerAddress } from "#base/url-parts.ts";
import type { Invitation } from "./invitation.ts";
import { isIssuedBy } from "./identify-peer.ts";
import { isOfMarkedAuthority } from "./join-token.ts";
import { fingerprintOf } from "./key-pair.ts";
import { readSpiffeId } from "./spiffe-id.ts";

export interface RecognisedCluster {
  readonly clusterId: string;
  /** PEM of the authority named by the token. */
  readonly authoritiesPem: string;
  /** Present if the token names the key of a server. Only that one may get the secret. */
  readonly serverKey?: string;
  readonly isAuthorityMarked: boolean;
}

const TIMEOUT_MS = 10_000;

/** @throws BlixardError NODE_UNREACHABLE; CERTIFICATE_INVALID if the node belongs to another cluster */
export async function recogniseCluster(
  invitation: Pick<Invitation, "address" | "authorityFingerprint" | "secret">,
): Promise<RecognisedCluster> {
  const { address, authorityFingerprint } = invitation;
  const certificates = await readServerCertificates(address);
  const [own] = certificates;
  const isNamed = ({ publicKey }: X509Certificate): boolean => fingerprintOf(publicKey) === authorityFingerprint;
  const namesServer = own !== undefined && isNamed(own);
  const authority = certificates.find((each) => each.ca && (namesServer || isNamed(each)));
  const spiffeId = own === undefined ? undefined : readSpiffeId(own);
  if (own === undefined || authority === undefined || !isIssuedBy(own, authority) || spiffeId === undefined) {
    throw new BlixardError(
      "CERTIFICATE_INVALID",
      `${formatSocketAddress(address)} does not belong to the cluster that the token is for`,
      {
        hint: "Use the address of the node on which the token was created. If the certificate authorities were replaced since, create another token. The token was not sent.",
      },
    );
  }
  const cluster = {
    clusterId: spiffeId.clusterId,
    authoritiesPem: authority.toString(),
    isAuthorityMarked: isOfMarkedAuthority(invitation),
  };
  return namesServer ? { ...cluster, serverKey: authorityFingerprint } : cluster;
}

/** Nothing is checked. @throws BlixardError NODE_UNREACHABLE */
export async function readServerCertificates(address: ServerAddress): Promise<X509Certificate[]> {
  const socket = connect({
    ...address,
    servername: COMMON_SERVER_NAME,
    minVersion: "TLSv1.3",
    rejectUnauthorized: false,
  });
  socket.setTimeout(TIMEOUT_MS, () => socket.destroy(new Error(`no answer within ${TIMEOUT_MS / 1000} s`)));
  try {
    await once(socket, "secureConnect");
    return chainOf(socket);
  } catch (cause) {
    throw new BlixardError("NODE_UNREACHABLE", `cannot reach a node at ${formatSocketAddress(address)}`, {
      cause,
      hint: "Check the address, that the node runs, and that [node] bind is an address that others can reach.",
    });
  } finally {
    socket.on("error", () => undefined);
    socket.destroy();
  }
}

const MAXIMUM_CHAIN_LENGTH = 8;

function chainOf(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  let next = socket.getPeerX509Certificate();
  while (next !== undefined && chain.length < MAXIMUM_CHAIN_LENGTH) {
    chain.push(next);
    next = next.issuerCertificate;
  }
  return chain;
}
