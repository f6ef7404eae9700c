/** Exchanges a token for a node certificate. */
import { connect, type ConnectionOptions } from "node:tls";
import { createClient, type Transport } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import { type ServerAddress } from "#base/url-parts.ts";
import { parseInvitation } from "#trust/invitation.ts";
import { recogniseCluster } from "#trust/recognise-cluster.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { expectAgentAt } from "./expect-agent.ts";

export interface JoinOptions {
  /** `TOKEN@HOST:PORT` */
  readonly invitation: string;
  readonly nodeId: string;
  /** Version of this package. */
  readonly version: string;
  /** IP addresses of this node for other machines. */
  readonly addresses: readonly string[];
  readonly now: () => number;
  /** The certificate is issued for this key. Only with the same key can the token be used again. Default: a new one. */
  readonly key?: Pick<TrustMaterial, "privateKeyPem">;
}

export interface JoinedCluster extends TrustMaterial {
  readonly clusterId: string;
  readonly clusterName: string;
  /** `host:port` of the servers' API. */
  readonly servers: readonly string[];
}

const TIMEOUT_MS = 30_000;

/**
 * Sends nothing secret before the cluster has proven that it issued the token.
 * @throws BlixardError TOKEN_INVALID, CERTIFICATE_INVALID, VERSION_UNSUPPORTED, NODE_UNREACHABLE; ConnectError with the
 * server's response
 */
export async function joinCluster(options: JoinOptions): Promise<JoinedCluster> {
  const { invitation, nodeId, version, addresses, now, key } = options;
  const parsed = parseInvitation(invitation);
  const { text: token, address } = parsed;
  const cluster = await recogniseCluster(parsed);
  const tls = clientTlsOptions(cluster, await expectAgentAt(address, cluster.authoritiesPem, { ...cluster, now }));
  return withTransport(address, tls, (transport) => {
    const client = createClient(MembershipService, transport);
    return requestCertificate(async (certificateRequest) => {
      const request = { token, nodeId, version, certificateRequest, addresses: [...addresses] };
      const { certificate, authorities, clusterId, clusterName, servers } = await client.join(request);
      return { certificatePem: certificate, authoritiesPem: authorities, clusterId, clusterName, servers };
    }, key);
  });
}

export interface HeldMembership extends Pick<JoinOptions, "invitation" | "now"> {
  readonly clusterId: string;
  readonly material: TrustMaterial;
}

/**
 * Returns whether the node's cluster refuses its certificate, although this has not expired: the cluster has removed
 * the node, or has lost or restored its store. Returns false if the cluster does not answer.
 */
export async function isRefused({ invitation, now, clusterId, material }: HeldMembership): Promise<boolean> {
  try {
    const parsed = parseInvitation(invitation);
    const { address } = parsed;
    const cluster = await recogniseCluster(parsed);
    if (cluster.clusterId !== clusterId) return false;
    const { authoritiesPem, isAuthorityMarked } = cluster;
    const expected = await expectAgentAt(address, authoritiesPem, { clusterId, isAuthorityMarked, now });
    const tls = clientTlsOptions({ ...material, authoritiesPem }, expected);
    return await withTransport(address, tls, async (transport) => {
      // Other nodes forward this call, because only servers know which certificates are valid.
      const answer = createClient(ClusterService, transport).getClusterStatus({});
      return answer.then(
        () => false,
        (error: unknown) => fromRpcError(error).code === "CERTIFICATE_INVALID",
      );
    });
  } catch {
    return false;
  }
}

async function withTransport<T>(
  address: ServerAddress,
  tls: ConnectionOptions,
  call: (transport: Transport) => Promise<T>,
): Promise<T> {
  const baseUrl = `https://${COMMON_SERVER_NAME}`;
  const options = { ...tls, ...address, ALPNProtocols: ["h2"] };
  const sessionManager = new Http2SessionManager(baseUrl, {}, { createConnection: () => connect(options) });
  try {
    return await call(createGrpcTransport({ baseUrl, sessionManager, defaultTimeoutMs: TIMEOUT_MS }));
  } finally {
    sessionManager.abort();
  }
}
