/** Checks a chain and its key. All projects share one proxy, so it must never get a certificate that it cannot load. */
import { createPrivateKey, type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import { unlessThrown } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { parseChain, parseKey } from "#model/certificate/pem.ts";
import type { WebCertificate } from "#model/certificate/web-certificate.ts";
import { invalid } from "#model/names.ts";

const CHAIN = "spec.chain";
const KEY = "spec.key";
/** A handshake with a longer key would cost the shared proxy too much time. Issuers' keys cost it nothing. */
const RSA_BITS = { minimum: 2048, maximum: 4096 };
const CURVES = ["prime256v1", "secp384r1", "secp521r1"];
const SIGNATURES = /^(?:sha(?:256|384|512)WithRSAEncryption|ecdsa-with-SHA(?:256|384|512)|ED25519|ED448)$/;
const SERVER_PURPOSE = "1.3.6.1.5.5.7.3.1";
const MAXIMUM_ISSUER_LENGTH = 200;
/** A chain and its key must fit into one command to the proxy, whose buffer has 16 KiB. */
export const MAXIMUM_TOTAL_LENGTH = 15_000;

/** It does not look at the time, or at who trusts the issuer. @throws BlixardError INVALID_ARGUMENT */
export function readCertificate(chainText: string, keyText: string): WebCertificate {
  const chain = parseChain(chainText).map(decodeCertificate);
  const key = decodeKey(parseKey(keyText));
  const own = findOwner(chain, key);
  checkOrder(chain, own);
  chain.forEach(checkStrength);
  if (own.keyUsage !== undefined && !own.keyUsage.includes(SERVER_PURPOSE))
    throw invalid(CHAIN, "the certificate is not meant for servers", "Get one with the extended key usage serverAuth.");
  const chainPem = chain.map((each) => each.toString()).join("");
  const keyPem = key.export({ format: "pem", type: "pkcs8" });
  if (chainPem.length + keyPem.length > MAXIMUM_TOTAL_LENGTH)
    throw invalid(
      CHAIN,
      `the chain and its key are longer than ${MAXIMUM_TOTAL_LENGTH} characters`,
      "Leave out the root, or use fewer names.",
    );
  return {
    chainPem,
    keyPem: new Secret(keyPem),
    names: namesIn(own),
    // Node.js returns undefined for an empty name.
    issuer: (own.issuer ?? "")
      .replaceAll(/\p{Cc}/gu, ", ")
      .slice(0, MAXIMUM_ISSUER_LENGTH)
      .toWellFormed(),
    fingerprint: own.fingerprint256,
    startTimeMs: Math.max(0, ...chain.map(({ validFromDate }) => validFromDate.getTime())),
    expiryTimeMs: Math.min(...chain.map(({ validToDate }) => validToDate.getTime())),
  };
}

function decodeCertificate(pem: string, index: number): X509Certificate {
  const certificate = unlessThrown(() => new X509Certificate(pem));
  // Its key and its dates are decoded only when they are used.
  const hasKey = unlessThrown(() => certificate?.publicKey) !== undefined;
  const lifetimeMs = Date.parse(certificate?.validTo ?? "") - Date.parse(certificate?.validFrom ?? "");
  if (hasKey && certificate && lifetimeMs >= 0) return certificate;
  if (lifetimeMs < 0)
    throw invalid(CHAIN, `certificate ${index + 1} of the chain expired before it began`, "Renew it.");
  throw invalid(CHAIN, `certificate ${index + 1} of the chain is damaged`, "Copy the file again.");
}

function decodeKey(pem: string): KeyObject {
  const key = unlessThrown(() => createPrivateKey(pem));
  if (key === undefined) throw invalid(KEY, "the key is damaged", "Copy the file again.");
  const { modulusLength = 0, namedCurve = "" } = key.asymmetricKeyDetails ?? {};
  const hint = `Use RSA with ${RSA_BITS.minimum} to ${RSA_BITS.maximum} bits, or ECDSA with P-256, P-384 or P-521.`;
  if (key.asymmetricKeyType !== "rsa") {
    if (CURVES.includes(namedCurve)) return key;
    throw invalid(KEY, `keys of the type ${namedCurve || key.asymmetricKeyType} are not supported`, hint);
  }
  if (modulusLength >= RSA_BITS.minimum && modulusLength <= RSA_BITS.maximum) return key;
  throw invalid(
    KEY,
    `an RSA key with ${modulusLength} bits is too ${modulusLength < RSA_BITS.minimum ? "weak" : "long"}`,
    hint,
  );
}

function findOwner(chain: readonly X509Certificate[], key: KeyObject): X509Certificate {
  const own = chain.find((each) => each.checkPrivateKey(key));
  // That compares only the public half in the key's file. A signature proves the private half.
  if (own && unlessThrown(() => verify("sha256", own.raw, own.publicKey, sign("sha256", own.raw, key)))) return own;
  throw invalid(KEY, "the key does not match the certificate", "Give the key for which this certificate was issued.");
}

function checkOrder(chain: readonly X509Certificate[], own: X509Certificate): void {
  const hint = "Put your own certificate first, and after each certificate the one that has issued it.";
  if (own !== chain[0])
    throw invalid(
      CHAIN,
      `the chain is in the wrong order: the key belongs to certificate ${chain.indexOf(own) + 1}`,
      hint,
    );
  for (const [index, each] of chain.entries()) {
    const next = chain[index + 1];
    if (next === undefined || (each.checkIssued(next) && each.verify(next.publicKey))) continue;
    throw invalid(
      CHAIN,
      `the chain is in the wrong order, or incomplete: certificate ${index + 2} has not issued certificate ${index + 1}`,
      hint,
    );
  }
}

/** The proxy's OpenSSL demands this. A root's signature of itself proves nothing, so it may be old. */
function checkStrength(certificate: X509Certificate, index: number): void {
  const { publicKey, signatureAlgorithm = "an unknown algorithm" } = certificate;
  const { modulusLength = 0, namedCurve = "" } = publicKey.asymmetricKeyDetails ?? {};
  const subject = `certificate ${index + 1} of the chain`;
  const hint = "Get a chain that is signed with SHA-256 or better, and has no RSA key below 2048 bits.";
  const isEdwards = publicKey.asymmetricKeyType?.startsWith("ed") === true;
  if (modulusLength < RSA_BITS.minimum && !CURVES.includes(namedCurve) && !isEdwards)
    throw invalid(CHAIN, `${subject} has a weak key`, hint);
  const isRoot = index > 0 && certificate.checkIssued(certificate) && certificate.verify(publicKey);
  if (!isRoot && !SIGNATURES.test(signatureAlgorithm))
    throw invalid(CHAIN, `${subject} is signed with ${signatureAlgorithm}, which is not supported`, hint);
}

function namesIn(certificate: X509Certificate): readonly string[] {
  // Node.js escapes the commas within a name, and throws if the list is empty.
  const entries = (unlessThrown(() => certificate.subjectAltName) ?? "").toLowerCase().split(", ");
  const names = entries.flatMap((entry) => /^dns:((?:\*\.)?[a-z0-9.-]{1,253})$/.exec(entry)?.[1] ?? []);
  if (names.length > 0) return [...new Set(names)].toSorted();
  const hint =
    "Browsers ignore the common name. With `openssl req`, add `-addext subjectAltName=DNS:shop.example.com`.";
  throw invalid(CHAIN, "the certificate has no host name among its subject alternative names", hint);
}
