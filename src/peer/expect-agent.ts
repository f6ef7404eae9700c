/** Asks the node at an address for the proof of `#trust/agent-proof.ts`. The client for programs runs this on Node.js 20. */
import { randomBytes, X509Certificate } from "node:crypto";
import { connect } from "node:tls";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { hasVouched } from "#trust/agent-proof.ts";
import { COMMON_SERVER_NAME } from "#trust/certificates.ts";
import type { ServerAddress } from "#base/url-parts.ts";
import { checkServer, clientTlsOptions, type ExpectedServer, type PresentedAgent } from "#trust/tls-options.ts";

const NONCE_BYTES = 16;
const TIMEOUT_MS = 10_000;
const MAXIMUM_ANSWER_BYTES = 2 ** 16;

/**
 * Returns what to expect at this address: also its agent, if it has one.
 * @throws BlixardError CERTIFICATE_INVALID if no server vouches for that agent; errors of the connection
 */
export async function expectAgentAt(
  address: ServerAddress,
  authoritiesPem: string,
  expected: ExpectedServer,
  signal?: AbortSignal,
): Promise<ExpectedServer> {
  const agents: PresentedAgent[] = [];
  const baseUrl = `https://${COMMON_SERVER_NAME}`;
  const tls = clientTlsOptions({ authoritiesPem }, { ...expected, acceptsAgent: (agent) => agents.push(agent) > 0 });
  const options = { ...tls, ...address, ALPNProtocols: ["h2"] };
  const sessionManager = new Http2SessionManager(baseUrl, {}, { createConnection: () => connect(options) });
  const until = AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal === undefined ? [] : [signal])]);
  const giveUp = (): void => sessionManager.abort(new ConnectError("the node does not answer", Code.Unavailable));
  until.throwIfAborted();
  until.addEventListener("abort", giveUp);
  try {
    if ((await sessionManager.connect()) === "error") throw sessionManager.error();
    const [agent] = agents;
    if (agent === undefined) return expected;
    const { nodeId, keyFingerprint } = agent;
    const question = { nodeId, keyFingerprint, nonce: randomBytes(NONCE_BYTES).toString("base64url") };
    const transport = createGrpcTransport({ baseUrl, sessionManager, readMaxBytes: MAXIMUM_ANSWER_BYTES });
    // The texts of its errors are from a node that nobody has vouched for.
    const isVouchedFor = await createClient(AccessService, transport)
      .getNodeProof(question, { signal: until })
      .then((answer) => {
        const server = new X509Certificate(answer.certificate);
        if (checkServer(server, authoritiesPem, { ...expected, acceptsAgent: undefined }) !== undefined) return false;
        return hasVouched(server, question, answer.signature);
      })
      .catch(() => false);
    if (!isVouchedFor) throw notVouchedFor(nodeId, address);
    return { ...expected, acceptsAgent: (presented) => presented.keyFingerprint === keyFingerprint };
  } finally {
    until.removeEventListener("abort", giveUp);
    sessionManager.abort();
  }
}

function notVouchedFor(nodeId: string, address: ServerAddress): BlixardError {
  const message = `node ${nodeId} at ${formatSocketAddress(address)} is not a server, and no server vouches for it`;
  return new BlixardError("CERTIFICATE_INVALID", message, {
    hint: "It was removed, or it reaches no server. Nothing was sent to it. Use the address of a server.",
  });
}
