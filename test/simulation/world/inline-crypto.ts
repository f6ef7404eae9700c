/**
 * WebCrypto works on other threads, so its results arrive at any time, and a seed would not repeat. These functions give
 * the same results on the main thread. Only certificates use them, and these always use ECDSA with SHA-256.
 */
import { hash, KeyObject, sign, verify, webcrypto } from "node:crypto";
import { loadLibrary } from "#trust/x509.ts";

type Bytes = ArrayBuffer | ArrayBufferView;

const { toCryptoKey } = KeyObject.prototype as { toCryptoKey: (...all: unknown[]) => unknown };

/** It changes this whole process. */
export async function computeCryptoInline(): Promise<void> {
  await loadLibrary();
  const keyOf = (key: webcrypto.CryptoKey) => ({ key: KeyObject.from(key), dsaEncoding: "ieee-p1363" }) as const;
  Object.assign(KeyObject.prototype, {
    // Only an extractable key may become a `KeyObject` again.
    toCryptoKey(algorithm: unknown, _extractable: boolean, usages: unknown) {
      return toCryptoKey.call(this, algorithm, true, usages);
    },
  });
  Object.assign(webcrypto.subtle, {
    digest: async (algorithm: string | { name: string }, data: Bytes) =>
      bufferOf(hash(typeof algorithm === "string" ? algorithm : algorithm.name, viewOf(data), "buffer")),
    sign: async (_algorithm: unknown, key: webcrypto.CryptoKey, data: Bytes) =>
      bufferOf(sign("sha256", viewOf(data), keyOf(key))),
    verify: async (_algorithm: unknown, key: webcrypto.CryptoKey, signature: Bytes, data: Bytes) =>
      verify("sha256", viewOf(data), keyOf(key), viewOf(signature)),
  });
}

function viewOf(data: Bytes): Uint8Array {
  return ArrayBuffer.isView(data)
    ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength)
    : new Uint8Array(data);
}

function bufferOf(bytes: Uint8Array): ArrayBuffer {
  return Uint8Array.from(bytes).buffer;
}
