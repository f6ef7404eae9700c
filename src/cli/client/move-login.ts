/**
 * Gets a login a new certificate after the cluster has replaced its authority (`trust/succession.ts`). The client for
 * programs uses this too, so it runs on Node.js 20.
 */
import { connect } from "node:tls";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { expectAgentAt } from "#peer/expect-agent.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import { splitCertificates } from "#trust/identify-peer.ts";
import type { ServerAddress } from "#base/url-parts.ts";
import { readServerCertificates } from "#trust/recognise-cluster.ts";
import { readSpiffeId } from "#trust/spiffe-id.ts";
import { isSuccessor, proveKey } from "#trust/succession.ts";
import { clientTlsOptions, type ExpectedServer } from "#trust/tls-options.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";

const TIMEOUT_MS = 10_000;

/**
 * The result trusts only the new authority. Undefined if the server cannot show that its authority succeeds a trusted
 * one. @throws errors of the call, whose texts are from a server that nobody has vouched for
 */
export async function moveLogin(
  address: ServerAddress,
  trust: TrustMaterial,
  expected: ExpectedServer,
  signal: AbortSignal,
): Promise<TrustMaterial | undefined> {
  const [own] = splitCertificates(trust.certificatePem);
  const identity = own && readSpiffeId(own)?.identity;
  const offered = (await readServerCertificates(address)).find(({ ca }) => ca);
  if (offered === undefined || identity?.kind !== "user") return undefined;
  const authoritiesPem = offered.toString();
  const authority = { certificatePem: authoritiesPem };
  const baseUrl = `https://${COMMON_SERVER_NAME}`;
  const node = await expectAgentAt(address, authoritiesPem, expected, signal);
  const options = { ...clientTlsOptions({ authoritiesPem }, node), ...address, ALPNProtocols: ["h2"] };
  const sessionManager = new Http2SessionManager(baseUrl, {}, { createConnection: () => connect(options) });
  try {
    const access = createClient(AccessService, createGrpcTransport({ baseUrl, sessionManager, readMaxBytes: 2 ** 16 }));
    const request = { name: identity.name, ...proveKey(trust.privateKeyPem, authority) };
    const answer = await access.moveLogin(request, { signal, timeoutMs: TIMEOUT_MS });
    const successions = answer.successions.map(({ certificate, signature }) => ({
      certificatePem: certificate,
      signature,
    }));
    if (!isSuccessor(authority, trust.authoritiesPem, successions)) return undefined;
    return { privateKeyPem: trust.privateKeyPem, certificatePem: answer.certificate, authoritiesPem };
  } finally {
    sessionManager.abort();
  }
}
