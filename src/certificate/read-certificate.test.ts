import assert from "node:assert/strict";
import { createPrivateKey, generateKeyPairSync } from "node:crypto";
import { describe, test } from "node:test";
import { makeCertificate, type TestCertificateOptions } from "#test/support/web-certificates.ts";
import { readCertificate } from "./read-certificate.ts";

const root = await makeCertificate();
const issuer = await makeCertificate({ issuer: root, expiryTimeMs: Date.UTC(2100, 0) });
const issue = (options: TestCertificateOptions = {}) =>
  makeCertificate({ issuer, names: ["shop.example.com"], ...options });
const good = await issue({ names: ["Shop.Example.com", "*.example.org"] });
const other = await issue();

describe("a chain with its key", () => {
  test("has the names of its first certificate, and expires with the earliest one", () => {
    assert.partialDeepStrictEqual(readCertificate(good.chainPem, good.keyPem), {
      names: ["*.example.org", "shop.example.com"],
      issuer: "CN=Test intermediate",
      expiryTimeMs: Date.UTC(2100, 0),
    });
  });

  test("may be one file with remarks and the line breaks of Windows, of which nothing else is kept", () => {
    const text = `Bag Attributes\n${good.keyPem}subject=shop\n${good.chainPem}# end`.replaceAll("\n", "\r\n");
    const { chainPem, keyPem } = readCertificate(text, text);
    assert.deepEqual([chainPem, keyPem.reveal()], [good.chainPem, good.keyPem]);
  });

  test("may have an RSA or ECDSA key in the older formats", async () => {
    const formats = [
      ["pkcs1", generateKeyPairSync("rsa", { modulusLength: 2048 })],
      ["sec1", generateKeyPairSync("ec", { namedCurve: "P-384" })],
    ] as const;
    for (const [type, keys] of formats) {
      const { chainPem, keyPem } = await issue({ keys });
      assert.equal(readCertificate(chainPem, keys.privateKey.export({ format: "pem", type })).keyPem.reveal(), keyPem);
    }
  });

  const encrypted = (type: "pkcs8" | "sec1"): string =>
    createPrivateKey(good.keyPem).export({ format: "pem", type, cipher: "aes-128-cbc", passphrase: "secret" });
  const block = (label: string): string => `-----BEGIN ${label}-----\nAAAA\n-----END ${label}-----\n`;
  type Files = { readonly chainPem?: string; readonly keyPem?: string };
  const refusals: readonly (readonly [string, () => Files | Promise<Files>, RegExp])[] = [
    ["another key", () => ({ keyPem: other.keyPem }), /does not match/],
    ["two keys", () => ({ keyPem: good.keyPem + other.keyPem }), /several private keys/],
    ["an encrypted key", () => ({ keyPem: encrypted("pkcs8") }), /is encrypted/],
    ["an encrypted key in the older format", () => ({ keyPem: encrypted("sec1") }), /is encrypted/],
    [
      "a short key",
      () => issue({ keys: generateKeyPairSync("rsa", { modulusLength: 1024 }) }),
      /1024 bits is too weak/,
    ],
    ["a key that browsers lack", () => issue({ keys: generateKeyPairSync("ed25519") }), /ed25519 are not supported/],
    ["a signature with SHA-1", () => issue({ hash: "SHA-1" }), /signed with ecdsa-with-SHA1/],
    ["the issuer first", () => ({ chainPem: issuer.pem + good.pem }), /wrong order: the key belongs to certificate 2/],
    [
      "the root in the middle",
      () => ({ chainPem: good.pem + root.pem + issuer.pem }),
      /2 has not issued certificate 1/,
    ],
    ["a bundle of roots", () => ({ chainPem: good.pem + root.pem.repeat(9) }), /has 10 certificates/],
    ["the two files swapped", () => ({ chainPem: good.keyPem, keyPem: good.chainPem }), /no certificate in PEM/],
    ["a text as its key", () => ({ keyPem: "hello" }), /no private key/],
    ["its end cut off", () => ({ chainPem: good.chainPem.slice(0, -50) }), /cut off/],
    ["junk as a certificate", () => ({ chainPem: good.pem + block("CERTIFICATE") }), /certificate 2 .* is damaged/],
    ["its end before its start", () => issue({ expiryTimeMs: Date.UTC(2019, 0) }), /expired before it began/],
    ["junk as its key", () => ({ keyPem: block("PRIVATE KEY") }), /key is damaged/],
    ["only a common name", () => root, /no host name/],
    ["an empty list of names", () => issue({ names: [] }), /no host name/],
    [
      "very many names",
      () => issue({ names: Array.from({ length: 700 }, (_, index) => `www${index}.example.com`) }),
      /longer than/,
    ],
    ["a certificate for clients", () => issue({ purpose: "clientAuth" }), /not meant for servers/],
  ];
  for (const [what, change, message] of refusals) {
    test(`is refused with ${what}`, async () => {
      const { chainPem, keyPem } = { ...good, ...(await change()) };
      assert.throws(() => readCertificate(chainPem, keyPem), { code: "INVALID_ARGUMENT", message });
    });
  }
});
