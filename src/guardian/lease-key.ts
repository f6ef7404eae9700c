/**
 * Each guardian has an X25519 key. Its node registers the public part, and two guardians derive a key for HMAC from their
 * two keys. So no secret leaves a machine, and not even a server can sign for another node. A signature with the key
 * itself would cost a hundred times as much for each packet.
 */
import {
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
  timingSafeEqual,
} from "node:crypto";
import { join } from "node:path";
import { replaceDurableFile } from "#process/durable-file.ts";
import { readOrEmpty } from "#process/read-file.ts";
import type { OwnLog } from "./own-log.ts";

export interface LeaseKey {
  readonly publicKey: string;
  /** Returns undefined if the other guardian's public key is not valid. */
  signerWith(publicKey: string): Signer | undefined;
}

/** Both guardians make the same signatures, so a text must say in which direction it goes. */
export interface Signer {
  sign(text: string): string;
  verify(text: string, signature: string): boolean;
}

const PURPOSE = "blixard leases";
const SHARED_KEY_BYTES = 32;

/** The key outlasts the guardian, because others would learn of a new one only through the store. */
export async function loadLeaseKey(stateDir: string, log: OwnLog): Promise<LeaseKey> {
  const path = join(stateDir, "lease-key.pem");
  const stored = parsePrivateKey(await readOrEmpty(path));
  if (stored !== undefined) return createLeaseKey(stored);
  const { privateKey } = generateKeyPairSync("x25519");
  // A full disk must not keep the guardian from starting.
  await replaceDurableFile(path, privateKey.export({ type: "pkcs8", format: "pem" })).catch((error: unknown) =>
    log("cannot store the key for leases", { path }, error),
  );
  return createLeaseKey(privateKey);
}

export function createLeaseKey(privateKey: KeyObject): LeaseKey {
  return {
    publicKey: privateKey.export({ format: "jwk" }).x ?? "",
    signerWith(x) {
      try {
        const publicKey = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "X25519", x } });
        const secret = diffieHellman({ privateKey, publicKey });
        return createSigner(Buffer.from(hkdfSync("sha256", secret, "", PURPOSE, SHARED_KEY_BYTES)));
      } catch {
        return undefined;
      }
    },
  };
}

function createSigner(sharedKey: Buffer): Signer {
  const sign = (text: string): string => createHmac("sha256", sharedKey).update(text).digest("base64url");
  return {
    sign,
    verify(text, signature) {
      const [expected, given] = [Buffer.from(sign(text)), Buffer.from(signature)];
      return expected.length === given.length && timingSafeEqual(expected, given);
    },
  };
}

function parsePrivateKey(pem: string): KeyObject | undefined {
  try {
    const key = createPrivateKey(pem);
    return key.asymmetricKeyType === "x25519" ? key : undefined;
  } catch {
    return undefined;
  }
}
