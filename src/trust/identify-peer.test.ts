import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { describe, it } from "node:test";
import type { Authority } from "#model/access/authority.ts";
import { bundleAuthorities } from "./authority-rotation.ts";
import { COMMON_SERVER_NAME, createAuthority, issueNodeCertificate, issueUserCertificate } from "./certificates.ts";
import { identifyPeer, type PeerPolicy } from "./identify-peer.ts";
import { createKeyPair } from "./key-pair.ts";
import { certificateLifetimesMs } from "./plan-renewal.ts";
import { signCertificate, type SubjectAltName } from "./x509.ts";

const clusterId = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";
const nowMs = Date.UTC(2027, 0, 1);
const authority = await createAuthority({ clusterId, signs: "nodes", nowMs });
const { publicKey } = createKeyPair();
const common = { authority, clusterId, publicKey, nowMs };

const identify = (certificatePem: string, change: Partial<PeerPolicy> = {}) =>
  identifyPeer(new X509Certificate(certificatePem), {
    clusterId,
    authoritiesPem: bundleAuthorities([authority]),
    nowMs,
    ...change,
  });

describe("a certificate identifies the caller", () => {
  it("a node by its ID, a user by name", async () => {
    const node = await issueNodeCertificate({ ...common, nodeId: "Node-1.example", addresses: ["10.0.0.1"] });
    assert.deepEqual(identify(node), { kind: "node", nodeId: "Node-1.example" });
    const user = await issueUserCertificate({ ...common, name: "alice" });
    assert.deepEqual(identify(user), { kind: "user", name: "alice" });
  });

  it("and that of a node is valid for servers and clients, for its addresses and the shared name of all nodes", async () => {
    const addresses = ["10.0.0.1", "fd00::1", "::ffff:10.1.2.3", "not one"];
    const pem = await issueNodeCertificate({ ...common, nodeId: "n", addresses });
    const certificate = new X509Certificate(pem);
    assert.equal(certificate.checkIP("10.0.0.1"), "10.0.0.1");
    assert.ok(certificate.checkIP("fd00::1"));
    assert.ok(certificate.checkIP("::ffff:10.1.2.3"));
    assert.equal(certificate.checkHost(COMMON_SERVER_NAME), COMMON_SERVER_NAME);
    assert.deepEqual(certificate.keyUsage, ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"]);
  });
});

describe("a certificate is refused, with the reason", () => {
  const refused = (message: RegExp) => ({ code: "CERTIFICATE_INVALID", message });

  it("if another cluster signed it", async () => {
    const other = await createAuthority({ clusterId: "other", signs: "nodes", nowMs });
    const theirs = await issueUserCertificate({ ...common, authority: other, clusterId: "other", name: "alice" });
    assert.throws(() => identify(theirs), refused(/is for cluster other, this is cluster 2f0f/));
    const forged = await issueUserCertificate({ ...common, authority: other, name: "alice" });
    assert.throws(() => identify(forged), refused(/not signed by this cluster/));
  });

  it("if it has expired or is not valid yet", async () => {
    const user = await issueUserCertificate({ ...common, name: "alice" });
    const beginsNow = await sign(authority, []);
    const expired = refused(/expired at 2028-01-01T\S+; the clock that checks it shows 2028-01-01T/);
    assert.throws(() => identify(user, { nowMs: nowMs + certificateLifetimesMs.user + 1_000 }), expired);
    assert.throws(() => identify(beginsNow, { nowMs: nowMs - 7_200_000 }), refused(/not valid before/));
  });

  it("if it has no name, several names, or a name of another kind", async () => {
    const uri = (value: string): SubjectAltName => ({ type: "url", value });
    const alice = `spiffe://${clusterId}/user/alice`;
    for (const names of [
      [],
      [uri(alice), uri(`spiffe://${clusterId}/node/node-1`)],
      [uri(`spiffe://${clusterId}/service/api`)],
      [uri(`spiffe://${clusterId}/user/`)],
      [uri(`spiffe://${clusterId}/user/alice/admin`)],
      [uri(`https://${clusterId}/user/alice`)],
      [{ type: "dns", value: alice }],
      [{ type: "dns", value: `a, URI:${alice}, b` }],
    ] satisfies SubjectAltName[][]) {
      const pem = await sign(authority, names);
      assert.throws(() => identify(pem), refused(/names neither a node nor a user/), JSON.stringify(names));
    }
  });

  it("if it belongs to an authority", () => {
    assert.throws(() => identify(authority.certificatePem), refused(/names neither/));
  });
});

async function sign(issuer: Authority, names: readonly SubjectAltName[]): Promise<string> {
  const use = ["client"] as const;
  const content = { commonName: "odd", notBeforeMs: nowMs, notAfterMs: nowMs + 60_000, publicKey, use, names };
  return signCertificate(content, issuer, issuer.privateKeyPem);
}
