/** Makes chains and keys as authorities of the web do, also bad ones. */
import assert from "node:assert/strict";
import { generateKeyPairSync, type KeyObject, webcrypto } from "node:crypto";
import { loadLibrary } from "#trust/x509.ts";

export interface TestCertificate {
  readonly subject: string;
  readonly keys: { readonly publicKey: KeyObject; readonly privateKey: KeyObject };
  readonly pem: string;
  /** It ends with the root. */
  readonly chainPem: string;
  readonly keyPem: string;
}

export interface TestCertificateOptions {
  /** Without names, it is an authority. */
  readonly names?: readonly string[];
  /** Default: it signs itself. The signer needs a P-256 key. */
  readonly issuer?: TestCertificate;
  readonly keys?: TestCertificate["keys"];
  /** Default: from 2020 to 2120. */
  readonly startTimeMs?: number;
  readonly expiryTimeMs?: number;
  readonly hash?: string;
  readonly purpose?: "serverAuth" | "clientAuth";
}

const P256 = { name: "ECDSA", namedCurve: "P-256" };

export async function makeCertificate(options: TestCertificateOptions = {}): Promise<TestCertificate> {
  const { names, issuer, keys = generateKeyPairSync("ec", P256), hash = "SHA-256", purpose = "serverAuth" } = options;
  const x509 = await loadLibrary();
  const subject = `CN=${names?.[0] ?? (issuer === undefined ? "Test root" : "Test intermediate")}`;
  const certificate = await x509.X509CertificateGenerator.create(
    {
      subject,
      issuer: issuer?.subject ?? subject,
      notBefore: new Date(options.startTimeMs ?? "2020-01-01"),
      notAfter: new Date(options.expiryTimeMs ?? "2120-01-01"),
      signingAlgorithm: { name: "ECDSA", hash },
      publicKey: keys.publicKey.export({ format: "der", type: "spki" }),
      signingKey: (issuer?.keys ?? keys).privateKey.toCryptoKey(P256, false, ["sign"]),
      extensions:
        names === undefined
          ? [new x509.BasicConstraintsExtension(true, undefined, true)]
          : [
              new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage[purpose]]),
              new x509.SubjectAlternativeNameExtension(names.map((value) => ({ type: "dns", value }))),
            ],
    },
    webcrypto,
  );
  const pem = `${certificate.toString("pem")}\n`;
  const keyPem = keys.privateKey.export({ format: "pem", type: "pkcs8" });
  return { subject, keys, pem, chainPem: `${pem}${issuer?.chainPem ?? ""}`, keyPem };
}

/** Returns a part of a P-256 key's text that has private bytes and no line break, so that any output would show it. */
export function privatePartOf(keyPem: string): string {
  return /^-----BEGIN PRIVATE KEY-----\n.{48}(.{16})\n/.exec(keyPem)?.[1] ?? assert.fail("this is not a key");
}
