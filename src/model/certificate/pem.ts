/**
 * Takes certificates and keys out of a text, and writes them in one form. Everything else is dropped, so a key in the
 * file of a chain never reaches a field that is shown. No error quotes the text.
 */
import { invalid } from "../names.ts";

export const MAXIMUM_PEM_LENGTH = 32_768;
const MAXIMUM_CHAIN_LENGTH = 8;

/** Returns each certificate as a text of its own. @throws BlixardError INVALID_ARGUMENT */
export function parseChain(text: string): readonly string[] {
  const field = "spec.chain";
  const blocks = findBlocks(text, "CERTIFICATE", field);
  if (blocks.length === 0) {
    const hint =
      "Give the file with the line BEGIN CERTIFICATE. `openssl x509 -inform der -in FILE` converts a binary one.";
    throw invalid(field, "the chain contains no certificate in PEM", hint);
  }
  if (blocks.length <= MAXIMUM_CHAIN_LENGTH) return blocks;
  const hint = `Give only your certificate and its issuers, at most ${MAXIMUM_CHAIN_LENGTH} together.`;
  throw invalid(field, `the chain has ${blocks.length} certificates`, hint);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseKey(text: string): string {
  const field = "spec.key";
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: ?4,ENCRYPTED/.test(text))
    throw invalid(field, "the key is encrypted", "`openssl pkey -in FILE` prints it without its passphrase.");
  const [key, second] = findBlocks(text, "(?:RSA |EC )?PRIVATE KEY", field);
  if (key !== undefined && second === undefined) return key;
  const problem = key === undefined ? "there is no private key in PEM" : "there are several private keys";
  throw invalid(field, problem, "Give the file with the RSA or ECDSA key of the certificate.");
}

function findBlocks(text: string, labelPattern: string, field: string): readonly string[] {
  const pattern = new RegExp(`-----BEGIN (${labelPattern})-----(?:([A-Za-z0-9+/=\\s]+)-----END \\1-----)?`, "g");
  return Array.from(text.matchAll(pattern), ([, label, body = ""]) => {
    const lines = body.replaceAll(/\s/g, "").match(/.{1,64}/g);
    if (lines === null) throw invalid(field, "a block of PEM is damaged or cut off", "Copy the file again.");
    return `-----BEGIN ${label}-----\n${lines.join("\n")}\n-----END ${label}-----\n`;
  });
}
