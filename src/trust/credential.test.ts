import assert from "node:assert/strict";
import { test } from "node:test";
import { createAuthority, issueUserCertificate } from "./certificates.ts";
import { formatCredential, parseCredential } from "./credential.ts";
import { createKeyPair } from "./key-pair.ts";

const clusterId = "2f0f4c3a-7f0a-4d5e-9a53-0b1f6f1c9e11";
const servers = ["10.0.0.1:7001", "[fd00::2]:7001"];
const { publicKey, privateKeyPem } = createKeyPair();
const authority = await createAuthority({ clusterId, signs: "nodes", nowMs: 0 });
const certificatePem = await issueUserCertificate({ authority, clusterId, publicKey, nowMs: 0, name: "ci" });
const trust = { privateKeyPem, certificatePem, authoritiesPem: authority.certificatePem };
const text = formatCredential({ trust, servers }).reveal();

test("a credential is one word, which survives editors, shells and forms", () => {
  assert.match(text, /^[\w.@:[\]-]{1000,2000}$/);
  for (const saved of [text, `\uFEFF${text} \r\n`, `"${text}"`, text.replaceAll(/.{76}/g, "$&\n")]) {
    const read = parseCredential(saved, "it");
    assert.deepEqual([read.clusterId, read.servers], [clusterId, servers]);
    assert.equal(formatCredential(read).reveal(), text);
  }
});

test("a damaged credential is refused, and the error repeats no part of it", () => {
  const [content = ""] = text.split("@");
  const otherKey = formatCredential({ trust: { ...trust, privateKeyPem: createKeyPair().privateKeyPem }, servers });
  const cases = [
    [text.slice(0, 900), "it is not a complete credential"],
    [text.slice(1), "it is not a complete credential"],
    [otherKey.reveal(), "it is not a complete credential"],
    [text.repeat(10), "it is not a complete credential"],
    [content, "it does not end with valid addresses"],
    [`${content}@10.0.0.1`, "it does not end with valid addresses"],
    ["blx1.a.b.c@10.0.0.1:7001", "it has a token, which only works with `blixard login`"],
  ];
  for (const [given = "", message] of cases)
    assert.throws(() => parseCredential(given, "it"), { code: "CERTIFICATE_INVALID", message });
});
