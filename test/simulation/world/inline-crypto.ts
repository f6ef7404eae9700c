/**
 * WebCrypto works on other threads, so its results arrive at any time, and a seed would not repeat. These functions give
 * the same results on the main thread. Only certificates use them, and these always use ECDSA with SHA-256.
 */
import { hash, KeyObject, sign, verify, webcrypto } from "node:crypto";
import { loadLibrary } from "#trust/x509.ts";

type Bytes = ArrayBuffer | ArrayBufferView;

/** It changes this whole process. */
export async function computeCryptoInline(): Promise<void> {
  await loadLibrary();
  const keyOf = (key: webcrypto.CryptoKey) => ({ key: KeyObject.from(key), dsaEncoding: "ieee-p1363" }) as const;
  const { importKey } = Object.getPrototypeOf(webcrypto.subtle) as { importKey: (...all: unknown[]) => unknown };
  Object.assign(webcrypto.subtle, {
    // Only an extractable key may become a `KeyObject`.
    importKey: (format: unknown, data: unknown, algorithm: unknown, _extractable: boolean, usages: unknown) =>
      importKey.call(webcrypto.subtle, format, data, algorithm, true, usages),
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
