import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { after, describe, it } from "node:test";
import { connect, createServer, type ConnectionOptions, type TlsOptions, type TLSSocket } from "node:tls";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { identifyPeer } from "./identify-peer.ts";
import { deriveJoinToken, newTokenId } from "./join-token.ts";
import { recogniseCluster } from "./recognise-cluster.ts";
import type { TrustMaterial } from "./trust-material.ts";
import { clientTlsOptions, identityOptions } from "./tls-options.ts";

const now = (): number => Date.now();
const cluster = await createTrustedCluster("2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11");
const other = await createTrustedCluster("9d3c2b1a-7f0a-4d5e-9a53-0b1f6f1c9e11");
const node = await cluster.node("node-1");
const expected = { clusterId: cluster.clusterId, now };

const acceptAnyone = (material: TrustMaterial): TlsOptions => ({
  ...identityOptions(material),
  requestCert: true,
  rejectUnauthorized: false,
});

/** Says who calls it. */
const server = createServer(acceptAnyone(node), (socket) => {
  const certificate = socket.getPeerX509Certificate();
  const policy = { clusterId: cluster.clusterId, authoritiesPem: node.authoritiesPem, nowMs: now() };
  try {
    socket.end(certificate === undefined ? "nobody" : JSON.stringify(identifyPeer(certificate, policy)));
  } catch (error) {
    socket.end(String(error));
  }
  socket.on("error", () => undefined);
});
server.listen(0, "127.0.0.1");
await once(server, "listening");
const address = { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
after(() => server.close());

async function call(options: ConnectionOptions): Promise<{ answer: string; socket: TLSSocket }> {
  const socket = connect({ ...address, ...options });
  const chunks: Buffer[] = await socket.toArray();
  return { answer: Buffer.concat(chunks).toString(), socket };
}

describe("a connection between nodes and people", () => {
  it("tells each side who the other is, whatever the address", async () => {
    const { answer } = await call(clientTlsOptions(await cluster.user("alice"), { ...expected, nodeId: "node-1" }));
    assert.deepEqual(JSON.parse(answer), { kind: "user", name: "alice" });
    const { answer: withoutCertificate } = await call(
      clientTlsOptions({ authoritiesPem: node.authoritiesPem }, expected),
    );
    assert.equal(withoutCertificate, "nobody");
  });

  it("is also made after the clocks of all machines were a day ahead and have been corrected", async () => {
    const begun = await createTrustedCluster(cluster.clusterId, now() + 24 * 3_600_000);
    const server = await begun.node("node-1");
    const client = await begun.node("node-2");
    const listener = createServer({ ...identityOptions(server), requestCert: true }, (socket) => socket.end("welcome"));
    await once(listener.listen(0, "127.0.0.1"), "listening");
    const { port } = listener.address() as AddressInfo;
    assert.equal((await call({ ...clientTlsOptions(client, expected), port })).answer, "welcome");
    listener.close();
  });

  it("says why a certificate is refused", async () => {
    const foreign = { ...(await other.user("alice")), authoritiesPem: node.authoritiesPem };
    assert.match((await call(clientTlsOptions(foreign, expected))).answer, /is for cluster 9d3c/);
    const expired = await cluster.user("alice", -60_000);
    assert.match((await call(clientTlsOptions(expired, expected))).answer, /expired at/);
  });

  it("is not made to another node, another cluster, or a user who pretends to be a node", async () => {
    const alice = await cluster.user("alice");
    await assert.rejects(
      call(clientTlsOptions(alice, { ...expected, nodeId: "node-2" })),
      /is node node-1, not node-2/,
    );
    const theirs = await other.user("alice");
    await assert.rejects(call(clientTlsOptions(theirs, { ...expected, clusterId: other.clusterId })), /certificate/);
    const impostor = createServer(acceptAnyone(alice)).listen(0, "127.0.0.1");
    await once(impostor, "listening");
    const { port } = impostor.address() as AddressInfo;
    await assert.rejects(call({ ...clientTlsOptions(node, expected), port }), /unsuitable certificate purpose/);
    impostor.close();
  });

  it("uses a new certificate of the server from the next connection on", async () => {
    const before = await call(clientTlsOptions(node, expected));
    server.setSecureContext(identityOptions(await cluster.node("node-1b")));
    const renewed = await call(clientTlsOptions(node, { ...expected, nodeId: "node-1b" }));
    assert.notEqual(renewed.answer, "");
    assert.equal(before.answer, renewed.answer);
    server.setSecureContext(identityOptions(node));
  });
});

describe("somebody with a token", () => {
  const invitationTo = ({ authority }: typeof cluster) => ({ ...deriveJoinToken(authority, newTokenId()), address });

  it("recognises the cluster by the token, and trusts its authority from then on", async () => {
    const recognised = await recogniseCluster(invitationTo(cluster));
    assert.equal(recognised.clusterId, cluster.clusterId);
    assert.equal((await call(clientTlsOptions(recognised, { ...recognised, now }))).answer, "nobody");
  });

  it("sends nothing to another cluster", async () => {
    await assert.rejects(recogniseCluster(invitationTo(other)), {
      code: "CERTIFICATE_INVALID",
      message: /does not belong to the cluster that the token is for/,
    });
  });

  it("is told when nobody answers", async () => {
    await assert.rejects(recogniseCluster({ ...invitationTo(cluster), address: { ...address, port: 1 } }), {
      code: "NODE_UNREACHABLE",
      message: "cannot reach a node at 127.0.0.1:1",
    });
  });
});
