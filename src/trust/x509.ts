/**
 * Creates certificates, which Node.js can only read. The library is loaded on first use, because loading it takes long.
 */
import { createPrivateKey, createPublicKey, randomBytes, webcrypto, type KeyObject } from "node:crypto";
import type * as Library from "@peculiar/x509";
import { BlixardError } from "#base/errors.ts";
import type { Secret } from "#base/secret.ts";

const KEY_ALGORITHM = { name: "ECDSA", namedCurve: "P-256" } as const;
const SIGNING_ALGORITHM = { name: "ECDSA", hash: "SHA-256" } as const;
const SERIAL_NUMBER_BYTES = 16;

export type SubjectAltName = { readonly type: "url" | "dns" | "ip"; readonly value: string };

export interface CertificateContent {
  readonly commonName: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  readonly publicKey: KeyObject;
  readonly use: "authority" | readonly Purpose[];
  readonly names: readonly SubjectAltName[];
}

export type Purpose = "server" | "client";

/** `itself`: self-signed. */
export type Issuer = "itself" | { readonly certificatePem: string };

/** A program that runs for long calls this early, because an upgrade may replace its files meanwhile. */
export async function loadLibrary(): Promise<typeof Library> {
  // Must be loaded before the library.
  await import("reflect-metadata");
  return await import("@peculiar/x509");
}

/** PEM of the certificate. */
export async function signCertificate(
  content: CertificateContent,
  issuer: Issuer,
  privateKeyPem: Secret,
): Promise<string> {
  const x509 = await loadLibrary();
  const { KeyUsageFlags, ExtendedKeyUsage } = x509;
  const publicKey = importPublicKey(content.publicKey);
  const subject = [{ CN: [content.commonName] }];
  const issuerCertificate = issuer === "itself" ? undefined : new x509.X509Certificate(issuer.certificatePem);
  const common = [
    ...(content.names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension([...content.names])]),
    await x509.SubjectKeyIdentifierExtension.create(publicKey, false, webcrypto),
    await x509.AuthorityKeyIdentifierExtension.create(issuerCertificate?.publicKey ?? publicKey, false, webcrypto),
  ];
  const certificate = await x509.X509CertificateGenerator.create(
    {
      // Clears the highest bit, because serial numbers must be positive.
      serialNumber: `01${randomBytes(SERIAL_NUMBER_BYTES).toString("hex")}`,
      subject,
      issuer: issuerCertificate?.subject ?? subject,
      notBefore: new Date(content.notBeforeMs),
      notAfter: new Date(content.notAfterMs),
      signingAlgorithm: SIGNING_ALGORITHM,
      publicKey,
      signingKey: importSigningKey(privateKeyPem),
      extensions:
        content.use === "authority"
          ? [
              new x509.BasicConstraintsExtension(true, 0, true),
              new x509.KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
              ...common,
            ]
          : [
              new x509.BasicConstraintsExtension(false, undefined, true),
              new x509.KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
              new x509.ExtendedKeyUsageExtension(content.use.map((each) => ExtendedKeyUsage[`${each}Auth`])),
              ...common,
            ],
    },
    webcrypto,
  );
  return `${certificate.toString("pem")}\n`;
}

/** A request without names, because the signer determines them. It proves that the requester has the key. */
export async function createCertificateRequest(privateKeyPem: Secret): Promise<string> {
  const x509 = await loadLibrary();
  const privateKey = importSigningKey(privateKeyPem);
  const publicKey = importPublicKey(createPublicKey(privateKeyPem.reveal()));
  const request = await x509.Pkcs10CertificateRequestGenerator.create(
    { keys: { privateKey, publicKey }, signingAlgorithm: SIGNING_ALGORITHM },
    webcrypto,
  );
  return `${request.toString("pem")}\n`;
}

const MAXIMUM_REQUEST_LENGTH = 8 * 1024;

/**
 * The public key in a request. Names and extensions are ignored.
 * @throws BlixardError INVALID_ARGUMENT unless it is a request for a P-256 key, signed by that key
 */
export async function readCertificateRequest(requestPem: string): Promise<KeyObject> {
  const x509 = await loadLibrary();
  try {
    if (requestPem.length > MAXIMUM_REQUEST_LENGTH)
      throw new Error(`it is longer than ${MAXIMUM_REQUEST_LENGTH} bytes`);
    const request = new x509.Pkcs10CertificateRequest(requestPem);
    const key = createPublicKey({ key: Buffer.from(request.publicKey.rawData), format: "der", type: "spki" });
    if (key.asymmetricKeyDetails?.namedCurve !== "prime256v1") throw new Error("its key is not ECDSA P-256");
    if (!(await request.verify(webcrypto))) throw new Error("its signature does not match its key");
    return key;
  } catch (cause) {
    throw new BlixardError("INVALID_ARGUMENT", "the certificate request is not valid", {
      cause,
      field: "certificateRequest",
      hint: "Send a PKCS #10 request in PEM for an ECDSA P-256 key.",
    });
  }
}

function importPublicKey(key: KeyObject): webcrypto.CryptoKey {
  return key.toCryptoKey(KEY_ALGORITHM, true, ["verify"]);
}

function importSigningKey(privateKeyPem: Secret): webcrypto.CryptoKey {
  return createPrivateKey(privateKeyPem.reveal()).toCryptoKey(KEY_ALGORITHM, false, ["sign"]);
}
